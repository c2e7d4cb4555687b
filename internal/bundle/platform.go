package bundle

import (
	"debug/elf"
	"debug/macho"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// machines are the processors of Linux programs, as Go names them.
var machines = map[elf.Machine]string{
	elf.EM_X86_64: "amd64", elf.EM_386: "386", elf.EM_AARCH64: "arm64", elf.EM_ARM: "arm",
	elf.EM_RISCV: "riscv64", elf.EM_S390: "s390x", elf.EM_PPC64: "ppc64le", elf.EM_LOONGARCH: "loong64",
}

// PlatformOf returns the platform that a Linux program is built for; "" for a script or any other file.
func PlatformOf(name string) contract.Platform {
	f, err := elf.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	if machine, known := machines[f.Machine]; known {
		return contract.Platform("linux-" + machine)
	}
	return ""
}

// IsForMacOS reports whether a file is a program or a library for macOS, for one processor or for several.
func IsForMacOS(name string) bool {
	if f, err := macho.Open(name); err == nil {
		return f.Close() == nil
	}
	f, err := macho.OpenFat(name)
	return err == nil && f.Close() == nil
}

// ErrForMacOS is what somebody is told who has forgotten to cross-compile.
func ErrForMacOS(path string) error {
	return fmt.Errorf("%q is built for macOS, and boxes run Linux: build it for them, in Go with GOOS=linux and the "+
		"GOARCH of your boxes", path)
}

// inferPlatform returns the platform of a build whose manifest names none, for a machine that can't be a box itself.
// The programs in bin/ decide. Without any, all other files do: a package of Node.js may have a library for each
// platform.
func inferPlatform(dir string, files []contract.File) (contract.Platform, error) {
	inBin := slices.DeleteFunc(slices.Clone(files), func(f contract.File) bool {
		return !strings.HasPrefix(f.Path, "bin/")
	})
	for _, candidates := range [][]contract.File{inBin, files} {
		if platform, err := commonPlatform(dir, candidates); err != nil || platform != contract.Any {
			return platform, err
		}
	}
	return contract.Any, nil
}

// commonPlatform returns the one platform that some files are built for; Any if none of them is compiled.
func commonPlatform(dir string, files []contract.File) (contract.Platform, error) {
	examples := map[contract.Platform]string{}
	var forMacOS string
	for _, f := range files {
		name := filepath.Join(dir, filepath.FromSlash(f.Path))
		if platform := PlatformOf(name); platform != "" {
			examples[platform] = f.Path
		} else if forMacOS == "" && IsForMacOS(name) {
			forMacOS = f.Path
		}
	}
	switch found := slices.Sorted(maps.Keys(examples)); {
	case len(found) > 1:
		return "", fmt.Errorf(`%q is for %s, and %q for %s: say which boxes the bundle is for, as in "platform": %[2]q`,
			examples[found[0]], found[0], examples[found[1]], found[1])
	case len(found) == 1:
		return found[0], nil
	case forMacOS != "":
		return "", ErrForMacOS(forMacOS)
	}
	return contract.Any, nil
}

// platformAdvice names what no box of a bundle's platform can run. It refuses nothing: an emulator may run it.
func platformAdvice(dir string, m contract.Manifest) (advice []string) {
	if meant, misnamed := otherNames[m.Platform]; misnamed {
		return []string{fmt.Sprintf(`No box calls its platform %s: write "platform": %q`, m.Platform, meant)}
	}
	for _, f := range m.Files {
		if !strings.HasPrefix(f.Path, "bin/") {
			continue
		}
		if p := PlatformOf(filepath.Join(dir, filepath.FromSlash(f.Path))); p != "" && p != m.Platform {
			return []string{fmt.Sprintf(`%s is a program for %s, and the bundle is for %s: add "platform": %[2]q`, f.Path, p,
				m.Platform)}
		}
	}
	return nil
}

// otherNames are what distributions and uname(1) call the platforms.
var otherNames = map[contract.Platform]contract.Platform{
	"linux-aarch64": "linux-arm64", "linux-armhf": "linux-arm", "linux-armv7": "linux-arm", "linux-armv7l": "linux-arm",
	"linux-x64": "linux-amd64",
}

// IsFinderFile reports whether macOS has made a file for itself on this host: the Finder's view of a folder, or the
// attributes of another file on a disk that can't hold them (AppleDouble). In a bundle it would restart services
// whenever somebody has moved an icon. Linux makes no such files, so there they are packed like any other.
func IsFinderFile(host contract.Platform, name string) bool {
	base := filepath.Base(name)
	return !host.IsLinux() && (base == ".DS_Store" || strings.HasPrefix(base, "._") && Begins(name, appleDoubleMagic))
}

const appleDoubleMagic = "\x00\x05\x16\x07"

// Begins reports whether a file can be read, and has these first bytes.
func Begins(name, with string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, len(with))
	_, err = io.ReadFull(f, head)
	return err == nil && string(head) == with
}

// IsProgram reports whether a file is a program: one may have lost its mode on the way here.
func IsProgram(name string) bool { return Begins(name, "\x7fELF") || Begins(name, "#!") }
