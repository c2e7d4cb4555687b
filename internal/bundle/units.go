package bundle

import (
	"archive/tar"
	"fmt"
	"io"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/unit"
)

// UnitFiles reads the unit files of a bundle, by their names, and checks them against what was signed. They are near
// the end of a bundle, so this reads most of it.
func UnitFiles(r io.Reader, want contract.Artifact) (map[string][]byte, error) {
	z, err := decoder(r)
	if err != nil {
		return nil, err
	}
	defer z.Close()
	t := tar.NewReader(io.LimitReader(z, want.TarSize))
	_, m, err := begin(t, want.ManifestSHA256)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for count := len(m.UnitFiles()); len(files) < count; {
		header, err := t.Next()
		if err != nil {
			return nil, fmt.Errorf("%w: looking for its unit files: %w", ErrBad, err)
		}
		name, isUnit := strings.CutPrefix(header.Name, contract.UnitsFolder)
		if !isUnit || header.Typeflag != tar.TypeReg {
			continue
		}
		data, err := io.ReadAll(io.LimitReader(t, unit.MaxFile+1))
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBad, err)
		}
		if listed, _ := m.File(header.Name); contract.Sum(data) != listed.SHA256 {
			return nil, fmt.Errorf("%w: %q does not have the signed bytes", ErrBad, header.Name)
		}
		files[name] = data
	}
	return files, nil
}
