package box

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// A bucket is emptied under a box that runs a release. After the steps of docs/backup.md the box takes the next one,
// and is heard as the accepted box that it was. Nobody has touched it.
func TestABoxFollowsARestoredBucket(t *testing.T) {
	ctx := t.Context()
	b := open(t)
	url, env, requests := startS3(t, b)
	f := must[*Fleet](t)(newFleetWithEnv(ctx, b, url, env, usualComponents))
	must[bool](t)(true, f.Enroll(ctx, "-label", "box-1", "-s3-credentials", Operator+"/s3"))
	accept := "XDG_CONFIG_HOME=" + Operator + "/home " + strings.Join(env, " ") + " " + Operator + "/sluice trust accept"
	must[string](t)(f.Exec(ctx, "sh", "-c", `echo y | script -qec "$0" /srv/typescript`, accept))
	first := f.pack(t, "edge1", sleeper("edge", "1", "100ms"))
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, first)), outcome.Applied))
	invocations := func() string {
		return must[string](t)(f.Exec(ctx, "systemctl", "show", "-P", "InvocationID", "edge", "sluice-fetch"))
	}
	before := invocations()

	// The server keeps a bucket as a folder. A rename takes all objects at once, also while the box writes one.
	served := filepath.Join(f.Root, "srv/s3/fleet")
	earlier := len(requests())
	for _, entry := range must[[]os.DirEntry](t)(os.ReadDir(served)) {
		if !strings.HasPrefix(entry.Name(), ".") { // the server's own
			must[string](t)(f.Exec(ctx, "mv", "/srv/s3/fleet/"+entry.Name(), "/srv/lost-"+entry.Name()))
		}
	}
	must[bool](t)(true, Until(ctx, "the box to find the bucket empty", RollTime, func() (bool, error) {
		return slices.ContainsFunc(strings.Split(requests()[earlier:], "\n"), func(request string) bool {
			return strings.Contains(request, contract.SerialKey) && strings.Contains(request, "NoSuchKey")
		}), nil
	}))

	if missing := f.restore(t); !slices.Equal(missing, []string{"edge@stable", "sluice@stable"}) {
		t.Fatalf("the bundles of %q are to be given again, want those of edge and sluice", missing)
	}
	must[contract.Pointer](t)(f.Promote(ctx, Operator+"/sluice.tar.zst"))
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, first)), outcome.Noted))
	if missing := f.restore(t); len(missing) > 0 {
		t.Errorf("the bundles of %q are still missing", missing)
	}
	if now := invocations(); now != before {
		t.Errorf("a service was restarted: the invocations were %q, and are %q", before, now)
	}

	second := f.pack(t, "edge2", sleeper("edge", "2", "100ms"))
	must[contract.Pointer](t)(f.Promote(ctx, second, "-wait", "-timeout", RollTime.String()))
	if running := f.running("edge"); running != "2" {
		t.Errorf("the box runs %s, want 2", running)
	}

	// The operator's home would fill in what the bucket lacks, so a machine without one looks.
	f.Env = append(f.Env, "XDG_CONFIG_HOME=/srv/elsewhere", "SLUICE_DEPLOYMENT="+Operator+"/deployment.json",
		"SLUICE_STORE="+url)
	var status struct {
		Boxes []struct {
			Component string `json:"component"`
			New       bool   `json:"new"`
		} `json:"boxes"`
	}
	must[bool](t)(true, json.Unmarshal([]byte(must[string](t)(f.Sluice(ctx, "status", "-check", "-json"))), &status))
	if len(status.Boxes) != 3 || status.Boxes[0].New {
		t.Errorf("status has %+v, want box, edge and sluice of an accepted box", status.Boxes)
	}
}

// restore runs `sluice init -restore`, and returns the channels whose bundles it asks for.
func (f *Fleet) restore(t *testing.T) (missing []string) {
	t.Helper()
	var restored struct {
		MissingBundles []struct {
			Target string `json:"target"`
		} `json:"missing_bundles"`
	}
	printed := must[string](t)(f.Sluice(t.Context(), "init", "-restore", "-json"))
	must[bool](t)(true, json.Unmarshal([]byte(printed), &restored))
	for _, bundle := range restored.MissingBundles {
		missing = append(missing, bundle.Target)
	}
	slices.Sort(missing)
	return missing
}
