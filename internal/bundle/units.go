package bundle

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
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

// File reads one file of a bundle that came with the command. If it has none, the error is fs.ErrNotExist.
func File(r io.Reader, name string) ([]byte, error) {
	z, err := decoder(r)
	if err != nil {
		return nil, err
	}
	defer z.Close()
	t := tar.NewReader(z)
	_, m, err := begin(t, "")
	if err != nil {
		return nil, err
	}
	listed, there := m.File(name)
	if !there {
		return nil, fs.ErrNotExist
	}
	for header := new(tar.Header); header.Name != listed.Path; {
		if header, err = t.Next(); err != nil {
			return nil, fmt.Errorf("%w: looking for %q: %w", ErrBad, name, err)
		}
	}
	data, err := io.ReadAll(io.LimitReader(t, min(listed.Size, contract.MaxInstalled)))
	if err != nil || contract.Sum(data) != listed.SHA256 {
		return nil, fmt.Errorf("%w: %q does not have the bytes of its manifest", ErrBad, name)
	}
	return data, nil
}
