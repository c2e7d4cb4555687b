package leak

import (
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
)

// None of these is or was a real secret.
const (
	keyBody   = "MC4CAQAwBQYDK2VwBCIEIHx3T9qLw0Zr7/uVb2NcYd8Kp1sGm5EoJ4aXfRiW6+Bn"
	key       = "-----BEGIN PRIVATE KEY-----\n" + keyBody + "\n-----END PRIVATE KEY-----\n"
	enrolment = "q7Vd2Lx9/Tb4KmZ0sYe8Wn3RuH6cJp1GfA5oXi+NwDk"
	file      = "{\n  \"schema\": \"1.0\",\n  \"store\": \"s3://shop\",\n  \"enrolment\": \"" + enrolment + "=\"\n}\n"
	s3Secret  = "u8Jw3Rk/Zp6Xc1Vn9Tb4Ld7Hq2Ms5Gy0Fe+AoKiW"
	token     = "Zk4-r9Tq2Lw7Xb0Vn5Mc8Hd3Jy6Gs1Fp_uAeOiKxRtE"
)

var digest = "@sha256:" + strings.Repeat("4be1c0de", 8)

func encoded(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func TestSecretsAreHidden(t *testing.T) {
	wrapped := encoded(key)[:76] + "\n" + encoded(key)[76:]
	invited := strings.Repeat("k3vq7mzd2x", 10)
	for name, c := range map[string]struct {
		given, secret string
		kind          Kind
	}{
		"key":                     {key, keyBody, PrivateKey},
		"key with spaces":         {strings.ReplaceAll(key, "\n", " "), keyBody, PrivateKey},
		"key in one word":         {strings.ReplaceAll(key, "\n", ""), keyBody, PrivateKey},
		"key with escapes":        {strings.ReplaceAll(key, "\n", `\n`), keyBody, PrivateKey},
		"key without armour":      {keyBody, keyBody, PrivateKey},
		"key in base64":           {encoded(key), encoded(key), PrivateKey},
		"key in wrapped base64":   {wrapped, encoded(key), PrivateKey},
		"deployment":              {file, enrolment, Deployment},
		"deployment, no quotes":   {strings.ReplaceAll(file, `"`, ""), enrolment, Deployment},
		"deployment as a string":  {fmt.Sprintf("%q", file), enrolment, Deployment},
		"deployment in base64":    {encoded(file), encoded(file), Deployment},
		"credentials":             {"[default]\naws_secret_access_key = " + s3Secret, s3Secret, Credentials},
		"credentials in JSON":     {`{"SecretAccessKey":"` + s3Secret + `"}`, s3Secret, Credentials},
		"secret key of S3":        {s3Secret, s3Secret, Random},
		"token":                   {token + "\n", token, Token},
		"token in base64":         {encoded(token + "\n"), encoded(token), Token},
		"password in a URL":       {"https://ann:horse-battery@example.com/x", "horse-battery", SecretURL},
		"password with a slash":   {"s3://ann:" + s3Secret + "@shop", s3Secret, SecretURL},
		"signature in a query":    {"https://example.com/a?v=1&sig=horse-battery", "horse-battery", SecretURL},
		"webhook":                 {"https://hooks.example.com/T01/horse-battery", "horse-battery", SecretURL},
		"webhook in a path":       {"https://example.com/api/webhooks/1/horse-battery", "horse-battery", SecretURL},
		"webhook deep in a path":  {"https://example.com/a/b/webhook/" + token, token, SecretURL},
		"invitation":              {"sluice-invite-" + invited, invited, Invitation},
		"password in a DSN":       {"host=db password=horse-battery user=ann", "horse-battery", Password},
		"quoted in a DSN":         {"host=db password = 'a horse-battery'", "horse-battery", Password},
		"password for ODBC":       {"Server=db;Pwd=horse-battery;", "horse-battery", Password},
		"password for MySQL":      {"ann:horse-battery@tcp(db:3306)/shop", "horse-battery", Password},
		"password, then a digest": {"docker://ann:horse-battery@example.com/a" + digest, "horse-battery", SecretURL},
		"value of a password":     {"shop.DB_PASSWORD=horse-battery", "horse-battery", Password},
		"any other file's lines":  {"first line\nhorse-battery\n", "horse-battery", Contents},
		"a URL in another format": {encoded("https://ann:horse@example.com"), encoded("https://ann:horse"), SecretURL},
	} {
		t.Run(name, func(t *testing.T) {
			for source, found := range map[string]Secrets{
				"-key":       Find([]string{"update", "-key", c.given}, nil),
				"--file":     Find([]string{"--file=" + c.given}, nil),
				operand:      Find([]string{"why", c.given}, nil),
				"SLUICE_KEY": Find(nil, []string{"HOME=/", "SLUICE_KEY=" + c.given}),
			} {
				for _, said := range []string{c.given, fmt.Sprintf("no file %q", c.given), filepath.Clean(c.given),
					c.given[:len(c.given)-3] + "…"} {
					if s, repeated := found.RepeatedBy(said); !repeated || s.Source != source || s.Kind != c.kind {
						t.Errorf("%s: %q repeats %q of %q", source, said, s.Kind, s.Source)
					}
					hidden := found.Hide(said)
					for i := range len(c.secret) - window + 1 {
						if strings.Contains(hidden, c.secret[i:i+window]) {
							t.Fatalf("%s: %s", source, hidden)
						}
					}
				}
			}
		})
	}
}

func TestPasswordsByTheirPlace(t *testing.T) {
	const password = "horse-battery-staple"
	for name, found := range map[string]Secrets{
		"after a space":    Find([]string{"set", "shop.PASSWORD=", password}, nil),
		"as the switch":    Find([]string{"set", "-secret=" + password}, nil),
		"as its variable":  Find(nil, []string{"SLUICE_SECRET=" + password}),
		"known from AWS's": Find([]string{"-store", password}, []string{"AWS_SECRET_ACCESS_KEY=" + password}),
	} {
		if got := found.Hide("no " + password); got != "no "+Placeholder {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestEveryTokenIsFound(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for range 2000 {
		raw, _ := io.ReadAll(io.LimitReader(random, 32))
		made := base64.RawURLEncoding.EncodeToString(raw)
		if got := Find([]string{made}, nil).HideCertain(made); got != Placeholder {
			t.Fatal(got)
		}
	}
}

func TestOrdinaryArgumentsAreNoSecrets(t *testing.T) {
	for _, arg := range []string{"", "-", "hello@stable", "hello.PORT=8081", "hello.KEY_SIZE=204800", "1.2.3-rc1",
		"0.2.20261226155258.g00516958", strings.Repeat("4be1c0de", 8), "s3://shop/fleet?endpoint=https://example.com",
		"https://example.com/releases/download", "file:///srv/secret-key/store", "https://example.com/@ann/hello",
		"https://example.com:8443/a@b", "build/MyApplicationServer/ReleaseBuild", "/etc/" + s3Secret,
		"docker://postgres" + digest, "docker://postgres:16-alpine" + digest, "https://door.hookland.example/sluice",
		"https://example.com/ann/webhook/releases/download/2.8.1/webhook-linux-amd64.tar.gz",
		"keys/private-key.pem", "enrolment.json", "Sun 02:00 3h", "1,10%,50%"} {
		if found := Find([]string{arg}, []string{"SLUICE_STORE=" + arg, "OTHER=" + key}); len(found) > 0 {
			t.Errorf("%q is taken for %s", arg, found[0].Kind)
		}
	}
}

// A secret that is where it belongs, or is not used, changes no message, and a value that is set stays in the result.
func TestOtherWordsStay(t *testing.T) {
	value := "shop.DSN=postgres://ann:horse-battery@example.com"
	found := Find([]string{"set", value}, []string{"SLUICE_DEPLOYMENT=" + file,
		"SLUICE_NOTIFY=https://ntfy.example.com/shop-production"})
	const said = `s3://shop has no "schema" for shop on production`
	if _, repeated := found.RepeatedBy(said); repeated || found.HideCertain(said+value) != said+value {
		t.Errorf("%s, %s", found.Hide(said), found.HideCertain(said+value))
	}
}

func FuzzFind(f *testing.F) {
	for _, seed := range []string{key, file, token, encoded(key), "a.B=https://a:b@c", "-k=\n"} {
		f.Add(seed, "no "+seed)
	}
	f.Fuzz(func(t *testing.T, arg, said string) {
		found := Find([]string{"a.B", arg}, []string{"SLUICE_KEY=" + arg})
		if _, repeated := found.RepeatedBy(said); !repeated && found.Hide(said) != said {
			t.Errorf("%q is hidden, and not repeated", said)
		}
		found.HideCertain(said)
	})
}
