package node

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/graph"
	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// placed are the links to files of a set, and copies of them, that the fragments of a build have systemd-tmpfiles put
// elsewhere. It makes them, but never removes one, and leaves a link that leads elsewhere as it is. So those of the
// other build go before it runs. What somebody has changed is his, and stays.
func (m *move) placed(b, other Build) []graph.Node {
	theirs := other.places()
	var nodes []graph.Node
	for at, p := range b.places() {
		nodes = append(nodes, graph.Node{Ref: graph.Ref("placed:" + at), Step: stepPlaced, Batch: m.places,
			Check: func(context.Context) graph.Check {
				if was, had := theirs[at]; had && m.stands(other, was) && !m.stands(b, p) {
					return graph.Check{Answer: graph.Failed, Text: "it is that of the other build"}
				}
				return graph.Check{Answer: graph.Skipped} // systemd-tmpfiles makes it, if nothing is there
			}})
	}
	slices.SortFunc(nodes, func(a, b graph.Node) int { return strings.Compare(string(a.Ref), string(b.Ref)) })
	return nodes
}

// places is what the fragments of a build place, by its path.
func (b Build) places() map[string]unit.Placed {
	out := map[string]unit.Placed{}
	for _, f := range b.Manifest.Files {
		if !strings.HasPrefix(f.Path, contract.TmpfilesFolder) {
			continue
		}
		data, err := durable.ReadFile(filepath.Join(b.Set, filepath.FromSlash(f.Path)), unit.MaxFile)
		if err != nil {
			continue
		}
		for _, p := range unit.Places(b.Manifest.Component, data) {
			out[p.At] = p
		}
	}
	return out
}

// stands reports whether something is as a line of a build has made it.
func (k Maker) stands(b Build, p unit.Placed) bool {
	at := k.State.Root.Join(p.At)
	if !p.Copy {
		to, err := os.Readlink(at)
		return err == nil && path.Clean(to) == p.From
	}
	rel, inSet := strings.CutPrefix(p.From, layout.Root("/").Path(layout.Current, string(k.State.Name))+"/")
	f, listed := b.Manifest.File(rel)
	if !inSet || !listed {
		return false
	}
	data, err := durable.ReadFile(at, f.Size)
	return err == nil && contract.Sum(data) == f.SHA256
}

// displace removes what a build has placed and nobody has changed. Only the service manager can, outside of this
// program's sandbox.
func (k Maker) displace(ctx context.Context, refs []graph.Ref, b Build) error {
	var lines strings.Builder
	places := b.places()
	for _, at := range names(refs) {
		if p, has := places[at]; !has || !k.stands(b, p) {
			continue
		}
		// A service that owns a folder above it could lead root elsewhere.
		folder, err := intake.OnlyRoots(k.State.Root, path.Dir(at))
		if err != nil {
			k.Left[at] = at + " stays, because users other than root can change a parent folder"
			continue
		}
		fmt.Fprintf(&lines, "r \"%s\"\n", path.Join(folder, path.Base(at)))
	}
	if lines.Len() == 0 {
		return nil
	}
	out, err := k.Manager.Run(ctx, systemd.Command{Argv: []string{"systemd-tmpfiles", "--remove", "-"},
		Input: lines.String(), Profile: systemd.Tool, Timeout: toolTimeout, Output: toolOutput})
	if err == nil {
		err = out.Err()
	}
	return err
}
