package store_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/golden"
)

// A machine is all that credentials can come from: a home, a box's identity, and a mock of the instance's metadata.
type machine struct {
	t      *testing.T
	dir    string
	store  store.Store
	signer atomic.Value // the access key of the last request to the store; "" for an unsigned one
	asked  atomic.Int64 // requests for metadata, but those for a token
	role   atomic.Value // the name of the instance's role, or "" for none. The role "broken" has no credentials
}

func newMachine(t *testing.T, files, variables map[string]string) *machine {
	m := &machine{t: t, dir: t.TempDir()}
	m.role.Store("instance")
	metadata := httptest.NewServer(http.HandlerFunc(m.serveMetadata))
	t.Cleanup(metadata.Close)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata.URL)
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_EC2_METADATA_DISABLED",
		"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", m.dir)
	expand := strings.NewReplacer("$HOME", m.dir, "$METADATA", metadata.URL).Replace
	for name, value := range variables {
		t.Setenv(name, expand(value))
	}
	for name, text := range files {
		m.write(name, expand(text))
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, credential, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ := strings.Cut(credential, "/")
		m.signer.Store(key)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(server.Close)
	var err error
	m.store, err = store.OpenAs(bucket.URL("fleet", server.Listener.Addr().String()),
		func(name string) string { return filepath.Join(m.dir, "identity", name) })
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *machine) write(name, text string) {
	file := filepath.Join(m.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) serveMetadata(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPut { // minio-go does without the token if that takes a second
		m.asked.Add(1)
	}
	role := m.role.Load().(string)
	switch {
	case r.Method == http.MethodPut:
		_, _ = io.WriteString(w, "token")
	case role == "":
		w.WriteHeader(http.StatusNotFound)
	case strings.HasSuffix(r.URL.Path, "/"):
		_, _ = io.WriteString(w, role)
	case path.Base(r.URL.Path) == "broken":
		w.WriteHeader(http.StatusInternalServerError)
	default:
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "hunter2", "Expiration": %q}`,
			path.Base(r.URL.Path), time.Now().Add(6*time.Hour).Format(time.RFC3339))
	}
}

// read returns the error of a request, and its signer: nil if none was sent.
func (m *machine) read() (any, error) {
	m.signer = atomic.Value{}
	_, err := m.store.Get(m.t.Context(), "control/serial", 10, "")
	return m.signer.Load(), err
}

func keys(profile, user string) string {
	return fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = hunter2\n", profile, user)
}

type named = map[string]string

func TestWhoSigns(t *testing.T) {
	all := named{"identity/s3": keys("default", "box"), ".aws/credentials": keys("default", "user")}
	user := named{".aws/credentials": keys("default", "user") + keys("ops", "ops")}
	for name, c := range map[string]struct {
		files, variables named
		signer           string
		requests         int64 // for metadata
	}{
		"the environment":     {all, named{"AWS_ACCESS_KEY_ID": "env", "AWS_SECRET_ACCESS_KEY": "hunter2"}, "env", 0},
		"the box's identity":  {all, nil, "box", 0},
		"the default profile": {user, nil, "user", 0},
		"a named profile":     {user, named{"AWS_PROFILE": "ops"}, "ops", 0},
		"a profile's process": {named{".aws/config": "[profile ops]\ncredential_process = cat $HOME/said",
			"said": `{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "hunter2"}`},
			named{"AWS_PROFILE": "ops"}, "process", 0},
		"a process in quotes": {named{".aws/config": "[default]\ncredential_process = \"cat\" \"$HOME/it has said\"",
			"it has said": `{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "hunter2"}`}, nil, "process", 0},
		"a container's role": {nil, named{"AWS_CONTAINER_CREDENTIALS_FULL_URI": "$METADATA/task",
			"AWS_EC2_METADATA_DISABLED": "true"}, "task", 1},
		"the instance's role":         {nil, nil, "instance", 2},
		"a default with but a region": {named{".aws/config": "[default]\nregion = eu-1"}, nil, "instance", 2},
		"a home that can't be seen":   {named{"file": ""}, named{"HOME": "$HOME/file"}, "instance", 2},
		"no metadata":                 {nil, named{"AWS_EC2_METADATA_DISABLED": "True"}, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, c.files, c.variables)
			for range 2 {
				if signer, err := m.read(); signer != c.signer {
					t.Errorf("signed by %v, want %q: %v", signer, c.signer, err)
				}
			}
			if m.asked.Load() != c.requests {
				t.Errorf("%d requests for metadata, want %d", m.asked.Load(), c.requests)
			}
		})
	}
}

// In each case there is another identity that would work: the user's default profile, or the instance's role.
func TestAnIdentityThatFailsIsTheLast(t *testing.T) {
	box := func(text string) named {
		return named{"identity/s3": text, ".aws/credentials": keys("default", "user")}
	}
	config := func(text string) named { return named{".aws/config": text} }
	ops := named{"AWS_PROFILE": "ops"}
	for name, c := range map[string]struct {
		files, variables named
	}{
		"half a pair of variables":      {box(keys("default", "box")), named{"AWS_ACCESS_KEY_ID": "env"}},
		"a line end in a variable":      {nil, named{"AWS_ACCESS_KEY_ID": "env\r", "AWS_SECRET_ACCESS_KEY": "hunter2\r"}},
		"a process that prints no JSON": {config("[default]\ncredential_process = echo hunter2"), nil},
		"an empty identity":             {box(""), nil},
		"an identity of another name":   {box(keys("box", "box")), nil},
		"an identity without secret":    {box("[default]\naws_access_key_id = box"), nil},
		"an identity that is damaged":   {box("[default]\naws_secret_access_key hunter2"), nil},
		"an identity in UTF-16":         {box("\xff\xfe[\x00"), nil},
		"an identity with CR alone":     {box(strings.ReplaceAll(keys("default", "box"), "\n", "\r")), nil},
		"an unreadable identity":        {named{"identity/s3/file": ""}, nil},
		"a profile that is not there":   {config(keys("default", "user")), ops},
		"a profile without files":       {nil, ops},
		"a profile with but a region":   {config("[profile ops]\nregion = eu-1"), ops},
		"names in capitals":             {config("[default]\nAWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=hunter2"), nil},
		"keys without a profile":        {config("aws_access_key_id=a\naws_secret_access_key=hunter2"), nil},
		"a damaged file":                {config("hunter2"), nil},
		"a file that is not there":      {nil, named{"AWS_SHARED_CREDENTIALS_FILE": "$HOME/typo"}},
		"a role":                        {config(keys("default", "user") + "role_arn = a"), nil},
		"a process that fails": {named{".aws/config": "[default]\ncredential_process = sh $HOME/script",
			"script": "echo the vault is locked >&2; exit 3"}, nil},
		"no login": {
			config("[default]\nsso_start_url = https://example.com\nsso_account_id = 1\nsso_role_name = a"), nil},
		"no web identity": {nil, named{"AWS_WEB_IDENTITY_TOKEN_FILE": "$HOME/token"}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, c.files, c.variables)
			signer, err := m.read()
			_, listed := m.store.List(t.Context(), "control/")
			for _, err := range []error{err, listed} {
				if !errors.Is(err, store.ErrDenied) || store.IsNotExist(err) || strings.Contains(err.Error(), "hunter2") {
					t.Errorf("got %v", err)
				}
				// What the S3 library says is cut at a fixed length, so its end depends on that of the temporary folder.
				golden.Wording(t, strings.SplitAfter(err.Error(), "aws sso login")[0])
			}
			if signer != nil || m.asked.Load() > 0 {
				t.Errorf("signed by %v, after %d requests for metadata", signer, m.asked.Load())
			}
		})
	}
}

// A program that runs for long takes new keys from its file, and nobody else's when the file is gone.
func TestAnIdentityChanges(t *testing.T) {
	m := newMachine(t, nil, nil)
	for _, user := range []string{"old", "new"} {
		m.write("identity/s3", keys("default", user))
		if signer, err := m.read(); signer != user {
			t.Errorf("signed by %v, want %s: %v", signer, user, err)
		}
	}
	if err := os.Remove(filepath.Join(m.dir, "identity/s3")); err != nil {
		t.Fatal(err)
	}
	if signer, err := m.read(); signer != nil || !errors.Is(err, store.ErrDenied) || m.asked.Load() > 0 {
		t.Errorf("signed by %v, after %d requests for metadata: %v", signer, m.asked.Load(), err)
	}
}

func TestARoleThatFailsIsTriedAgain(t *testing.T) {
	m := newMachine(t, nil, nil)
	m.role.Store("broken")
	signer, err := m.read()
	if signer != nil || !errors.Is(err, store.ErrTransient) {
		t.Errorf("signed by %v: %v", signer, err)
	}
	golden.Wording(t, err)
	m.role.Store("instance")
	if signer, err := m.read(); signer != "instance" {
		t.Errorf("signed by %v: %v", signer, err)
	}
}

// Requests go unsigned, and the metadata is not asked before each.
func TestNoCredentials(t *testing.T) {
	m := newMachine(t, nil, nil)
	m.role.Store("")
	for range 2 {
		signer, err := m.read()
		if signer != "" || !errors.Is(err, store.ErrDenied) {
			t.Errorf("signed by %v: %v", signer, err)
		}
		golden.Wording(t, err)
	}
	if m.asked.Load() != 1 {
		t.Errorf("%d requests for metadata", m.asked.Load())
	}
}
