package images

import (
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"sluice/test/box"
	"sluice/test/suite"
)

// The releases of each image.
const (
	first  = "1.0"
	second = "2.0"
	broken = "3.0"
)

// A folder is that of an image's bundle, on the operator's machine.
type folder struct {
	t         *testing.T
	component string // and the name of the image
	home      string // the operator's, which has the folder and the bundles
	built     string // the folder of testdata/make
	registry  string // its address, once it runs
}

func newFolder(t *testing.T, image string) *folder {
	return &folder{t: t, component: image, home: t.TempDir(), built: filepath.Join(given(t, "IMAGES"), image)}
}

// shell runs a script in the operator's home.
func (f *folder) shell(script string) (string, error) {
	cmd := exec.CommandContext(f.t.Context(), "bash", "-euc", script)
	cmd.Dir = f.home
	cmd.Env = []string{"HOME=" + f.home, "built=" + f.built,
		"PATH=" + must[string](f.t)(filepath.Abs(given(f.t, "BIN"))) + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return string(out), err
}

func (f *folder) run(script string) string {
	f.t.Helper()
	return must[string](f.t)(f.shell(script))
}

// pack runs `sluice bundle`, and returns the bundle.
func (f *folder) pack(flags string) string {
	f.t.Helper()
	bundle := filepath.Join(f.t.TempDir(), "bundle.tar.zst")
	f.run(fmt.Sprintf("sluice bundle %s %s -o %s", flags, f.component, bundle))
	return bundle
}

// The files that an operator edits.
const manifest = "manifest.json"

func (f *folder) unit() string { return "units/" + f.component + ".service" }

func (f *folder) edit(name, old, new string) {
	f.t.Helper()
	name = filepath.Join(f.home, f.component, name)
	text := string(must[[]byte](f.t)(os.ReadFile(name)))
	if strings.Count(text, old) != 1 {
		f.t.Fatalf("%s has no %q, or more than one:\n%s", name, old, text)
	}
	check(f.t, os.WriteFile(name, []byte(strings.Replace(text, old, new, 1)), 0o644))
}

// begin makes the folder of a source, with the gate of tests.
func (f *folder) begin(source string) {
	f.t.Helper()
	f.pack("-from " + source)
	f.edit(manifest, `"pass_within": "60s"`, box.Quick)
}

// packBroken packs the last release. Without restarts, its gate ends when it does, however busy the machine is.
func (f *folder) packBroken(source string) string {
	f.t.Helper()
	f.edit(f.unit(), "Restart=on-failure", "Restart=no")
	return f.pack("-from " + source)
}

// A form returns the source for `sluice bundle -from` of a release.
type form func(f *folder, release string) string

func dockerArchive(f *folder, release string) string { return filepath.Join(f.built, release+".tar") }

func ociLayout(f *folder, release string) string { return filepath.Join(f.built, "oci:"+release) }

func ociArchive(f *folder, release string) string {
	name := "oci-" + release + ".tar"
	f.run(fmt.Sprintf("skopeo copy oci:%s oci-archive:%s:%s", ociLayout(f, release), name, release))
	return name
}

const registryUser, registryPassword = "operator", "a password of the registry"

func inRegistry(f *folder, release string) string {
	if f.registry == "" {
		f.startRegistry()
		f.login(registryPassword)
	}
	reference := f.registry + "/team/" + f.component + ":" + release
	f.run(fmt.Sprintf("skopeo copy --dest-tls-verify=false --authfile .docker/config.json docker-archive:%s docker://%s",
		dockerArchive(f, release), reference))
	return reference
}

func (f *folder) startRegistry() {
	t := f.t
	dir := t.TempDir()
	f.registry = suite.Address(t)
	hash := must[[]byte](t)(bcrypt.GenerateFromPassword([]byte(registryPassword), bcrypt.MinCost))
	check(t, os.WriteFile(dir+"/users", fmt.Appendf(nil, "%s:%s\n", registryUser, hash), 0o600))
	check(t, os.WriteFile(dir+"/config.yml", fmt.Appendf(nil, `version: 0.1
storage: {filesystem: {rootdirectory: %[1]s/storage}}
auth: {htpasswd: {realm: test, path: %[1]s/users}}
http: {addr: %[2]q}
`, dir, f.registry), 0o600))
	server := exec.CommandContext(t.Context(), given(t, "DOCKER_REGISTRY"), "serve", dir+"/config.yml")
	check(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // it was killed
	check(t, box.Until(t.Context(), "the registry", box.RollTime, func() (bool, error) {
		connection, err := net.Dial("tcp", f.registry)
		if err != nil {
			return false, err
		}
		return true, connection.Close()
	}))
}

// login stores a password as `docker login` does.
func (f *folder) login(password string) {
	auth := base64.StdEncoding.EncodeToString([]byte(registryUser + ":" + password))
	f.run(fmt.Sprintf(`mkdir -p .docker; echo '{"auths": {%q: {"auth": %q}}}' >.docker/config.json`, f.registry, auth))
}
