package hand

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/layout"
	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/released"
)

// A hosted world has its store at a stand-in for a provider, in front of a real server that enforces the policies.
type hosted struct {
	*world
	server   bucket.Server
	url      string
	metadata string // a mock of the instance's, which nobody may ask
}

func host(t *testing.T, habits ...bucket.Habit) *hosted {
	h := &hosted{world: &world{t: t, dir: t.TempDir()}, server: bucket.Serve(t, t.TempDir(), bucket.AnOperator,
		bucket.ABox, bucket.ADoor)}
	h.root = layout.Root(h.path("box"))
	h.server.Make(t, "bucket")
	h.server.Allow(t, "bucket", bucket.GuidePolicies(t, "box-1"))
	h.url = bucket.URL("bucket/prefix", h.server.With(t, habits...))
	metadata := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the instance's metadata was asked for %s", r.URL)
	}))
	t.Cleanup(metadata.Close)
	h.metadata = metadata.URL
	h.write("s3", fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", bucket.ABox,
		bucket.Secret(bucket.ABox)), 0o600)
	return h
}

func (h *hosted) path(name string) string { return filepath.Join(h.dir, name) }

// revoke takes some text out of a user's policy.
func (h *hosted) revoke(user, actions string) {
	h.t.Helper()
	policies := bucket.GuidePolicies(h.t, "box-1")
	if !strings.Contains(policies[user], actions) {
		h.t.Fatalf("the policy of %s lacks %s", user, actions)
	}
	policies[user] = strings.Replace(policies[user], actions, "", 1)
	h.server.Allow(h.t, "bucket", policies)
}

// env is the environment of a user. A box has no credentials there.
func (h *hosted) env(user string) []string {
	env := []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + h.dir, "XDG_CONFIG_HOME=" + h.path(user),
		"AWS_EC2_METADATA_SERVICE_ENDPOINT=" + h.metadata}
	if user != bucket.ABox {
		env = append(env, "AWS_ACCESS_KEY_ID="+user, "AWS_SECRET_ACCESS_KEY="+bucket.Secret(user))
	}
	return env
}

func (h *hosted) try(user, program string, args ...string) (string, error) {
	c := command(h.t, "", program, args...)
	c.Env = h.env(user)
	out, err := c.CombinedOutput()
	return string(out), err
}

func (h *hosted) as(user, program string, args ...string) string {
	h.t.Helper()
	out, err := h.try(user, program, args...)
	if err != nil {
		h.t.Fatalf("%s: %s %v: %v: %s", user, program, args, err, out)
	}
	return out
}

func (h *hosted) initArgs() []string {
	return []string{"init", "-store", h.url, "-components", "edge=stable", "-o", h.path("deployment.json")}
}

// begin makes the deployment with this command.
func (h *hosted) begin(sluice string) {
	h.t.Helper()
	h.as(bucket.AnOperator, sluice, h.initArgs()...)
	h.as(bucket.AnOperator, "sluice", "update", "-file", h.pipelineBundle(), "-yes")
}

func (h *hosted) enrollArgs(proof ...string) []string {
	return append([]string{"enroll", h.path("deployment.json"), "-root", string(h.root), "-label", "box-1"}, proof...)
}

// walk enrols the box, and takes it through two promotes and a rollback.
func (h *hosted) walk(proof ...string) {
	h.t.Helper()
	h.as(bucket.ABox, "sluice", h.enrollArgs(proof...)...)
	for _, step := range []struct {
		args []string
		runs string
	}{
		{[]string{"update", "-file", h.bundle("1", script("1")), "-spread", "0s"}, "1"},
		{[]string{"update", "-file", h.bundle("2", script("2")), "-spread", "0s"}, "2"},
		{[]string{"rollback", "edge"}, "1"},
	} {
		h.as(bucket.AnOperator, "sluice", append(step.args, "-yes")...)
		h.as(bucket.ABox, "fetch", "once", "-root", string(h.root))
		for _, program := range []string{"verify", "stage", "apply"} {
			h.as(bucket.ABox, program, "-root", string(h.root), "-component", "edge")
		}
		if h.running() != step.runs {
			h.t.Fatalf("after %v, the box runs %q", step.args, h.running())
		}
	}
	h.as(bucket.ABox, "fetch", "once", "-root", string(h.root))
	h.revoke(bucket.AnOperator, `, "s3:PutObject", "s3:DeleteObject"`) // the guide says that looking needs neither
	if out := h.as(bucket.AnOperator, "sluice", "status", "-check"); !strings.Contains(out, "box-1") {
		h.t.Error(out)
	}
	h.server.Allow(h.t, "bucket", bucket.GuidePolicies(h.t, "box-1"))
	h.as(bucket.AnOperator, "sluice", "forget", "box-1", "-yes")
}

func TestProviders(t *testing.T) {
	t.Parallel()
	for name, habit := range map[string]bucket.Habit{"AWS": bucket.HidesMissing, "Ceph": bucket.UnquotedETags,
		"Cloudflare R2": bucket.OneWriteASecond} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := host(t, habit)
			h.begin("sluice")
			h.walk("-s3-credentials", h.path("s3"))
		})
	}
	t.Run("Ceph, begun by a release", func(t *testing.T) {
		t.Parallel()
		h := host(t, bucket.UnquotedETags)
		h.begin(released.SecondFormat.Tree(t).Bin("sluice"))
		h.walk("-s3-credentials", h.path("s3"))
	})
	t.Run("AWS, through a door", func(t *testing.T) {
		t.Parallel()
		h := host(t, bucket.HidesMissing)
		h.begin("sluice")
		var err error
		h.store, err = store.Open(h.url)
		h.must(err)
		door := openGate(h.world)
		door.kill()
		door.env = h.env(bucket.ADoor)
		door.start()
		h.as(bucket.AnOperator, "sluice", "init", "-box-store", "https://"+door.address, "-o", h.path("deployment.json"))
		identity := door.identity("box-1")
		h.walk("-token-file", identity(store.TokenFile), "-ca", identity(store.CAFile))
	})
}

func TestProvidersWithoutConditionalWrites(t *testing.T) {
	t.Parallel()
	for name, habit := range map[string]bucket.Habit{
		"Backblaze B2":       bucket.NoConditions,
		"Garage":             bucket.Ignores("If-Match", "If-None-Match"),
		"only If-None-Match": bucket.Ignores("If-Match"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := host(t, habit)
			out, err := h.try(bucket.AnOperator, "sluice", h.initArgs()...)
			if err == nil {
				t.Error(out)
			}
			tells(t, out)
			h.must(filepath.WalkDir(h.dir, func(path string, entry fs.DirEntry, err error) error {
				if err == nil && (filepath.Ext(path) == ".key" || filepath.Ext(path) == ".json") {
					t.Errorf("%s is left behind", path)
				}
				return err
			}))
		})
	}
}

// The policies are enforced, and a box that lacks a right or its credentials is told which.
func TestABoxIsDenied(t *testing.T) {
	t.Parallel()
	h := host(t, bucket.HidesMissing)
	h.begin("sluice")
	refused := func(what, where string, args ...string) {
		t.Helper()
		out, err := h.try(bucket.ABox, "sluice", h.enrollArgs(args...)...)
		if err == nil || !regexp.MustCompile(regexp.QuoteMeta(what)+".*"+regexp.QuoteMeta(where)).MatchString(out) {
			t.Errorf("%v, want %s and %s: %s", err, what, where, out)
		}
	}
	refused("s3:PutObject", "arn:aws:s3:::bucket/prefix/status/keys/box-2.json", "-s3-credentials", h.path("s3"),
		"-label", "box-2")

	h.write("misnamed", "[box]\naws_access_key_id = a\naws_secret_access_key = b\n", 0o600)
	refused(`"default"`, h.path("misnamed"), "-s3-credentials", h.path("misnamed"))

	// The box will not have the keys of the shell.
	h.write("wrong", "[default]\naws_access_key_id = a\naws_secret_access_key = b\n", 0o600)
	if out, err := h.try(bucket.AnOperator, "sluice", h.enrollArgs("-s3-credentials", h.path("wrong"))...); err == nil ||
		!strings.Contains(out, h.path("wrong")) {
		t.Errorf("%v: %s", err, out)
	}

	h.revoke(bucket.ABox, `"s3:ListBucket", `)
	refused("s3:ListBucket", "arn:aws:s3:::bucket", "-s3-credentials", h.path("s3"))
}
