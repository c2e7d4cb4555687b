package archive

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"strings"
	"testing"
)

func repacked(t *testing.T, data []byte) ([]byte, error) {
	z, err := OpenZip(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, err
	}
	z.limit = 1 << 20
	var out bytes.Buffer
	err = z.Repack(t.Context(), &out)
	return out.Bytes(), err
}

// storedEntry returns an entry of a zip file, all of whose entries Java must be able to read as stored.
func storedEntry(t *testing.T, data []byte, name string) []byte {
	t.Helper()
	list, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range list.File {
		if entry.Method != zip.Store || entry.Flags&^flagUTF8 != 0 {
			t.Errorf("%+v", entry.FileHeader)
		}
	}
	content, err := fs.ReadFile(list, name)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestRepack(t *testing.T) {
	class := strings.Repeat("class ", 100)
	library := zipOf(t, class, "A.class")
	for name, row := range map[string]struct {
		entries []string
		kept    bool
	}{
		"a library":               {[]string{"BOOT-INF/lib/a.jar"}, false},
		"of a signed jar":         {[]string{"lib/a.jar", "META-INF/KEY.SF"}, true},
		"whose digest may count":  {[]string{"META-INF/libraries/a.jar"}, true},
		"a zip file that is data": {[]string{"a.zip"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := repacked(t, zipOf(t, string(library), row.entries...))
			if err != nil {
				t.Fatal(err)
			}
			inner := storedEntry(t, out, row.entries[0])
			if bytes.Equal(inner, library) != row.kept || !row.kept && string(storedEntry(t, inner, "A.class")) != class {
				t.Errorf("%q", inner)
			}
			if again, err := repacked(t, out); !bytes.Equal(again, out) {
				t.Errorf("it changes once more: %v", err)
			}
		})
	}
}

// As in an application of Spring Boot.
func TestAStoredLibraryCountsAsDeflated(t *testing.T) {
	var data bytes.Buffer
	out := zip.NewWriter(&data)
	entry, _ := out.CreateHeader(&zip.FileHeader{Name: "lib/a.jar", Method: zip.Store})
	_, err := entry.Write(zipOf(t, "class", "A.class"))
	if err := errors.Join(err, out.Close()); err != nil {
		t.Fatal(err)
	}
	if z, err := OpenZip(bytes.NewReader(data.Bytes()), int64(data.Len())); err != nil || z.Deflated() == 0 {
		t.Error(err)
	}
}

func TestWhatIsNotRepacked(t *testing.T) {
	whole := zipOf(t, "some text", "a")
	damaged := bytes.Clone(whole)
	damaged[bytes.Index(damaged, []byte("PK\x01\x02"))+16]++ // the checksum in its list
	for name, data := range map[string][]byte{
		"after a script": append([]byte("#!/bin/sh\n"), whole...),
		"cut":            whole[:len(whole)-9],
		"damaged":        damaged,
		"too large":      zipOf(t, strings.Repeat("0", 600<<10), "a", "b"),
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := repacked(t, data); err == nil {
				t.Error("no error")
			}
		})
	}
}

func TestOldSizesAreDropped(t *testing.T) {
	const jarMark, sizes, times = "\xfe\xca\x00\x00", "\x01\x00\x02\x00ab", "UT\x01\x00c"
	if got := withoutZip64([]byte(jarMark + sizes + times)); string(got) != jarMark+times {
		t.Errorf("%q", got)
	}
}

func FuzzRepack(f *testing.F) {
	f.Add(zipOf(f, string(zipOf(f, "class", "A.class")), "lib/a.jar", "b"))
	f.Fuzz(func(t *testing.T, data []byte) {
		out, err := repacked(t, data)
		if err != nil {
			return
		}
		list, err := zip.NewReader(bytes.NewReader(out), int64(len(out)))
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range list.File {
			content, err := entry.Open()
			if err == nil {
				_, err = io.Copy(io.Discard, content)
			}
			if err != nil {
				t.Fatalf("%q: %v", entry.Name, err)
			}
		}
	})
}
