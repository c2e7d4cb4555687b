package box

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// A value that changes restarts what reads it, and moves the probe along. One that does not work is
// undone, and the release is not to blame.
func TestValues(t *testing.T) {
	f := enrolled(t, "hello=stable")
	ctx := t.Context()
	const odd = `"double" 'single' \ $HOME ${HOME} ` + "`id`" + ` %n # ; é`
	files := map[string]string{
		"units/other.service": "[Service]\nType=exec\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n",
		"manifest.json": fmt.Sprintf(`{"component": "hello", "version": "1.0", "version_command": ["bin/hello", "version"],
  "units": {"enable": ["hello.service", "other.service"],
    "restart": [{"unit": "hello.service"}, {"unit": "other.service"}]},
  "values": {"PORT": {"default": "8080", "pattern": "[0-9]{1,5}"}, "ODD": {"default": %q}},
  "gate": {"pass_within": "5m", "soak": "1s", "probes": [{"http": "http://127.0.0.1:${PORT}/", "status": 200}]}}`, odd),
	}
	for _, name := range []string{"units/hello.service", "bin/hello"} {
		data, err := os.ReadFile(filepath.Join("../../examples/hello/python", name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = strings.Replace(string(data), `int(os.environ["PORT"])`,
			`int(os.environ["PORT"].replace("8079", "not one that works"))`, 1)
	}
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "hello", files))))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	pid := strings.TrimSpace(must[string](t)(f.Exec(ctx, "systemctl", "show", "-P", "MainPID", "hello")))
	if env := must[string](t)(f.Exec(ctx, "cat", "/proc/"+pid+"/environ")); !strings.Contains(env, "\x00ODD="+odd+"\x00") {
		t.Errorf("the service runs with %q", env)
	}
	set := func(value string) {
		t.Helper()
		must[string](t)(f.Sluice(ctx, "set", "-store", f.Store, "-key", Operator+"/key.key", "-yes", "-box", "box-1", value))
	}
	answers := func(port string) error {
		_, err := f.Exec(ctx, "curl", "-sSf", "http://127.0.0.1:"+port+"/")
		return err
	}
	other := f.life(ctx, "other")

	set("hello.PORT=8081")
	must[struct{}](t)(struct{}{}, Until(ctx, "the service to answer on its new port", RollTime, func() (bool, error) {
		err := answers("8081")
		return err == nil && !f.State("hello").Open(), err
	}))
	if answers("8080") == nil {
		t.Error("it still answers on the old port")
	}
	f.shows(t, "hello", "current", "")

	set("hello.PORT=8079") // the service exits with 78
	f.shows(t, "hello", "current", "values: ", "gate: hello.service")
	if err := answers("8081"); err != nil {
		t.Error(err)
	}

	set("hello.PORT=")
	must[struct{}](t)(struct{}{}, Until(ctx, "the service to answer on its usual port", RollTime, func() (bool, error) {
		err := answers("8080")
		return err == nil && !f.State("hello").Open(), err
	}))
	must[struct{}](t)(struct{}{}, Until(ctx, "nobody to speak of values", RollTime, func() (bool, error) {
		row, err := f.Row(ctx, "hello")
		return row.Reason == "" && row.State == "current", err
	}))
	if now := f.life(ctx, "other"); now != other {
		t.Errorf("a service that reads no values was restarted: %s, %s", other, now)
	}
}
