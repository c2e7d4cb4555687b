package enroll

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/test/golden"
	"sluice/test/tinyproxy"
	"sluice/test/tree"
)

func keptProxy(t *testing.T, root layout.Root) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root.Path(layout.Identity, ""), store.ProxyFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return string(data)
}

func TestEnrollingAgainWithOtherProxies(t *testing.T) {
	d, root := newDeployment(t), layout.Root(tree.InMemory(t))
	// Those of a CI runner must not hide what the box has.
	t.Setenv("CREDENTIALS_DIRECTORY", t.TempDir())
	for _, step := range []struct{ name, variables, want string }{
		{"none", "NO_PROXY=localhost", ""},
		{"the first", "https_proxy=u:p@a:1 HTTP_PROXY=a:2 no_proxy=x", "HTTPS_PROXY=u:p@a:1\nHTTP_PROXY=a:2\nNO_PROXY=x\n"},
		{"under sudo", "", "HTTPS_PROXY=u:p@a:1\nHTTP_PROXY=a:2\nNO_PROXY=x\n"},
		{"another one", "HTTPS_PROXY=b:1", "HTTPS_PROXY=b:1\n"},
		{"other exceptions", "NO_PROXY=y", "HTTPS_PROXY=b:1\nNO_PROXY=y\n"},
		{"turned off", "NO_PROXY=*", ""},
	} {
		tinyproxy.Setenv(t, strings.Fields(step.variables)...)
		if err := enroll(root, "box-1", d, nil); err != nil || keptProxy(t, root) != step.want {
			t.Fatalf("%s: it keeps %q, %v, want %q", step.name, keptProxy(t, root), err, step.want)
		}
	}
}

func TestFailureLeavesABoxItsProxy(t *testing.T) {
	d, root := newDeployment(t), layout.Root(tree.InMemory(t))
	tinyproxy.Setenv(t, "HTTPS_PROXY=a:1")
	if err := errors.Join(enroll(root, "box-1", d, nil), os.RemoveAll(root.Path(layout.Seen, "edge"))); err != nil {
		t.Fatal(err)
	}
	d.Floors = contract.Floors{{Component: "edge", Channel: "stable"}: contract.At(time.Unix(1, 0))} // is written last
	for _, variable := range []string{"HTTPS_PROXY=b:1", "NO_PROXY=*"} {
		tinyproxy.Setenv(t, variable)
		err := enroll(root, "box-1", d, failAt("edge/seen.json"))
		if !errors.Is(err, syscall.EIO) || keptProxy(t, root) != "HTTPS_PROXY=a:1\n" {
			t.Errorf("with %s: it keeps %q after: %v", variable, keptProxy(t, root), err)
		}
	}
}

func TestWrongProxyPassword(t *testing.T) {
	d, proxy := newDeployment(t), tinyproxy.Start(t)
	tinyproxy.Setenv(t, "HTTPS_PROXY="+proxy.URL("wrong-secret"), "HTTP_PROXY="+proxy.URL("wrong-secret"))
	t.Setenv("AWS_ACCESS_KEY_ID", "box")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "box")
	const server = tinyproxy.Local + ":1"
	for _, d.Store = range []string{"https://" + server, "s3://fleet?endpoint=https://" + server,
		"s3://fleet?region=eu-1&endpoint=http://" + server} {
		root := layout.Root(tree.InMemory(t))
		err := enroll(root, "box-1", d, nil)
		golden.Wording(t, err)
		if outcome.Exit(err) != outcome.ExitConfig || strings.Contains(err.Error(), "wrong-secret") {
			t.Errorf("%s: %v", d.Store, err)
		}
		if there(root.Path(layout.Etc, "")) {
			t.Errorf("%s: it has left %s", d.Store, layout.Etc)
		}
	}
}
