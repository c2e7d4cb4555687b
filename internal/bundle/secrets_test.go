package bundle

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLooksSecret(t *testing.T) {
	body := strings.Repeat("Ab3", 20)
	key := "-----BEGIN PRIVATE KEY-----\n" + body + "\n"
	invitation := "sluice-invite-" + strings.Repeat("a2", 50)
	for rel, c := range map[string]struct {
		text   string
		secret bool
	}{
		"deployment.json": {`{"store": "s3://shop", "enrolment": "` + body + `="}`, true},
		"school.json":     {`{"enrolment": "open"}`, false},
		"user-data":       {"runcmd:\n- sluice enroll " + invitation + "\n", true},
		"NOTES.md":        {invitation, true},
		"too-short":       {invitation[:len(invitation)-1], false},

		"marked.txt":  {"\ufeffAGE-SECRET-KEY-1" + strings.Repeat("Q", 58), true},
		"utf16.pem":   {"\xff\xfe" + strings.Join(strings.Split(key, ""), "\x00") + "\x00", true},
		"crlf.json":   {strings.ReplaceAll(key, "\n", `\r\n`), true},
		"pgp.asc":     {"-----BEGIN PGP PRIVATE KEY BLOCK-----\nVersion: 2\nComment: Ann\n\n" + body, true},
		"reader.conf": {"-----BEGIN PRIVATE KEY-----\nHint: paste it here\n", false},
		"test_key.py": {key, false},

		"credentials": {"[default]\naws_secret_access_key = " + body, true},
		"compose.yml": {"AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY}\n", false},

		"terraform.tfstate.backup": {"", true},
		"conf/prod.env":            {"", true},
		"conf/app.production.env":  {"", true},
		"conf/dbsecrets.env":       {"", true},
		"conf/locale.env":          {"", false},
		"conf/product.env":         {"", false},
		"keystore.p12":             {"", true},
		"truststore.p12":           {"", false},
		"secret.json":              {"", true},

		"node_modules/x/secret.json": {"", false},
		"node_modules/x/.npmrc":      {"", true},
	} {
		t.Run(rel, func(t *testing.T) {
			dir := t.TempDir()
			shell(t, dir, "mkdir -p "+filepath.Dir(rel))
			if err := os.WriteFile(filepath.Join(dir, rel), []byte(c.text), 0o644); err != nil {
				t.Fatal(err)
			}
			if got := LooksSecret(dir, rel); got != c.secret {
				t.Errorf("it looks secret: %t", got)
			}
		})
	}
}
