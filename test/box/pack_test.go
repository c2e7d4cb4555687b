package box

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/contract"
)

// pack is Bundle for files with large programs, in a twentieth of the time: it compresses less than `sluice bundle`.
func (f *Fleet) pack(t *testing.T, name string, files map[string]string) string {
	t.Helper()
	manifest := must[contract.Manifest](t)(contract.Spoken.DecodeRecipe([]byte(files[contract.ManifestName]),
		contract.Here()))
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if path == contract.ManifestName {
			continue
		}
		digest, size, err := contract.SumOf(strings.NewReader(files[path]))
		if err != nil {
			t.Fatal(err)
		}
		manifest.Files = append(manifest.Files,
			contract.File{Path: path, Mode: contract.Mode(modeInBundle(path)), Size: size, SHA256: digest})
	}

	var packed bytes.Buffer
	compressor := must[*zstd.Encoder](t)(zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedFastest)))
	archive := tar.NewWriter(compressor)
	add := func(path, text string) {
		header := tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: int64(modeInBundle(path)), Size: int64(len(text))}
		must[struct{}](t)(struct{}{}, archive.WriteHeader(&header))
		must[int](t)(io.WriteString(archive, text))
	}
	add(contract.ManifestName, string(manifest.Encode()))
	for _, file := range manifest.Files {
		add(file.Path, files[file.Path])
	}
	must[struct{}](t)(struct{}{}, errors.Join(archive.Close(), compressor.Close()))
	out := Operator + "/" + name + ".tar.zst"
	must[struct{}](t)(struct{}{}, f.Write(out, packed.String(), 0o644))
	return out
}

// noDeltas is the flag of a promote that spares the operator's command the making of deltas. Its other effect is on
// boxes with a window only.
const noDeltas = "-now"
