package draft

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/test/golden"
)

func TestWhichJarsAreRepacked(t *testing.T) {
	var deflated bytes.Buffer
	out := zip.NewWriter(&deflated)
	entry, _ := out.Create("A.class")
	_, err := io.CopyN(entry, rand.NewChaCha8([32]byte{}), minOffered)
	if err := errors.Join(err, out.Close()); err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		source   string
		wanted   *bool
		repacked bool
	}{
		"one jar":           {"app/hello.jar", nil, true},
		"one jar, declined": {"app/hello.jar", new(false), false},
		"a folder":          {"app", nil, false},
		"a folder, asked":   {"app", new(true), true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			source := filepath.Join(dir, "app/hello.jar")
			request := within(dir, row.source, "hello")
			request.Repack = row.wanted
			unwritten := errors.Join(os.Mkdir(filepath.Dir(source), 0o755), os.WriteFile(source, deflated.Bytes(), 0o644))
			result, err := From(t.Context(), request)
			packed, unread := os.ReadFile(filepath.Join(request.Folder, "hello.jar"))
			if err := errors.Join(unwritten, err, unread); err != nil || bytes.Equal(packed, deflated.Bytes()) == row.repacked {
				t.Errorf("%d bytes of %d: %v", len(packed), deflated.Len(), err)
			}
			if left, _ := os.ReadFile(source); !bytes.Equal(left, deflated.Bytes()) {
				t.Error("the source has changed")
			}
			golden.Wording(t, "said: "+strings.Join(result.Warnings, "\n"))
			if _, err := Repack(t.Context(), request.Folder, new(true)); err == nil {
				t.Error("a folder is repacked behind the back of its record")
			}
			_, err = Repack(t.Context(), filepath.Dir(source), new(true))
			if left, _ := os.ReadFile(source); err != nil || bytes.Equal(left, deflated.Bytes()) {
				t.Errorf("a folder without a record is not repacked: %v", err)
			}
		})
	}
}
