package box

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"sluice/test/suite"
)

// guideBlocks returns the indented blocks of commands below a heading of a page in docs/, up to the next heading.
func guideBlocks(t *testing.T, page, heading string) (blocks []string) {
	t.Helper()
	_, chapter, found := strings.Cut(string(must[[]byte](t)(os.ReadFile("../../docs/"+page))), "\n"+heading+"\n")
	chapter, _, _ = strings.Cut(chapter, "\n#")
	for paragraph := range strings.SplitSeq(chapter, "\n\n") {
		if strings.HasPrefix(paragraph, "    ") {
			blocks = append(blocks, strings.ReplaceAll("\n"+paragraph, "\n    ", "\n")[1:])
		}
	}
	if !found || len(blocks) == 0 {
		t.Fatalf("docs/%s has no commands below %q", page, heading)
	}
	return blocks
}

// bareServer boots a machine that has the packages of the command and the door in root's home, and nothing installed.
func bareServer(t *testing.T, name string, options Options) *Box {
	t.Helper()
	b := bootWith(t, name, options)
	copyPackage(t, b, "sluice")
	copyPackage(t, b, "sluice-door")
	return b
}

// setUpDoor types the guide's first commands at a bare server, for a door at HOST[:PORT]. It returns what they print.
func setUpDoor(t *testing.T, server *Box, address string) string {
	t.Helper()
	commands := strings.ReplaceAll(guideBlocks(t, "door.md", "## Set it up")[0], "door.example.com", address)
	return typed(t, server, "("+commands+") </dev/null")
}

const (
	operatorHome = "/root/.config/sluice/default"
	doorPID      = "systemctl show -p MainPID --value sluice-door"
)

// A bare server of the oldest systemd becomes a door with one command, and a box gets in.
func TestDoorOnABareServer(t *testing.T) {
	parallel(t)
	b := bareServer(t, t.Name(), Options{Distribution: distribution(t, debian11)})
	if out := setUpDoor(t, b, "127.0.0.1"); !strings.Contains(out, "sluice invite") {
		t.Errorf("it does not lead to an invitation: %s", out)
	}
	says(t, b, "systemctl is-enabled sluice-door; echo user=$(stat -c %U /proc/$("+doorPID+"))",
		"enabled", "user=sluice-door")
	const owned = `.lock control/door/tokens status status/boxes status/invitations status/keys status/logs ` +
		`status/receipts status/tries`
	if out := typed(t, b, `echo $(find /srv/sluice ! -user root -printf '%P\n' | LC_ALL=C sort)`); out != owned+"\n" {
		t.Errorf("the door owns %s", out)
	}

	// A port that is taken, here by its own metrics, does not stop the door.
	says(t, b, "sluice init -door 127.0.0.1:9465 || echo status=$?; systemctl is-active sluice-door", "status=78")

	// Again, on a port that takes a capability. The certificate and other settings stay.
	says(t, b, `echo SLUICE_POLL=1s >>/etc/sluice-door/door.conf; cp /etc/sluice-door/door.crt first.crt
		sluice init -door 127.0.0.1:443 -json; cmp first.crt /etc/sluice-door/door.crt; cat /etc/sluice-door/door.conf`,
		`"door": "https://127.0.0.1:443"`, "\nSLUICE_POLL=1s\n")

	// The enrolment ends when the door has stored the box's keys, under the lock, and its heartbeat.
	typed(t, b, "cp "+operatorHome+"/{deployment.json,door-ca.crt} .\n"+
		guideBlocks(t, "door.md", "## Set it up")[1]+"\nsystemctl stop sluice-fetch")
	says(t, b, "cd /srv/sluice/status; stat -c %n=%U {keys,boxes}/box-1.json\n"+
		"sluice forget box-1 -yes; echo left=$(ls keys).",
		"keys/box-1.json=sluice-door", "boxes/box-1.json=sluice-door", "left=.")

	takesRenewals(t, b)
	hasNoFaults(t, b)
}

// takesRenewals gives the door at port 443 a certificate of an outside authority, and renews it as certbot would.
func takesRenewals(t *testing.T, b *Box) {
	t.Helper()
	for name, days := range map[string]time.Duration{"first": 1, "second": 2} {
		authority := suite.NewAuthority(t) // one for each, to tell them apart
		authority.Life = days * 24 * time.Hour
		cert, key := authority.Write(t.TempDir(), name, authority.Pair("127.0.0.1"))
		must[bool](t)(true, errors.Join(b.Copy(cert, "/root/"+name+"/door.crt"), b.Copy(key, "/root/"+name+"/door.key"),
			b.Write("/root/"+name+"/ca.crt", string(authority.PEM), 0o644)))
	}
	typed(t, b, "ln -sf /root/first/door.{crt,key} /etc/sluice-door/; systemctl restart sluice-door")
	says(t, b, `sluice init -door 127.0.0.1:443 || echo status=$?`, "status=78")
	const presents = "curl -sS -o /dev/null https://127.0.0.1/ --cacert "
	pid := typed(t, b, doorPID)
	says(t, b, `systemctl is-active sluice-door-renew.timer
		ln -sf /root/second/door.crt /etc/sluice-door/; systemctl start sluice-door-renew || echo half is refused
		`+presents+`first/ca.crt
		ln -sf /root/second/door.key /etc/sluice-door/; systemctl start sluice-door-renew
		`+presents+"second/ca.crt", "half is refused")
	if now := typed(t, b, doorPID); now != pid {
		t.Errorf("the door was process %s, and is %s", pid, now)
	}
}
