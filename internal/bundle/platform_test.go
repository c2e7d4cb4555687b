package bundle

import (
	"debug/elf"
	"debug/macho"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/systemd"
	"sluice/test/golden"
)

const mac contract.Platform = "darwin-arm64"

func encoded(header any) string {
	data, err := binary.Append(nil, binary.LittleEndian, header)
	if err != nil {
		panic(err)
	}
	return string(data)
}

func ident(class elf.Class) [elf.EI_NIDENT]byte {
	return [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(class), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)}
}

// The headers of programs.
var (
	forARM   = encoded(elf.Header32{Ident: ident(elf.ELFCLASS32), Machine: uint16(elf.EM_ARM), Version: 1})
	forARM64 = encoded(elf.Header64{Ident: ident(elf.ELFCLASS64), Machine: uint16(elf.EM_AARCH64), Version: 1})
	forMac   = encoded(macho.FileHeader{Magic: macho.Magic64, Cpu: macho.CpuArm64, Type: macho.TypeExec}) +
		"\x00\x00\x00\x00"
)

type folderFiles map[string]string

func (files folderFiles) write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPlatformOfAFolder(t *testing.T) {
	const script = "#!/bin/sh\nexit 1\n" // whoever runs it refuses the bundle
	for name, row := range map[string]struct {
		host, named contract.Platform
		files       folderFiles
		want        contract.Platform // "" if it is refused
	}{
		"program": {host: mac, files: folderFiles{"bin/hello": forARM}, want: "linux-arm"},
		"script":  {host: mac, files: folderFiles{"bin/hello": script}, want: contract.Any},
		"library": {host: mac, files: folderFiles{"bin/hello": script, "lib/a.node": forARM64, "lib/b.node": forMac},
			want: "linux-arm64"},
		"bin decides":   {host: mac, files: folderFiles{"bin/hello": forARM, "lib/a.node": forARM64}, want: "linux-arm"},
		"two platforms": {host: mac, files: folderFiles{"bin/hello": forARM, "bin/other": forARM64}},
		"named": {host: mac, named: "linux-amd64", files: folderFiles{"bin/hello": script, "lib/a.node": forARM},
			want: "linux-amd64"},
		"not cross-compiled":        {host: mac, files: folderFiles{"bin/hello": forMac}},
		"not cross-compiled, named": {host: mac, named: "linux-arm", files: folderFiles{"bin/hello": forMac}},
		"library of the Mac":        {host: mac, files: folderFiles{"bin/hello": script, "lib/a.node": forMac}},
		"second program of the Mac": {host: mac, files: folderFiles{"bin/hello": forARM, "bin/tool": forMac},
			want: "linux-arm"},
		"a second program for other boxes": {host: mac, named: "linux-amd64",
			files: folderFiles{"bin/hello": script, "bin/tool": forARM}, want: "linux-amd64"},
		"the kernel's name for 64-bit ARM": {host: mac, named: "linux-aarch64", files: folderFiles{"bin/hello": script},
			want: "linux-aarch64"},
		"Linux takes its own":          {host: "linux-amd64", files: folderFiles{"bin/hello": forARM}},
		"Debian's name for 32-bit ARM": {host: "linux-amd64", named: "linux-armhf", files: folderFiles{"bin/hello": forARM}},
	} {
		t.Run(name, func(t *testing.T) {
			members := `"component": "hello", "version": "1", "version_command": ["bin/hello"]`
			if row.named != "" {
				members += `, "platform": "` + string(row.named) + `"`
			}
			row.files[contract.ManifestName] = "{" + members + "}"
			dir := row.files.write(t)
			var notes []string
			m, err := readOn(row.host, dir)
			if err == nil {
				notes, err = checkOn(t.Context(), row.host, &systemd.Offline{}, dir, m)
			}
			if golden.Refusal(t, err, row.want == ""); err != nil {
				return
			}
			if m.Platform != row.want {
				t.Errorf("got %s, want %s", m.Platform, row.want)
			}
			golden.Verbatim(t, notes)
		})
	}
}

func TestFinderFilesStayOnTheMac(t *testing.T) {
	dir := folderFiles{contract.ManifestName: `{"component": "site", "version": "1"}`, ".DS_Store": "view",
		"www/index.html": "hello", "www/._index.html": appleDoubleMagic + "attributes", "www/._own": "the site's"}.write(t)
	for host, want := range map[contract.Platform][]string{
		mac:           {"www/._own", "www/index.html"},
		"linux-amd64": {".DS_Store", "www/._index.html", "www/._own", "www/index.html"},
	} {
		m, err := readOn(host, dir)
		var got []string
		for _, f := range m.Files {
			got = append(got, f.Path)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s packs %q (%v), want %q", host, got, err, want)
		}
	}
}
