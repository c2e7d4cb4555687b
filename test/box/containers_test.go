package box

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// The commands of docs/containers.md, as they stand there, on the README's first box.
func TestContainersGuide(t *testing.T) {
	parallel(t)
	images := os.Getenv("IMAGES")
	if images == "" {
		t.Skip("IMAGES does not name the folder of the container images: `make test` builds them")
	}
	b := bootWith(t, t.Name(), Options{System: Minimal, BPF: true})
	copyPackage(t, b, "sluice")
	for file, image := range map[string]struct{ release, tag string }{
		"web.tar": {"1.0", "1.0"}, "web-1.1.tar": {"2.0", "1.1"},
	} {
		save := exec.Command("skopeo", "copy", "docker-archive:"+filepath.Join(images, "static", image.release+".tar"),
			fmt.Sprintf("docker-archive:%s/root/%s:example.com/web:%s", b.Root, file, image.tag))
		if out, err := save.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", save, err, out)
		}
	}
	_, walk := readmeWalk(t)
	typed(t, b, "("+walk+") </dev/null")

	var commands string
	page := must[[]byte](t)(os.ReadFile("../../docs/containers.md"))
	for _, block := range regexp.MustCompile("(?s)```\n(.*?)```").FindAllSubmatch(page, -1) {
		commands += string(block[1])
	}
	began := time.Now()
	if out := typed(t, b, "("+commands+") </dev/null"); !regexp.MustCompile(`web +1\.0 +current`).MatchString(out) {
		t.Errorf("the box did not run web 1.0: %s", out)
	}
	t.Logf("SHOW docs/containers.md: from an image to its second release in %s", time.Since(began).Round(time.Second))
	says(t, b, "readlink /opt/sluice/web/good; curl -fsS 127.0.0.1:8081/starts; journalctl --sync; journalctl -u web",
		"sets/1.1\n1.0\n2.0\n", "2.0 opens stdout")
}
