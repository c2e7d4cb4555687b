package hand

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/internal/config"
	"sluice/internal/operator/profile"
	"sluice/test/sample"
)

// A misplaced is a secret as somebody gives it in the wrong place.
type misplaced struct {
	name, given string
	secret      string // no part of which may be repeated
}

// misplacedSecrets returns the secrets of a world in the forms in which CI systems hand them over, and their files.
func (w *world) misplacedSecrets() []misplaced {
	read := func(file string) string {
		data, err := os.ReadFile(file)
		w.must(err)
		return string(data)
	}
	encoded := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	keyFile, deploymentFile := w.own()+".key", filepath.Join(w.dir, "deployment.json")
	key, deployment := read(keyFile), read(deploymentFile)
	keyBody := regexp.MustCompile(`MC4C\S+`).FindString(key)
	decoded, err := profile.ReadDeployment(deploymentFile)
	w.must(err)
	enrolment := base64.StdEncoding.EncodeToString(decoded.Enrolment)
	const (
		token    = "b7Qx-2Lm9Vd4Kc0Ts8Hn3Rw6Jp1Gf5Zy_aUeOiXkNtA"
		s3Key    = "p4Xn/8Qz2Lk7Vb+1Tc9Hd5Rm3Js6Gw0FyAeUoKiN"
		password = "zebra-umbrella-47"
	)
	credentials := "[default]\naws_access_key_id = ann\naws_secret_access_key = " + s3Key + "\n"
	w.write("token", token+"\n", 0o600)
	w.write("credentials", credentials, 0o600)
	return []misplaced{
		{"key", key, keyBody},
		{"flat key", strings.ReplaceAll(key, "\n", " "), keyBody},
		{"escaped key", strings.ReplaceAll(key, "\n", `\n`), keyBody},
		{"encoded key", encoded(key), encoded(key)},
		{"deployment", deployment, enrolment},
		{"encoded deployment", encoded(deployment), encoded(deployment)},
		{"token", token, token},
		{"credentials", credentials, s3Key},
		{"S3 key", s3Key, s3Key},
		{"URL with a password", "https://ann:" + password + "@127.0.0.1:1/x", password},
		{"webhook", "https://127.0.0.1:1/api/webhooks/" + password, password},
		{"file of a key", keyFile, keyBody},
		{"file of a deployment", deploymentFile, enrolment},
		{"file of a token", filepath.Join(w.dir, "token"), token},
		{"file of credentials", filepath.Join(w.dir, "credentials"), s3Key},
	}
}

// A slot is a place on a command line or in the environment.
type slot struct {
	name string
	fill func(text string) (args, variables []string)
}

var flagInHelp = regexp.MustCompile(`(?m)^  -([a-z0-9-]+)`)

// slots returns all places of a command, as its help lists them.
func slots(t *testing.T, words []string) []slot {
	all := []slot{{"operand", func(text string) (_, _ []string) { return []string{text}, nil }}}
	_, help := run(t, words[0], append(slices.Clone(words[1:]), "-help")...)
	for _, m := range flagInHelp.FindAllStringSubmatch(help, -1) {
		all = append(all,
			slot{"-" + m[1], func(text string) (_, _ []string) { return []string{"-" + m[1] + "=" + text}, nil }},
			slot{config.Key(m[1]), func(text string) (_, _ []string) { return nil, []string{config.Key(m[1]) + "=" + text} }})
	}
	if words[len(words)-1] == "init" { // which opens a store
		for _, name := range []string{"AWS_CA_BUNDLE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "AWS_PROFILE"} {
			all = append(all, slot{name, func(text string) (_, _ []string) {
				return []string{"-store", "s3://bucket?endpoint=https://127.0.0.1:1"},
					[]string{"AWS_SECRET_ACCESS_KEY=", "AWS_EC2_METADATA_DISABLED=true", "AWS_PROFILE=none", name + "=" + text}
			}})
		}
	}
	return all
}

// No program repeats a secret, in whichever flag, variable or operand it gets one.
func TestMisplacedSecrets(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	secrets := w.misplacedSecrets()
	release := w.bundle("1", script("1"))
	// With these, a command gets as far as using its flags.
	needs := map[string][]string{
		"sluice update": {"-file", release, "-plan"}, "sluice set": {"edge=stable", "-plan"},
		"sluice enroll": {filepath.Join(w.dir, "deployment.json")}, "sluice bundle": {filepath.Join(w.dir, "edge-1")},
		"sluice join": {"https://127.0.0.1:1"}, "sluice why": {"box-1"}, "sluice token": {"box-2", "-plan"},
	}
	lines := []string{"fetch once", "fetch pointer", "verify", "verify pointer", "verify bundle", "stage", "apply",
		"recover", "sluice-door", "sluice-console", "sluice"}
	for _, verb := range commands(t) {
		lines = append(lines, "sluice "+verb)
	}
	turn := 0
	for _, line := range lines {
		words := strings.Fields(line)
		t.Run(line, func(t *testing.T) {
			places := slots(t, words)
			for _, s := range places {
				turn++
				// Each flag gets one secret, by itself or by its variable.
				for n := range sample.Points(len(secrets), 2*len(secrets)-1, turn*len(secrets)) {
					secret := secrets[n-1]
					args, variables := s.fill(secret.given)
					if s.name != "operand" {
						args = append(slices.Clone(needs[line]), args...)
					}
					c := command(t, homes(t), words[0], append(slices.Clone(words[1:]), args...)...)
					c.Dir = t.TempDir()
					if words[0] == "sluice" || slices.ContainsFunc(places, func(s slot) bool { return s.name == "-root" }) {
						c.Env = append(c.Env, "SLUICE_ROOT="+t.TempDir())
					}
					if words[0] == "sluice" {
						c.Env = append(c.Env, "SLUICE_DEPLOYMENT="+w.name)
					}
					c.Env = append(c.Env, variables...)
					out, _ := c.CombinedOutput()
					if part := repeatedPart(string(out), secret.secret); part != "" {
						t.Errorf("%s as %s: it repeats %q: %.400s", secret.name, s.name, part, out)
					}
				}
			}
		})
	}
}

// repeatedPart returns a part of a secret that a text has; "" if it has none.
func repeatedPart(text, secret string) string {
	const part = 12
	for i := 0; i+part <= len(secret); i++ {
		if strings.Contains(text, secret[i:i+part]) {
			return secret[i : i+part]
		}
	}
	return ""
}

// The message says what has happened, and the exit status is that of the error which it replaces.
func TestMisplacedSecretsAreExplained(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	given := map[string]string{}
	for _, secret := range w.misplacedSecrets() {
		given[secret.name] = secret.given
	}
	var said strings.Builder
	for _, args := range [][]string{
		{"set", "edge=canary", "-yes", "-key", given["key"]},
		{"status", "-deployment", given["encoded deployment"]},
		{"join", "https://127.0.0.1:1", "-deployment", "other", "-token-file", given["token"]},
		{"history", given["URL with a password"]},
		{"set", "edge.PASSWORD", "-secret=zebra-umbrella"},
	} {
		c := command(t, homes(t), "sluice", args...)
		c.Env = append(c.Env, "SLUICE_DEPLOYMENT="+w.name)
		out, _ := c.CombinedOutput()
		fmt.Fprintf(&said, "%d: %s", c.ProcessState.ExitCode(), out)
	}
	tells(t, said.String())
}
