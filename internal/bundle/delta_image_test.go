package bundle

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/refdiff"
)

// mustPatch fails unless a delta makes the build, and returns the sizes of the deltas in its row.
func mustPatch(t *testing.T, delta []byte, old string, want Info) (sizes []int64) {
	t.Helper()
	if _, err := Patch(&durable.Disk{Scratch: true}, bytes.NewReader(delta), int64(len(delta)), old, t.TempDir(),
		contract.Artifact{ManifestSHA256: want.ManifestSHA256}, "hello", want.Manifest.Version); err != nil {
		t.Fatal(err)
	}
	for len(delta) > 0 {
		head, err := refdiff.ReadHead(bytes.NewReader(delta))
		if err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, head.Length())
		delta = delta[head.Length():]
	}
	return sizes
}

// One line of an image changes. The manifest costs little, and so do the files that only root can read, which come
// whole each time.
func TestDeltaOfAnImage(t *testing.T) {
	const files, private = 5000, 12
	was := map[string]string{}
	for i := range files - private {
		was[fmt.Sprintf("image/usr/share/package-%d/file-%d.txt", i/50, i)] = fmt.Sprintln("the text of file", i)
	}
	for i := range private {
		was[fmt.Sprintf("image/etc/private-%d*", i)] = strings.Repeat(fmt.Sprintf("user%d:*:19000:0:99999:7:::\n", i), i)
	}
	var script strings.Builder
	for i := range 60 {
		fmt.Fprintf(&script, "def handler_%d(request):\n    return render(request, %d)\n", i, i*i)
	}
	was["image/app/main.py"] = script.String()
	is := maps.Clone(was)
	is["image/app/main.py"] = strings.Replace(script.String(), "request, 900)", "request, 901, cached=True)", 1)
	old, _ := built(t, "1", was)
	next, want := built(t, "2", is)

	var delta bytes.Buffer
	if err := MakeDelta(t.Context(), &delta, old, next); err != nil {
		t.Fatal(err)
	}
	sizes := mustPatch(t, delta.Bytes(), old, want)
	if delta.Len() > 1950 {
		t.Errorf("the delta has %d bytes: %d", delta.Len(), sizes)
	}
}

// A file that there is no memory for costs at most itself, and little if little of it has changed.
func TestDeltaWithLargeFiles(t *testing.T) {
	const large = 100_000
	random := rand.NewChaCha8([32]byte{})
	noise := func(size int64) string {
		data, _ := io.ReadAll(io.LimitReader(random, size))
		return string(data)
	}
	model, small := noise(2*large), noise(large/4)
	old, _ := built(t, "1", map[string]string{"a-model": model, "c-small": small})
	next, want := built(t, "2", map[string]string{"a-model": model[:999] + "new" + model[999:],
		"b-added": noise(2 * large), "c-small": small + "more"})

	var delta bytes.Buffer
	if err := makeDelta(t.Context(), &delta, old, next, func(size int64) bool { return size <= large }); err != nil {
		t.Fatal(err)
	}
	sizes := mustPatch(t, delta.Bytes(), old, want)
	if len(sizes) != 4 || sizes[1] > 300 || sizes[2] > 2*large+300 || sizes[3] > 300 {
		t.Errorf("the manifest and the files cost %d", sizes)
	}
}

// The sizes are those of the manifests: the files themselves are small.
func TestOriginOfALargeRenamedFile(t *testing.T) {
	data, _ := io.ReadAll(io.LimitReader(rand.NewChaCha8([32]byte{}), 100_000))
	old, was := built(t, "1", map[string]string{"app-1.jar": string(data[:50_000])})
	next, is := built(t, "2", map[string]string{"app-2.jar": string(data[:51_000]), "other.jar": string(data[45_000:])})
	was.Manifest.Files[0].Size = maxPatched
	for i, want := range []string{"app-1.jar", ""} {
		from, err := newOrigins(old, was.Manifest).of(t.Context(), next, is.Manifest.Files[i])
		if err != nil || from.Path != want {
			t.Errorf("%s is made from %q: %v", is.Manifest.Files[i].Path, from.Path, err)
		}
	}
}
