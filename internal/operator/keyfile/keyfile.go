// Package keyfile reads and makes the files of signing keys.
package keyfile

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/trust"
)

const (
	privateBlock = "PRIVATE KEY" // PKCS#8
	publicBlock  = "PUBLIC KEY"  // SPKI
	maxKeyFile   = 16 << 10
)

// Generate writes NAME.key, which only its owner can read, and NAME.pub. It
// overwrites neither, and returns the key's id.
func Generate(name string) (string, error) {
	if err := unused(name + ".pub"); err != nil {
		return "", err
	}
	private, err := New(name+".key", "")
	if err != nil {
		return "", err
	}
	return trust.KeyID(private.Public().(ed25519.PublicKey)), WritePublic(name+".pub", private)
}

// WritePublic writes the public half of a key, which others need to trust it.
func WritePublic(path string, private ed25519.PrivateKey) error {
	spki, err := x509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		return err
	}
	return userfile.Disk.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: publicBlock, Bytes: spki}), 0o644)
}

// unused returns an error if there is a file already.
func unused(path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return fmt.Errorf("%q already exists, and a key is never overwritten: choose another name", path)
}

// New writes a new signing key to a file that only its owner can read. above is a text for
// people, which stands above the key.
func New(path, above string) (ed25519.PrivateKey, error) {
	if err := unused(path); err != nil {
		return nil, err
	}
	if err := OutsideSource(path); err != nil {
		return nil, err
	}
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, err
	}
	block := pem.EncodeToMemory(&pem.Block{Type: privateBlock, Bytes: pkcs8})
	if err := userfile.Disk.Mkdir(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	return private, userfile.Disk.WriteFile(path, append([]byte(above), block...), 0o600)
}

// A folder whose gitignore file says ignoreAll has nothing that git would add, not even that file (gitignore(5)).
const (
	gitignore = ".gitignore"
	ignoreAll = "*\n"
)

// KeepOutOfGit makes a folder for keys that may lie in a git work tree: many people keep their $HOME in one.
func KeepOutOfGit(dir string) error {
	file := filepath.Join(dir, gitignore)
	if err := os.MkdirAll(dir, 0o700); err != nil || OutsideSource(file) == nil {
		return err
	}
	return userfile.Disk.WriteFile(file, []byte(ignoreAll), 0o600)
}

// OutsideSource returns an error if a file with a key would be in a git work tree. Sooner or later it is committed, and
// every reader of the source has the key.
func OutsideSource(path string) error {
	dir, err := filepath.Abs(filepath.Dir(path))
	for ; err == nil; dir = filepath.Dir(dir) {
		if text, err := durable.ReadFile(filepath.Join(dir, gitignore), int64(len(ignoreAll))); err == nil &&
			string(text) == ignoreAll {
			return nil
		}
		if _, serr := os.Lstat(filepath.Join(dir, ".git")); serr == nil {
			return outcome.Config("%q would be in the source tree %q, and be committed one day: choose a folder outside", path,
				dir)
		}
		if dir == filepath.Dir(dir) {
			break
		}
	}
	return err
}

// ReadPrivate reads a key that signs. It refuses a file that others can read: they could
// promote, too. No error ever contains any of the file's content.
func ReadPrivate(path string) (ed25519.PrivateKey, error) {
	if path == "" {
		return nil, outcome.Config("no signing key given: use -key FILE, or set SLUICE_KEY")
	}
	block, err := readPEM(path, privateBlock, "If it has another name, give that with -key. 'sluice keygen -o NAME' "+
		"makes a new one, which is not trusted until 'sluice trust' adds it")
	if err != nil {
		return nil, err
	}
	st, err := os.Stat(path)
	if err != nil {
		return nil, outcome.Config("%w", err)
	}
	// systemd lets only the service's user read a credential, by an access control list. That shows as a right of the
	// group (acl(5)).
	if st.Mode().Perm()&0o077 != 0 && path != Credential(filepath.Base(path)) {
		return nil, outcome.Config("%q can be read by others: run 'chmod 600 %[1]s', and replace the key if it may have "+
			"been copied", path)
	}
	key, err := x509.ParsePKCS8PrivateKey(block)
	private, ok := key.(ed25519.PrivateKey)
	if err != nil || !ok {
		return nil, outcome.Config("%q holds no ed25519 key. If you have typed it, compare it with the print. 'sluice "+
			"keygen' makes a new one", path)
	}
	return private, nil
}

// Credential returns the path of what the service manager hands over to this service under a name, "" if there is no
// such (systemd.exec(5), Credentials).
func Credential(name string) string {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	if dir == "" {
		return ""
	}
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// ReadPublic reads a NAME.pub.
func ReadPublic(path string) (ed25519.PublicKey, error) {
	block, err := readPEM(path, publicBlock,
		"'sluice keygen -o NAME' makes a key, and NAME.pub is the half that others get")
	if err != nil {
		return nil, err
	}
	key, err := x509.ParsePKIXPublicKey(block)
	public, ok := key.(ed25519.PublicKey)
	if err != nil || !ok {
		return nil, outcome.Config("%q holds no ed25519 key. Make one with 'sluice keygen'", path)
	}
	return public, nil
}

// readPEM reads one half of a key. do says what to do without the file.
func readPEM(path, kind, do string) ([]byte, error) {
	data, err := userfile.Read(path, maxKeyFile, do)
	if err != nil {
		return nil, err
	}
	var lines []string // a key may have been typed from paper
	for line := range strings.Lines(string(plaintext.Clean(data))) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	block, rest := pem.Decode([]byte(strings.Join(lines, "\n") + "\n"))
	switch {
	case block != nil && block.Type == publicBlock && kind == privateBlock:
		return nil, outcome.Config("%q is the public half of a key, which can't sign: give NAME.key", path)
	case block != nil && block.Type == privateBlock && kind == publicBlock:
		return nil, outcome.Config("%q is the secret half of a key, which nobody else may get: give NAME.pub", path)
	case block != nil && block.Type == "ENCRYPTED "+privateBlock:
		return nil, outcome.Config("%q is encrypted with a passphrase, which sluice can't ask for: write it again without "+
			"one, with 'openssl pkcs8 -in FILE -out NEW'", path)
	case block == nil || block.Type != kind || len(rest) > 0:
		return nil, outcome.Config("%q must hold exactly one PEM block %q. If you have typed it, compare it with the print",
			path, kind)
	}
	return block.Bytes, nil
}
