package image

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/zstd"

	"sluice/internal/container"
	"sluice/test/golden"
	"sluice/test/oci"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// unpack writes the image for amd64 of a source, and returns where.
func unpack(t testing.TB, source string) (dir string, _ error) {
	dir = t.TempDir()
	image, err := Open(t.Context(), source, dir)
	if err != nil {
		return dir, err
	}
	defer image.Close()
	variant := image.Variants["linux-amd64"]
	if variant == nil {
		return dir, errors.New("it is for other platforms")
	}
	return dir, variant.Write(t.Context(), dir)
}

func special(kind byte, name, target string) oci.Entry {
	return oci.Entry{Header: tar.Header{Typeflag: kind, Name: name, Linkname: target, Mode: 0o644}}
}

// announcing returns the beginning of a tar whose file has a size.
func announcing(t *testing.T, size int64) []byte {
	var data bytes.Buffer
	must(t, tar.NewWriter(&data).WriteHeader(&tar.Header{Name: "large", Size: size}))
	return data.Bytes()
}

// overstatedBomb writes an image whose layer says that it is large enough for any ratio. Whoever begins to unpack that
// gets errOutside.
func overstatedBomb(t *testing.T, l oci.Layout) v1.Descriptor {
	plain := oci.Tar(t, oci.File("../evil", "x"))
	layer := l.Blob(t, types.OCILayer, plain)
	layer.Size = 1 << 30
	return l.Manifest(t, "amd64", v1.Config{}, []v1.Descriptor{layer}, []v1.Hash{oci.Digest(plain)})
}

// maxHeap is how much memory a refusal may take.
const maxHeap = 128 << 20

func TestBadImages(t *testing.T) {
	type maker func(t *testing.T, l oci.Layout) v1.Descriptor
	good := func(t *testing.T) []byte { return oci.Tar(t, oci.File("app", strings.Repeat("program ", 1000))) }
	with := func(entries ...oci.Entry) maker {
		return func(t *testing.T, l oci.Layout) v1.Descriptor {
			return l.Image(t, "amd64", v1.Config{}, good(t), oci.Tar(t, entries...))
		}
	}
	damage := func(change func([]byte) []byte) maker {
		return func(t *testing.T, l oci.Layout) v1.Descriptor {
			image, blob := l.Image(t, "amd64", v1.Config{}, good(t)), oci.Gzip(t, good(t))
			must(t, os.WriteFile(l.Path(v1.Descriptor{Digest: oci.Digest(blob)}), change(blob), 0o644))
			return image
		}
	}
	many := func(count int, name func(int) string) maker {
		return func(t *testing.T, l oci.Layout) v1.Descriptor {
			entries := make([]oci.Entry, count)
			for i := range entries {
				entries[i] = special(tar.TypeDir, name(i), "")
			}
			return with(entries...)(t, l)
		}
	}
	for name, c := range map[string]struct {
		make    maker
		damaged bool
	}{
		"a name above the root":    {make: with(oci.File("a/../../evil", "x"))},
		"a hard link out of it":    {make: with(special(tar.TypeLink, "shadow", "../etc/shadow"))},
		"a hard link to this host": {make: with(special(tar.TypeLink, "shadow", "/etc/passwd"))},
		"links in a circle":        {make: with(special(tar.TypeSymlink, "a", "a"), oci.File("a/b", "x"))},
		"a device":                 {make: with(special(tar.TypeBlock, "disk", ""))},
		"a device through a link":  {make: with(special(tar.TypeSymlink, "dev", "/"), special(tar.TypeChar, "dev/mem", ""))},
		"a reserved name":          {make: with(oci.File(container.Moved+"/a", "x"))},
		"a long name":              {make: with(oci.File(strings.Repeat("n", maxName+1), "x"))},
		"a file below a file":      {with(oci.File("app/a", "x")), true},
		"too many entries":         {make: many(container.MaxEntries, func(i int) string { return fmt.Sprint(i) })},
		"too many long paths": {make: many(maxNames/3500, func(i int) string {
			return strings.Repeat(strings.Repeat("n", 249)+"/", 14) + fmt.Sprint(i)
		})},
		"a cut layer":       {damage(func(blob []byte) []byte { return blob[:len(blob)/2] }), true},
		"a longer layer":    {damage(func(blob []byte) []byte { return append(blob, blob...) }), true},
		"a flipped bit":     {damage(func(blob []byte) []byte { blob[len(blob)-6] ^= 1; return blob }), true},
		"only another time": {damage(func(blob []byte) []byte { blob[4] ^= 1; return blob }), true},
		"another tar than its configuration says": {func(t *testing.T, l oci.Layout) v1.Descriptor {
			return l.Manifest(t, "amd64", v1.Config{}, []v1.Descriptor{l.Blob(t, types.OCILayer, good(t))},
				[]v1.Hash{oci.Digest(nil)})
		}, true},
		"a missing manifest": {func(*testing.T, oci.Layout) v1.Descriptor {
			return v1.Descriptor{Digest: oci.Digest(nil), Size: 1}
		}, true},
		"a layer that is smaller than it says": {overstatedBomb, true},
		"a bomb in a file": {make: func(t *testing.T, l oci.Layout) v1.Descriptor {
			return l.Image(t, "amd64", v1.Config{}, announcing(t, 3<<30))
		}},
		"a bomb behind the tar": {make: func(t *testing.T, l oci.Layout) v1.Descriptor {
			encoder, _ := zstd.NewWriter(nil)
			blob := append(encoder.EncodeAll(good(t), nil), bytes.Repeat(encoder.EncodeAll(make([]byte, 1<<20), nil), 4096)...)
			return l.Manifest(t, "amd64", v1.Config{}, []v1.Descriptor{l.Blob(t, types.OCILayerZStd, blob)},
				[]v1.Hash{oci.Digest(nil)})
		}},
		"a huge configuration": {make: func(t *testing.T, l oci.Layout) v1.Descriptor {
			return l.Image(t, "amd64", v1.Config{User: strings.Repeat("a", maxConfiguration)}, good(t))
		}},
		"a huge environment": {make: func(t *testing.T, l oci.Layout) v1.Descriptor {
			half := strings.Repeat("a", maxDocument/2)
			return l.Image(t, "amd64", v1.Config{Env: []string{half, half}}, good(t))
		}},
		"an index without end": {make: func(t *testing.T, l oci.Layout) v1.Descriptor {
			d := l.Image(t, "amd64", v1.Config{}, good(t))
			for range 30 {
				d = l.Index(t, d, d)
			}
			return d
		}},
		"no files": {make: func(t *testing.T, l oci.Layout) v1.Descriptor { return l.Image(t, "amd64", v1.Config{}) }},
	} {
		t.Run(name, func(t *testing.T) {
			layout := oci.Layout(t.TempDir())
			layout.Name(t, map[string]v1.Descriptor{"1": c.make(t, layout)})
			runtime.GC()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			ctx := &watchedHeap{Context: t.Context()}
			dir := t.TempDir()
			image, err := Open(ctx, string(layout), dir)
			if err == nil {
				err = cmp.Or(image.Variants["linux-amd64"].Write(ctx, dir), image.Close())
			}
			if runtime.ReadMemStats(&after); ctx.most == 0 { // it was too quick to be watched
				ctx.most = after.TotalAlloc - before.TotalAlloc
			}
			if err == nil || errors.Is(err, errDamaged) != c.damaged || ctx.most > maxHeap {
				t.Fatalf("with %d MiB: %v", ctx.most>>20, err)
			}
			if left, _ := filepath.Glob(filepath.Join(dir, "spool-*")); len(left) > 0 {
				t.Errorf("it has left %s", left)
			}
			golden.Wording(t, strings.ReplaceAll(err.Error(), string(layout), "LAYOUT"))
		})
	}
}

// A watchedHeap notes how much memory is in use, now and then when it is asked whether to go on.
type watchedHeap struct {
	context.Context
	asked int
	most  uint64
}

func (w *watchedHeap) Err() error {
	if w.asked++; w.asked%20_000 == 0 {
		var memory runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&memory)
		w.most = max(w.most, memory.HeapAlloc)
	}
	return w.Context.Err()
}

// A link of an image leads to a place of the image, also while that is unpacked.
func TestLinksLeadNowhereHere(t *testing.T) {
	layout, outside := oci.Layout(t.TempDir()), t.TempDir()
	layout.Name(t, map[string]v1.Descriptor{"1": layout.Image(t, "amd64", v1.Config{}, oci.Tar(t,
		special(tar.TypeSymlink, "out", "../../../../../../../.."+outside), oci.File("out/evil", "x"),
		special(tar.TypeChar, "dev/null", ""), oci.File("app", "x")))})
	_, err := unpack(t, string(layout))
	must(t, err)
	if _, err := os.Stat(filepath.Join(outside, "evil")); err == nil {
		t.Error("it has written outside")
	}
}

func TestWhatIsPrivateStaysSo(t *testing.T) {
	layout := oci.Layout(t.TempDir())
	closed, shadow, passwd := special(tar.TypeDir, "root", ""), oci.File("shadow", "x"), oci.File("passwd", "x")
	closed.Mode = 0o700
	shadow.Mode = 0o640
	passwd.Mode = 0o4777
	layout.Name(t, map[string]v1.Descriptor{"1": layout.Image(t, "amd64", v1.Config{},
		oci.Tar(t, closed, oci.File("root/.ssh/key", "x"), shadow, passwd))})
	dir, err := unpack(t, string(layout))
	must(t, err)
	for name, want := range map[string]os.FileMode{"root/.ssh/key": 0o600, "shadow": 0o600, "passwd": 0o755} {
		if info, err := os.Stat(filepath.Join(dir, container.Root, name)); err != nil || info.Mode() != want {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
}

// archiveOf returns the tar of a folder.
func archiveOf(t testing.TB, dir string) []byte {
	var data bytes.Buffer
	archive := tar.NewWriter(&data)
	must(t, archive.AddFS(os.DirFS(dir)), archive.Close())
	return data.Bytes()
}

// savedArchive returns what `docker save` wrote until release 25, with a layer that is used twice.
func savedArchive(t testing.TB, layer []byte, tags ...string) []byte {
	config := oci.JSON(t, v1.ConfigFile{OS: "linux", Architecture: "amd64",
		RootFS: v1.RootFS{DiffIDs: []v1.Hash{oci.Digest(layer), oci.Digest(layer)}}})
	name, first, second := oci.Digest(config).Hex+".json", strings.Repeat("1", 64), strings.Repeat("2", 64)
	images := []saved{{Config: name, RepoTags: tags, Layers: []string{first + "/layer.tar", second + "/layer.tar"}}}
	return oci.Tar(t, oci.File(first+"/layer.tar", string(layer)), oci.File(name, string(config)),
		special(tar.TypeSymlink, second+"/layer.tar", "../"+first+"/layer.tar"),
		oci.File(savedFile, string(oci.JSON(t, images))))
}

func TestSources(t *testing.T) {
	t.Chdir(t.TempDir())
	layer := oci.Tar(t, oci.File("app", "program"))
	one, two, several := oci.Layout("one"), oci.Layout("two"), oci.Layout("several")
	one.Name(t, map[string]v1.Descriptor{"1.0": one.Image(t, "amd64", v1.Config{}, layer)})
	two.Name(t, map[string]v1.Descriptor{"example.com/web:1.0": two.Image(t, "amd64", v1.Config{}, layer),
		"example.com/db:16": two.Image(t, "amd64", v1.Config{User: "db"}, layer)})
	attestation := v1.Descriptor{Digest: oci.Digest(nil), Platform: &v1.Platform{OS: "unknown"}}
	notPulled := v1.Descriptor{Digest: oci.Digest(nil), Platform: &v1.Platform{OS: "linux", Architecture: "s390x"}}
	several.Name(t, map[string]v1.Descriptor{"localhost:5000/a/web:2": several.Index(t, attestation, notPulled,
		several.Image(t, "amd64", v1.Config{}, layer), several.Image(t, "arm64", v1.Config{}, layer))})
	alike := oci.Layout("alike")
	first, second := alike.Image(t, "amd64", v1.Config{}, layer), alike.Image(t, "amd64", v1.Config{User: "db"}, layer)
	alike.Name(t, map[string]v1.Descriptor{"web:1.0": first, "team/web:1.0": second})
	saved := savedArchive(t, layer, "web:1.0", "web:latest")
	for name, data := range map[string][]byte{"oci.tar": archiveOf(t, "several"), "saved.tar": saved,
		"saved.tar.gz": oci.Gzip(t, saved), "untagged.tar": savedArchive(t, layer), "cut.tar": saved[:len(saved)/2],
		"crane.tar": bytes.Join([][]byte{bytes.TrimSuffix(oci.Tar(t, oci.File(oci.Digest(nil).String(), "")),
			make([]byte, 1024)),
			saved}, nil),
		"project.tar.gz": oci.Gzip(t, oci.Tar(t, oci.File(savedFile, "{}"), oci.File("bin/app", "")))} {
		must(t, os.WriteFile(name, data, 0o644))
	}
	const refused = "refused"
	for source, want := range map[string]string{
		"one":                      "one 1.0 [linux-amd64]",
		"oci:one:1.0":              "one 1.0 [linux-amd64]",
		"alike:web:1.0":            "web 1.0 [linux-amd64]",
		"two:16":                   "db 16 [linux-amd64]",
		"two:web:1.0":              "web 1.0 [linux-amd64]",
		"oci.tar":                  "web 2 [linux-amd64 linux-arm64]",
		"saved.tar":                "web 1.0 [linux-amd64]",
		"saved.tar:latest":         "web latest [linux-amd64]",
		"docker-archive:saved.tar": "web 1.0 [linux-amd64]",
		"crane.tar":                "web 1.0 [linux-amd64]",
		"saved.tar.gz":             "web 1.0 [linux-amd64]",
		"untagged.tar":             "untagged.tar  [linux-amd64]",
		"two":                      refused, "two:3": refused, "cut.tar": refused, "oci:missing": refused,
	} {
		image, err := Open(t.Context(), source, ".")
		got := refused
		if err == nil {
			got = fmt.Sprintf("%s %s %s", image.Name, image.Tag, slices.Sorted(maps.Keys(image.Variants)))
			_, err = unpack(t, source)
			must(t, err, image.Close())
		}
		if got != want || !Is(source) {
			t.Errorf("%s is %s, want %s: %v", source, got, want, err)
		}
	}
	// No registry hears of what may be a misspelt file.
	for source, want := range map[string]bool{"project.tar.gz": false, ".": false, "web": false, "web.tar": false,
		"./web:1": false, "build/web": false, "missing.tar:1.0": false, "project.tar.gz:1": false,
		"web:1.0": true, "example.com:5000/web@sha256:" + strings.Repeat("0", 64): true, "docker://web": true} {
		if Is(source) != want {
			t.Errorf("%s is an image: %t", source, !want)
		}
	}
}

// Which image is meant is never a guess, and only a digest leads to a part of it.
func TestListsOfImages(t *testing.T) {
	layout, layer := oci.Layout(t.TempDir()), oci.Tar(t, oci.File("app", "program"))
	layout.Name(t, nil)
	first, second := layout.Image(t, "amd64", v1.Config{}, layer), layout.Image(t, "amd64", v1.Config{User: "db"}, layer)
	blob := func(data []byte) string { return "blobs/sha256/" + layout.Blob(t, types.OCILayer, data).Digest.Hex }
	inArchive := func(history string) saved {
		return saved{Layers: []string{blob(layer)}, Config: blob(oci.JSON(t, v1.ConfigFile{OS: "linux",
			Architecture: "amd64", RootFS: v1.RootFS{DiffIDs: []v1.Hash{oci.Digest(layer)}},
			History: []v1.History{{CreatedBy: history}}}))}
	}
	index := func(images ...any) any { return map[string]any{"manifests": images} }
	for name, c := range map[string]struct {
		file    string
		list    any
		refused bool
	}{
		"two without a name": {indexFile, index(first, second), true},
		"one, twice":         {indexFile, index(first, first), false},
		"two platforms":      {indexFile, index(first, layout.Image(t, "arm64", v1.Config{}, layer)), false},
		"two in one index":   {indexFile, index(layout.Index(t, first, second)), false},
		"no digest": {indexFile, index(map[string]any{"size": first.Size,
			"annotations": map[string]string{"file": "blobs/sha256/" + first.Digest.Hex}}), true},
		"two saved without a name": {savedFile, []saved{inArchive("a"), inArchive("b")}, true},
		"a long history":           {savedFile, []saved{inArchive(strings.Repeat("a", maxDocument))}, false},
	} {
		t.Run(name, func(t *testing.T) {
			_ = os.Remove(filepath.Join(string(layout), indexFile))
			must(t, os.WriteFile(filepath.Join(string(layout), c.file), oci.JSON(t, c.list), 0o644))
			t.Chdir(string(layout))
			_, err := unpack(t, ".")
			golden.Refusal(t, err, c.refused)
		})
	}
}

type answering struct{}

func (answering) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{Body: http.NoBody}, nil
}

func TestNoPasswordTravelsInTheClear(t *testing.T) {
	for url, want := range map[string]bool{"https://example.com/v2/": true, "http://127.0.0.1:5000/v2/": true,
		"http://localhost/v2/": true, "http://192.168.0.2/v2/": false, "http://registry.local/v2/": false} {
		request, _ := http.NewRequest(http.MethodGet, url, nil)
		if _, err := (encrypted{answering{}}).RoundTrip(request); (err == nil) != want {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestHealthChecks(t *testing.T) {
	for test, want := range map[string]string{"NONE": "<nil>", "CMD": "<nil>",
		"CMD /ping -q": "&{[/ping -q] 30s 30s 0s 3}", "CMD-SHELL ping": "&{[/bin/sh -c ping] 30s 30s 0s 3}"} {
		if got := fmt.Sprint(health(process{Healthcheck: &healthcheck{Test: strings.Fields(test)}})); got != want {
			t.Errorf("%s: %s", test, got)
		}
	}
}

func FuzzLayer(f *testing.F) {
	f.Add(oci.Tar(f, special(tar.TypeSymlink, "a", "/b"), oci.File("a/c", "x"), special(tar.TypeLink, "d", "a/c"),
		oci.File("b/.wh.c", "")))
	f.Fuzz(func(t *testing.T, layer []byte) {
		layout := oci.Layout(t.TempDir())
		layout.Name(t, map[string]v1.Descriptor{"1": layout.Image(t, "amd64", v1.Config{}, layer)})
		if dir, err := unpack(t, string(layout)); err == nil { // then a box can read its table
			table, err := os.ReadFile(filepath.Join(dir, container.TableFile))
			must(t, err, container.ReadTable(bytes.NewReader(table), func(container.Entry) error { return nil }))
		}
	})
}

func FuzzArchive(f *testing.F) {
	layer, layout := oci.Tar(f, oci.File("app", "x")), oci.Layout(f.TempDir())
	layout.Name(f, map[string]v1.Descriptor{"1": layout.Index(f, layout.Image(f, "amd64", v1.Config{}, layer))})
	f.Add(savedArchive(f, layer, "web:1"))
	f.Add(archiveOf(f, string(layout)))
	f.Fuzz(func(t *testing.T, archive []byte) {
		name := filepath.Join(t.TempDir(), "image.tar")
		must(t, os.WriteFile(name, archive, 0o644))
		if dir, err := unpack(t, name); err == nil {
			_, err := os.Stat(filepath.Join(dir, container.ConfigFile))
			must(t, err)
		}
	})
}
