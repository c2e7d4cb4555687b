package box

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// From an empty server and empty boxes to a service with its secret: by the guide, by cloud-init and by Ansible.
func TestAddingBoxes(t *testing.T) {
	parallel(t)
	w := wire(t, "shop-1 server", "shop-2 server", "ansible server", "lab-1 server")
	machine := func(name, release string) *Box {
		b := bootWith(t, t.Name()+"-"+name, Options{NetNS: w.path(name), Distribution: distribution(t, release)})
		must[bool](t)(true, b.Write("/etc/hosts", w.hosts()+doorAddress+" door.example.com\n", 0o644))
		copyPackage(t, b, "sluice")
		return b
	}
	guide := guideBlocks(t, "inviting.md", "## From an empty server to two boxes")
	server := machine("server", debian13)
	copyPackage(t, server, "sluice-door")
	typed(t, server, "("+guide[0]+") </dev/null\n"+guide[1])

	for _, name := range []string{"shop-1", "shop-2"} {
		waiting := server.Command(t.Context(), "env", "HOME=/root", "sh", "-c",
			strings.ReplaceAll(guide[2], "shop-1", name))
		printed := bufio.NewReader(must[io.ReadCloser](t)(waiting.StdoutPipe()))
		must[bool](t)(true, waiting.Start())
		invitation := strings.TrimSpace(must[string](t)(printed.ReadString('\n')))
		b := machine(name, debian13)
		if seen := asked(t, b, guide[3], "invitation: ", invitation); !strings.Contains(seen, "is enrolled") {
			t.Fatal(seen)
		}
		must[bool](t)(true, waiting.Wait())
		awaits(t, b, helloHasItsSecret)
	}

	playbook(t, server, machine("ansible", debian13))
	firstBoot(t, server, machine("lab-1", debian11))
	awaits(t, server, `test "$(HOME=/root sluice status hello -json | grep -c '"state": "current"')" = 4`)
	says(t, server, "sluice status -check; echo changes=$(sluice history box -json | grep -c '\"action\"')", "changes=3")
}

const helloHasItsSecret = `test -s /opt/sluice/hello/secrets/PASSWORD; systemctl is-active hello`

// playbook runs the commands of the example for Ansible, each where that would.
func playbook(t *testing.T, server, b *Box) {
	t.Helper()
	var plays []struct {
		Tasks []struct {
			Command    struct{ Cmd, Stdin string } `yaml:"ansible.builtin.command"`
			Copy       struct{ Dest string }       `yaml:"ansible.builtin.copy"`
			Stat       struct{ Path string }       `yaml:"ansible.builtin.stat"`
			DelegateTo string                      `yaml:"delegate_to"`
			Register   string
		}
	}
	must[bool](t)(true, yaml.Unmarshal(must[[]byte](t)(os.ReadFile("../../examples/ansible/boxes.yml")), &plays))
	variables := map[string]string{"{{ inventory_hostname }}": "ansible"}
	expand := func(text string) string {
		return regexp.MustCompile(`{{.*}}`).ReplaceAllStringFunc(text, func(name string) string { return variables[name] })
	}
	for _, task := range plays[0].Tasks {
		on := map[string]*Box{"": b, "localhost": server}[task.DelegateTo]
		switch {
		case task.Copy.Dest != "":
			typed(t, on, "mv sluice_*.deb "+task.Copy.Dest)
		case task.Stat.Path != "":
			typed(t, on, "test ! -e "+task.Stat.Path)
			defer typed(t, on, "test -e "+task.Stat.Path)
		case task.Command.Cmd != "":
			printed := typed(t, on, fmt.Sprintf("%s <<<%q", expand(task.Command.Cmd), expand(task.Command.Stdin)))
			variables["{{ "+task.Register+".stdout }}"] = strings.TrimSpace(printed)
		}
	}
	awaits(t, b, helloHasItsSecret)
}

// firstBoot does what the example for cloud-init says, with an invitation for many, while the door is away. The machine
// enrolls itself at its next boot.
func firstBoot(t *testing.T, server, b *Box) {
	t.Helper()
	var config struct {
		Files    []struct{ Path, Permissions, Content string } `yaml:"write_files"`
		Commands []string                                      `yaml:"runcmd"`
	}
	must[bool](t)(true, yaml.Unmarshal(must[[]byte](t)(os.ReadFile("../../examples/cloud-init/user-data")), &config))
	invitation := typed(t, server, guideBlocks(t, "inviting.md", "## Images and cloud-init")[0]+
		"\nsystemctl stop sluice-door; cat invitation")
	file := config.Files[0]
	typed(t, b, fmt.Sprintf("install -D -m %s /dev/stdin %s <<<%q\nmv sluice_*.deb published.deb", file.Permissions,
		file.Path, strings.Replace(file.Content, "INVITATION", strings.TrimSpace(invitation), 1)))
	for _, command := range config.Commands {
		typed(t, b, strings.Replace(command, "https://packages.example.com/sluice.deb", "file:///root/published.deb", 1)+
			" </dev/null")
	}
	const hasFailed = "journalctl -q -b -u sluice-enroll | grep -q status=69"
	awaits(t, b, hasFailed)
	must[bool](t)(true, errors.Join(b.Halt(), b.Boot(t.Context())))
	awaits(t, b, hasFailed)
	typed(t, server, "systemctl start sluice-door")
	awaits(t, b, "test ! -e "+file.Path)

	label := strings.ToLower(strings.TrimSpace(typed(t, b, "uname -n")))
	said := typed(t, b, "journalctl -q -b -u sluice-enroll")
	fingerprint := regexp.MustCompile(`key=([0-9a-f]{32})`).FindStringSubmatch(said)
	if fingerprint == nil || strings.Contains(said, strings.TrimSpace(invitation)) {
		t.Fatal(said)
	}
	says(t, server, "sluice invite >/dev/null; sluice status "+label+" -json", `"new": true`)
	typed(t, server, "sluice trust accept "+label+" -fingerprint "+fingerprint[1]+"\nsluice set -again -yes")
	awaits(t, b, helloHasItsSecret)
}
