package box

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/bundle"
	"sluice/internal/contract"
)

// pack is Bundle for files with large programs. See packFolder.
func (f *Fleet) pack(t *testing.T, name string, files map[string]string) string {
	t.Helper()
	dir := Operator + "/trees/" + name
	for path, text := range files {
		must[struct{}](t)(struct{}{}, f.Write(filepath.Join(dir, path), text, modeInBundle(path)))
	}
	defer os.RemoveAll(filepath.Join(f.Root, dir))
	return f.packFolder(t, name, filepath.Join(f.Root, dir))
}

// packFolder makes a bundle in the box of a folder of this machine. It compresses less than `sluice bundle`, in a
// small part of the time.
func (f *Fleet) packFolder(t *testing.T, name, dir string) string {
	t.Helper()
	manifest := must[contract.Manifest](t)(bundle.Read(dir))
	var packed bytes.Buffer
	compressor := must[*zstd.Encoder](t)(zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedFastest)))
	archive := tar.NewWriter(compressor)
	add := func(path string, mode contract.Mode, data []byte) {
		header := tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: int64(mode), Size: int64(len(data))}
		must[struct{}](t)(struct{}{}, archive.WriteHeader(&header))
		must[int](t)(archive.Write(data))
	}
	add(contract.ManifestName, 0o644, manifest.Encode())
	for _, file := range manifest.Files {
		add(file.Path, file.Mode, must[[]byte](t)(os.ReadFile(filepath.Join(dir, file.Path))))
	}
	must[struct{}](t)(struct{}{}, errors.Join(archive.Close(), compressor.Close()))
	out := Operator + "/" + name + bundle.Suffix
	must[struct{}](t)(struct{}{}, f.Write(out, packed.String(), 0o644))
	return out
}

// noDeltas is the flag of a promote that spares the operator's command the making of deltas. Its other effect is on
// boxes with a window only.
const noDeltas = "-now"
