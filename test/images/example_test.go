package images

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/outcome"
)

// docker stands in for Docker, with buildah, and for the image busybox, with Debian's program.
const docker = `
buildah() { command buildah --storage-driver vfs --root "$HOME/storage" --runroot "$HOME/run" "$@"; }
docker() {
	case $1 in
		build) buildah "$@" ;;
		save) rm -f "$3"; buildah push "$4" "docker-archive:$3:$4" ;;
	esac
}
export BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker
buildah inspect busybox >/dev/null 2>&1 || buildah build -t busybox - <<END
FROM docker-archive:$built/1.0.tar AS static
FROM scratch
COPY --from=static /busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
END
`

// The two images of examples/visits, by the commands of examples/README.md.
func TestVisits(t *testing.T) {
	parallel(t)
	readme := string(must[[]byte](t)(os.ReadFile("../../examples/README.md")))
	_, chapter, _ := strings.Cut(readme, "\n## visits\n")
	chapter, _, _ = strings.Cut(chapter, "\n## ")
	commands := strings.Join(regexp.MustCompile(`(?m)^    .*\n`).FindAllString(chapter, -1), "")
	f := newFolder(t, static)
	check(t, os.CopyFS(filepath.Join(f.home, "visits"), os.DirFS("../../examples/visits")))
	bundle := func(component, version string) string {
		files, _ := filepath.Glob(filepath.Join(f.home, component+"_"+version+"_*.tar.zst"))
		if len(files) != 1 {
			t.Fatalf("the commands make %q of %s %s:\n%s", files, component, version, commands)
		}
		return files[0]
	}
	f.run(docker + commands)
	m := enroll(t, native, "counter", "front")
	front := m.promote(bundle("front", first)) // it waits
	m.ends(m.promote(bundle("counter", first)), outcome.Applied)
	m.ends(front, outcome.Applied)
	visit := func(want string) {
		t.Helper()
		if got := m.run("curl -fsS 127.0.0.1:8080"); got != want {
			t.Errorf("it says %q, want %q", got, want)
		}
	}
	visit("You are visitor 1.")

	f.run(docker + "sed -i s/visitor/guest/ visits/front/index.cgi\n" + strings.Replace(commands, "v=1.0", "v=2.0", 1))
	m.ends(m.promote(bundle("front", second)), outcome.Applied)
	visit("You are guest 2.")
}
