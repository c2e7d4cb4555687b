package archive

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"sluice/test/golden"
)

var small = Limits{Entries: 50, Bytes: 1 << 20}

// An entry of a test is "name", "name/", "name -> link", "name => hard link" or "name |" for a pipe.
func tarOf(t testing.TB, entries ...string) []byte {
	var data bytes.Buffer
	out := tar.NewWriter(&data)
	for _, entry := range entries {
		words := append(strings.Fields(entry), "", "")
		kind := map[string]byte{"->": tar.TypeSymlink, "=>": tar.TypeLink, "|": tar.TypeFifo}[words[1]]
		size, _ := strconv.Atoi(words[1])
		if err := out.WriteHeader(&tar.Header{Name: words[0], Linkname: words[2], Typeflag: kind, Mode: 0o644,
			Size: int64(size)}); err != nil {
			t.Fatal(err)
		}
		_, _ = out.Write(make([]byte, size))
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return data.Bytes()
}

func zipOf(t testing.TB, content string, names ...string) []byte {
	var data bytes.Buffer
	out := zip.NewWriter(&data)
	for _, name := range names {
		file, err := out.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = file.Write([]byte(content))
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	return data.Bytes()
}

func gzipped(data []byte) []byte {
	var packed bytes.Buffer
	out := gzip.NewWriter(&packed)
	_, _ = out.Write(data)
	out.Close()
	return packed.Bytes()
}

// unpack unpacks some bytes, sees that nothing leads or was written outside, and lists the files.
func unpack(t *testing.T, data []byte) (files string, _ Contents, _ error) {
	top := t.TempDir()
	name, dir := filepath.Join(top, "archive"), filepath.Join(top, "out")
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
	var contents Contents
	var err error
	if bytes.HasPrefix(data, []byte(DebMagic)) {
		contents, err = UnpackDeb(t.Context(), name, filepath.Join(t.TempDir(), "control"), dir, small)
	} else {
		contents, err = Unpack(t.Context(), name, dir, small)
	}
	if beside, _ := os.ReadDir(top); len(beside) > 2 {
		t.Errorf("outside: %v", beside)
	}
	size := int64(0)
	_ = fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		real, _ := filepath.EvalSymlinks(dir)
		if to, err := filepath.EvalSymlinks(filepath.Join(dir, rel)); err == nil && !strings.HasPrefix(to, real) {
			t.Errorf("%s leads to %s", rel, to)
		}
		info, _ := e.Info()
		files += " " + rel
		if to, err := os.Readlink(filepath.Join(dir, rel)); err == nil {
			files += "->" + to
		} else if size += info.Size(); info.Mode()&0o100 != 0 {
			files += "*"
		}
		return nil
	})
	if size > small.Bytes {
		t.Errorf("%d bytes were written", size)
	}
	return strings.TrimSpace(files), contents, err
}

func TestFormats(t *testing.T) {
	const both = "app/run* app/same* app/to->run"
	for command, want := range map[string]string{
		"tar c app": both, "tar cz app": both, "tar cJ app": both, "tar cj app": both, "tar c --zstd app": both,
		"tar c --format=pax ./app": both, "zip -qry a.zip app; cat a.zip": both, "gzip <app/run": SingleName,
		"xz --x86 --lzma2 <app/run": SingleName,
		"mkdir -p p/DEBIAN; mv app p; printf 'Package: app\\nVersion: 1\\nArchitecture: all\\n' >p/DEBIAN/control; " +
			"dpkg-deb -b p a.deb >&2; cat a.deb": both,
	} {
		t.Run(command, func(t *testing.T) {
			shell := exec.Command("sh", "-ec", "umask 022; mkdir app; echo x >app/run; chmod +x app/run; ln app/run app/same; "+
				"ln -s run app/to; "+command)
			shell.Dir = t.TempDir()
			data, err := shell.Output()
			if err != nil || len(data) == 0 {
				t.Skip("a tool is missing: ", err)
			}
			if got, contents, err := unpack(t, data); err != nil || got != want || contents.Single != (want == SingleName) {
				t.Errorf("%s, %+v, %v", got, contents, err)
			}
			if _, _, err := unpack(t, data[:min(len(data)*4/5, 1100)]); err == nil {
				t.Error("it is cut off, and was taken")
			}
		})
	}
}

func TestEntries(t *testing.T) {
	many := make([]string, 4000)
	for i := range many {
		many[i] = "file-" + strconv.Itoa(i)
	}
	damaged := gzipped(tarOf(t, "a 10"))
	damaged[len(damaged)-6]++
	for name, row := range map[string]struct {
		data           []byte
		files, leftOut string
		err            error
	}{
		"up":                    {data: tarOf(t, "a/../../x"), err: ErrOutside},
		"absolute":              {data: tarOf(t, "/x"), err: ErrOutside},
		"up in a zip":           {data: zipOf(t, "", `..\x`), err: ErrOutside},
		"hard link up":          {data: tarOf(t, "a => ../archive"), err: ErrOutside},
		"through a link":        {data: tarOf(t, "a -> ..", "a/x"), files: "a/x", leftOut: "a"},
		"through an inner link": {data: tarOf(t, "b/", "a -> b", "a/x"), err: fs.ErrExist},
		"links in a chain":      {data: tarOf(t, "d/a -> ..", "d/b -> a/.."), files: "d/a->.. d/b->."},
		"absolute link":         {data: tarOf(t, "bin/a -> /lib/a", "lib/a"), files: "bin/a->../lib/a lib/a"},
		"pipe":                  {data: tarOf(t, "a |", "b"), files: "b", leftOut: "a"},
		"twice":                 {data: tarOf(t, "a 1", "a 2"), files: "a"},
		"zip from Windows":      {data: zipOf(t, "#!/bin/sh", `app\run`), files: "app/run*"},
		"at the limit":          {data: gzipped(tarOf(t, "a 1048576")), files: "a"},
		"over the limit":        {data: gzipped(tarOf(t, "a 1048576", "b 1")), err: ErrTooLarge},
		"by hard links":         {data: tarOf(t, "a 500000", "b => a", "c => a"), err: ErrTooLarge},
		"one large file":        {data: gzipped(make([]byte, 2<<20)), err: ErrTooLarge},
		"endless padding":       {data: gzipped(append(tarOf(t, "a"), make([]byte, 2<<20)...)), err: ErrTooLarge},
		"many files":            {data: tarOf(t, many[:51]...), err: ErrTooLarge},
		"many folders":          {data: tarOf(t, strings.Repeat("d/", 60)+"a"), err: ErrTooLarge},
		"a long list in a zip":  {data: zipOf(t, "", many...), err: ErrTooLarge},
		"a wrong checksum":      {data: damaged, err: gzip.ErrChecksum},
	} {
		t.Run(name, func(t *testing.T) {
			files, contents, err := unpack(t, row.data)
			if !errors.Is(err, row.err) || err == nil && files != row.files ||
				strings.Join(contents.LeftOut, " ") != row.leftOut {
				t.Errorf("%s, %+v, %v", files, contents, err)
			}
			golden.Refusal(t, err, row.err != nil)
		})
	}
}

func FuzzUnpack(f *testing.F) {
	plain := tarOf(f, "d/", "d/a 3", "b -> d/a", "c => d/a")
	member := func(name string, data []byte) string { return fmt.Sprintf("%-48s%-10d`\n%s", name, len(data), data) }
	f.Add(plain)
	f.Add(zipOf(f, "#!", "d/a", "b"))
	f.Add([]byte(arMagic + member("debian-binary", []byte("2.0\n")) + member("control.tar", plain) +
		member("data.tar", plain)))
	f.Fuzz(func(t *testing.T, data []byte) { _, _, _ = unpack(t, data) })
}
