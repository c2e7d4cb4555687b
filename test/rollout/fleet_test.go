package rollout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/test/box"
	"sluice/test/bucket"
	"sluice/test/suite"
)

// The boxes. Each is named after the way in which it reaches the store.
const (
	door1   contract.Label = "door-1"
	door2   contract.Label = "door-2"
	bucket1 contract.Label = "bucket-1"
	bucket2 contract.Label = "bucket-2"
)

var everyBox = []contract.Label{door1, door2, bucket1, bucket2}

func allBut(labels ...contract.Label) []contract.Label {
	return slices.DeleteFunc(slices.Clone(everyBox), func(l contract.Label) bool { return slices.Contains(labels, l) })
}

func behindDoor(label contract.Label) bool { return label == door1 || label == door2 }

// The store as boxes know it.
const (
	doorAddress   = storeHost + ":8443"
	bucketAddress = storeHost + ":7070"
	storePath     = "bucket/prefix" // as in the policies of the guide
)

// A fleet is the deployment, as one test sees it. Its operator works on this machine.
type fleet struct {
	*testing.T
	bin      string // the folder of the programs
	folder   string // the operator's home, in which commands run
	machines map[contract.Label]*machine
}

// A machine is a box with its network.
type machine struct {
	*box.Box
	network network
}

func (m *machine) state(component contract.Component) record.State {
	return record.State{Root: layout.Root(m.Root), Name: component}
}

// newFleet returns a fleet whose boxes are accepted, and follow some components of which nothing is promoted yet.
func newFleet(t *testing.T, components []contract.Component) fleet {
	if err := box.Needs(); err != nil {
		t.Skip(err)
	}
	if os.Getenv("BIN") == "" {
		t.Skip("BIN does not name the folder of the programs: `make test` does")
	}
	f := fleet{T: t, bin: os.Getenv("BIN"), folder: t.TempDir(), machines: map[contract.Label]*machine{}}
	server := serve(t)
	store := bucket.URL(storePath, server.Address)

	pipelines, err := filepath.Glob(filepath.Join(f.bin, "sluice_*.tar.zst"))
	if len(pipelines) != 1 {
		t.Fatalf("%d pipeline bundles in %q, want one: %v", len(pipelines), f.bin, err)
	}
	var follows []string
	for _, component := range components {
		follows = append(follows, string(component)+"=stable")
	}
	f.sluice("init", "-store", store, "-box-store", "https://"+doorAddress, "-components", strings.Join(follows, ","),
		"-o", "door.json")
	f.sluice("init", "-box-store", bucket.URL(storePath, bucketAddress), "-o", "bucket.json")
	f.sluice("update", "-file", pipelines[0], "-spread", "0s", "-yes")
	authority := suite.NewAuthority(t)
	door := f.openDoor(store, authority)

	scripts := map[contract.Label]string{}
	for _, label := range everyBox {
		if behindDoor(label) {
			m := f.boot(label, doorAddress, door)
			f.check(m.Copy(filepath.Join(f.folder, "door.json"), "/srv/deployment.json"))
			f.check(m.Write("/srv/ca.crt", string(authority.PEM), 0o644))
			f.check(m.Write("/srv/token", f.sluice("token", string(label)), 0o600))
			scripts[label] = "-ca /srv/ca.crt -token-file /srv/token"
		} else {
			m := f.boot(label, bucketAddress, server.Address)
			f.check(m.Copy(filepath.Join(f.folder, "bucket.json"), "/srv/deployment.json"))
			f.check(m.Write("/srv/s3", fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n",
				label, bucket.Secret(string(label))), 0o600))
			scripts[label] = "-s3-credentials /srv/s3"
		}
	}
	f.enroll(scripts)
	f.accept()
	return f
}

// serve starts the S3 server. The operator, the door and each box may do only what the guide allows them.
func serve(t *testing.T) bucket.Server {
	policies := bucket.GuidePolicies(t, "")
	delete(policies, bucket.ABox)
	for _, label := range []string{string(bucket1), string(bucket2)} {
		policies[label] = bucket.GuidePolicies(t, label)[bucket.ABox]
	}
	server := bucket.Serve(t, t.TempDir(), slices.Collect(maps.Keys(policies))...)
	server.Make(t, "bucket")
	server.Allow(t, "bucket", policies)
	return server
}

// credentials returns the environment of a user of the S3 server.
func credentials(user string) []string {
	return []string{"AWS_ACCESS_KEY_ID=" + user, "AWS_SECRET_ACCESS_KEY=" + bucket.Secret(user)}
}

func (f fleet) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// openDoor starts the door, and returns its address.
func (f fleet) openDoor(store string, authority *suite.Authority) string {
	address := suite.Address(f)
	cert, key := authority.Write(f.folder, "door", authority.Pair(storeHost))
	door := f.command(filepath.Join(f.bin, "sluice-door"), "-store", store, "-listen", address, "-health", "",
		"-cert", cert, "-tls-key", key)
	door.Env = append(door.Env, credentials(bucket.ADoor)...) // the last value counts
	var said bytes.Buffer
	door.Stdout = &said
	door.Stderr = &said
	f.check(door.Start())
	f.Cleanup(func() {
		_ = door.Wait() // the end of the test has killed it
		if f.Failed() {
			f.Logf("the end of the door's log:\n%s", said.Bytes()[max(0, said.Len()-4000):])
		}
	})
	f.until("the door to listen", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address
}

// boot starts a box that reaches one server of the test, at the given address, and nothing else.
func (f fleet) boot(label contract.Label, address, server string) *machine {
	network, err := newNetwork()
	f.check(err)
	forwarding, err := network.forward(address, server)
	f.check(err)
	folder := fmt.Sprintf("/var/tmp/sluice-%d-rollout-%s", os.Getpid(), label)
	b, err := box.Options{System: box.Minimal, NetNS: network.path()}.New(f.Context(), folder)
	f.check(err)
	f.Cleanup(func() {
		if f.Failed() {
			log, _ := b.Exec(context.Background(), "journalctl", "--no-pager", "-q", "-o", "short-precise", "-n", "100")
			f.Logf("the journal of %s:\n%s", label, log)
		}
		if err := errors.Join(b.Remove(), forwarding.Close(), network.namespace.Close()); err != nil {
			f.Error(err)
		}
	})
	f.check(b.Copy(filepath.Join(f.bin, "sluice"), "/srv/sluice"))
	f.machines[label] = &machine{b, network}
	return f.machines[label]
}

// enroll enrolls boxes, each with its flags.
func (f fleet) enroll(flags map[contract.Label]string) {
	var enrolling sync.WaitGroup
	for label, m := range f.machines {
		enrolling.Go(func() {
			script := fmt.Sprintf("/srv/sluice enroll /srv/deployment.json -label %s %s\n"+
				"echo SLUICE_POLL=500ms >>/etc/sluice/box.conf\nsystemctl restart sluice-fetch", label, flags[label])
			if _, err := m.Exec(f.Context(), "sh", "-ec", script); err != nil {
				f.Error(err)
			}
		})
	}
	enrolling.Wait()
	if f.Failed() {
		f.FailNow()
	}
}

// accept accepts all boxes, which takes a person at a terminal.
func (f fleet) accept() {
	f.until("all boxes to write receipts", func() error {
		view := f.status()
		for _, label := range everyBox {
			if err := view.row(label, layout.Pipeline).Speaks.Check(contract.ReceiptLadder, contract.One); err != nil {
				return fmt.Errorf("%s: %w", label, err)
			}
		}
		return nil
	})
	c := f.command("script", "-qec", filepath.Join(f.bin, "sluice")+" trust accept", os.DevNull)
	c.Stdin = strings.NewReader("y\n")
	if said, err := c.CombinedOutput(); err != nil {
		f.Fatalf("accepting the boxes: %v: %s", err, said)
	}
}

// command returns a command of the operator.
func (f fleet) command(program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(f.Context(), program, args...)
	c.Dir = f.folder
	c.Env = append(credentials(bucket.AnOperator), "HOME="+f.folder, "PATH="+os.Getenv("PATH"),
		"AWS_EC2_METADATA_DISABLED=true")
	return c
}

// sluice runs the operator's command, which has to succeed, and returns what it prints.
func (f fleet) sluice(args ...string) string {
	f.Helper()
	c := f.command(filepath.Join(f.bin, "sluice"), args...)
	var said strings.Builder
	c.Stderr = &said
	printed, err := c.Output()
	if err != nil {
		f.Fatalf("sluice %s: %v:\n%s%s", strings.Join(args, " "), err, printed, said.String())
	}
	return string(printed)
}

// shell runs a script on a box.
func (f fleet) shell(label contract.Label, script string) {
	f.Helper()
	_, err := f.machines[label].Exec(f.Context(), "sh", "-ec", script)
	f.check(err)
}

// until waits until a check has nothing more to say.
func (f fleet) until(what string, check func() error) {
	f.Helper()
	f.check(box.Until(f.Context(), what, box.RollTime, func() (bool, error) {
		err := check()
		return err == nil, err
	}))
	f.Log(what)
}
