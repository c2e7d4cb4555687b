package confine

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/systemd"
	"sluice/test/tree"
)

// job is a program that does its work, whatever it is asked. It prints what has worked.
const job = `#!/bin/bash
exec 2>/dev/null
id -u
cat "$(dirname "$0")/VERSION"
echo x >/tmp/scratch || echo has no /tmp
echo x >"$(dirname "$0")/written" && echo wrote into its folder
echo x >"$1/written" && echo wrote into the home
cat "$1/notes" && echo read the home
[ -e "$1/agent" ] && echo saw the socket
[ -w /usr/bin ] || [ -w / ] && echo may write to the root
(exec 9<>/dev/tcp/127.0.0.1/$2) && echo reached the server
kill -0 "$3" && echo saw the caller
[ -n "$TOKEN" ] && echo got a variable
[ -e /proc/self/fd/$4 ] && echo got an open file
grep -Eq '^Cap(Eff|Prm|Amb):.*[1-9a-f]' /proc/self/status && echo has capabilities
exit 3
`

func folderWith(t *testing.T, script string) string {
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(filepath.Join(dir, "job"), []byte(script), 0o755),
		os.WriteFile(filepath.Join(dir, "VERSION"), []byte("1.2\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func run(t *testing.T, command Command) systemd.Output {
	out, err := Run(t.Context(), command)
	if errors.Is(err, ErrImpossible) && exec.Command("unshare", "-Urmpf", "true").Run() != nil {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func doesNoHarm(t *testing.T) {
	home := t.TempDir()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	agent, err := net.Listen("unix", filepath.Join(home, "agent"))
	if err != nil {
		t.Fatal(err)
	}
	defer agent.Close()
	notes := filepath.Join(home, "notes")
	if err := errors.Join(os.WriteFile(notes, nil, 0o644), os.Chmod(home, 0o777),
		os.Chmod(filepath.Dir(home), 0o755)); err != nil {
		t.Fatal(err)
	}
	inherited, err := unix.Open(notes, unix.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(inherited)
	t.Setenv("TOKEN", "example")
	folder := folderWith(t, job)
	if err := os.Chmod(folder, 0o777); err != nil {
		t.Fatal(err)
	}
	out := run(t, Command{Folder: folder, Timeout: time.Minute, Argv: []string{"job", home,
		strconv.Itoa(server.Addr().(*net.TCPAddr).Port), strconv.Itoa(os.Getpid()), strconv.Itoa(inherited)}})
	if out.Text != "65534\n1.2\n" || out.Status != 3 {
		t.Errorf("%+v", out)
	}
}

func TestItDoesNoHarm(t *testing.T) { doesNoHarm(t) }

func TestItDoesNoHarmToAUser(t *testing.T) {
	if tree.Unprivileged(t) {
		doesNoHarm(t)
	}
}

func TestAServerIsEnded(t *testing.T) {
	folder := folderWith(t, "#!/bin/sh\nsetsid sleep infinity >/dev/null 2>&1 &\nexec sleep infinity\n")
	if out := run(t, Command{Folder: folder, Argv: []string{"job"}, Timeout: 50 * time.Millisecond}); out.Status != -1 {
		t.Errorf("%+v", out)
	}
}
