package keyfile

import (
	"bytes"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"sluice/test/golden"
)

// A key that was typed from paper has blank lines and indents.
func TestATypedKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "recovery.key")
	private, err := New(path, "Print this.\n\n")
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, append(bytes.ReplaceAll(data, []byte("\n"), []byte("  \n\n  ")), '\n'),
		0o600); err != nil {
		t.Fatal(err)
	}
	if typed, err := ReadPrivate(path); err != nil || !typed.Equal(private) {
		t.Error(err)
	}
}

func TestAKeyFromWindows(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.key")
	private, err := New(path, "")
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, append([]byte("\ufeff"), bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n"))...))
	if read, err := ReadPrivate(path); err != nil || !read.Equal(private) {
		t.Error(err)
	}
}

func TestEncryptedKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.key")
	write(t, file, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}))
	_, err := ReadPrivate(file)
	golden.Wording(t, err)
}

func write(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
