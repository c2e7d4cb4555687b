package hand

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/phrase"
	"sluice/internal/token"
)

// The only owner renews her token through the console, also if an answer is lost.
func TestASoleOwnerRenews(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	d := openDesk(w)
	ann := d.joins("ann", "-role", "owner", "-expires", "2d")
	for _, args := range []string{"ann -role viewer", "bob -role viewer -expires 0", "box-1 -expires 90d"} {
		status, _, said := runApart(t, ann, strings.Fields("token "+args)...)
		if status != 2 {
			t.Errorf("%s: exit status %d", args, status)
		}
		tells(t, lastLine(said))
	}
	file := filepath.Join(w.dir, "new.token")
	for range 2 {
		status, made, said := runApart(t, ann, "token", "ann", "-role", "owner", "-expires", "90d")
		if status != 0 {
			t.Fatal(said)
		}
		w.must(os.WriteFile(file, []byte(made), 0o600))
	}
	if status, out := runAt(t, ann, "sluice", "join", d.url+"/"+w.name, "-token-file", file, "-ca", d.ca); status != 0 {
		t.Fatal(out)
	}
	var listed struct{ Users []contract.Token }
	w.decode(&listed, "token", "-deployment", w.name, "-json")
	if len(listed.Users) != 3 {
		t.Fatalf("%+v", listed.Users)
	}
	for i, days := range []time.Duration{90, 90, 2} {
		if user := listed.Users[i]; user.Until.Sub(user.At.Time) != days*phrase.Day || user.Role != contract.RoleOwner {
			t.Errorf("%+v", user)
		}
	}
	w.token("ann", "-role", "owner") // on the console's machine, it replaces all
	if status, out := runAt(t, ann, "sluice", "token"); status != 1 {
		t.Errorf("exit status %d: %s", status, out)
	}
}

// No token gets the name of somebody who uses single sign-on, and such a person can be forgotten.
func TestNamesOfSingleSignOn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.token("old.at.example.com", "-role", "viewer") // as long as there are no rules
	home := filepath.Join(homes(t), "sluice", w.name)
	file := filepath.Join(home, profile.SettingsFile)
	settings, err := os.ReadFile(file)
	w.must(err)
	w.must(os.WriteFile(file, append(settings, "SLUICE_VIEWERS=group:all\n"...), 0o600))
	people, err := profile.ConsoleTokens(home)
	w.must(err)
	_, err = token.SignIn(t.Context(), people, contract.Token{Label: token.AddressName("ann@example.com"),
		Role: contract.RoleViewer, At: contract.At(time.Now()), Until: contract.At(time.Now().Add(time.Hour))})
	w.must(err)
	for _, c := range []struct {
		args   string
		status int
	}{{"token bob.at.example.com -role owner", 2}, {"forget ann.at.example.com -yes", 0}} {
		status, out := run(t, "sluice", strings.Fields(c.args+" -deployment "+w.name)...)
		if status != c.status {
			t.Errorf("%s: exit status %d: %s", c.args, status, out)
		}
		tells(t, lastLine(out))
	}
}
