package main

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/box/fetch"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

// followed are the components of a follower.
var followed = []string{"one", "two", "three"}

// A follower is a box of which only fetch runs.
type follower struct {
	*exec.Cmd
	root  layout.Root
	asked chan string // the versions that it has brought, and now asks root's programs for
}

// follow starts a box below a folder. The token proves it to a door, which has the certificate.
func follow(ctx context.Context, b bench, dir, url, token string, cert []byte) (*follower, error) {
	root := layout.Root(dir)
	identity := root.Path(layout.Identity, "")
	for _, name := range followed {
		for _, row := range layout.Folders() {
			if err := os.MkdirAll(root.Path(row.Place, name), 0o755); err != nil {
				return nil, err
			}
		}
		if err := errors.Join(os.WriteFile(root.Path(layout.ComponentConf, name), []byte("SLUICE_CHANNEL=stable\n"), 0o644),
			os.WriteFile(root.TrustFile(name, 1), signed.First(contract.Time{}, operator), 0o644)); err != nil {
			return nil, err
		}
	}
	seed := signed.Key(label(0)).Seed()
	if err := errors.Join(os.MkdirAll(identity, 0o755), os.WriteFile(filepath.Join(identity, fetch.KeyFile), seed, 0o600),
		os.WriteFile(filepath.Join(identity, store.TokenFile), []byte(token), 0o600),
		os.WriteFile(filepath.Join(identity, store.CAFile), cert, 0o600)); err != nil {
		return nil, err
	}
	f := &follower{exec.CommandContext(ctx, filepath.Join(b.bin, "fetch"), "watch", "-root", dir, "-store", url, "-label",
		string(label(0))), root, make(chan string, 1)}
	log, err := f.StderrPipe()
	if err != nil {
		return nil, err
	}
	go func() {
		for lines := bufio.NewScanner(log); lines.Scan(); {
			if _, version, asks := strings.Cut(lines.Text(), "asking for a promote component=one version="); asks {
				version, _, _ = strings.Cut(version, " ")
				f.asked <- version
			}
		}
		_, _ = io.Copy(io.Discard, log)
	}()
	return f, f.Start()
}

// brings returns when the box has brought what is promoted. Then it runs that.
func (f *follower) brings(ctx context.Context, p contract.Pointer) (time.Duration, error) {
	began, version := time.Now(), string(p.Payload.Current.Version)
	late := time.After(patience)
	for {
		select {
		case asked := <-f.asked:
			if asked == version {
				return time.Since(began), f.answer(p)
			}
		case <-late:
			return 0, fmt.Errorf("the box does not hear of %s", version)
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (f *follower) stop() {
	_ = f.Process.Kill()
	_ = f.Wait()
}

// answer tells fetch what root's programs would: that the box runs what is promoted.
func (f *follower) answer(p contract.Pointer) error {
	s := record.State{Root: f.root, Disk: &durable.Disk{}, Name: p.Component}
	now := contract.At(time.Now())
	seen := contract.Water{PromotedAt: p.PromotedAt, Vouched: contract.Vouched{Trust: p.Trust, KeyIDs: []string{}}}
	return errors.Join(s.Save(layout.Seen, contract.Seen{Schema: contract.One,
		Channels: map[contract.Channel]contract.Water{p.Channel: seen}}),
		s.Save(layout.Applied, contract.Applied{Schema: contract.One, At: now, Build: contract.Build{Tuple: p.Tuple(),
			ManifestSHA256: p.Payload.Current.Artifacts[contract.Here()].ManifestSHA256}}),
		s.Save(layout.Result, contract.Result{Schema: contract.One, Tuple: p.Tuple(), Outcome: outcome.Applied, At: now,
			Config: contract.Sum(nil)}))
}

// operator signs what the followers are told.
var operator = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// promote promotes a version of component one, whose bundle is small.
func promote(ctx context.Context, s store.Store, version string, rollout *contract.Rollout) (contract.Pointer, error) {
	bundle, now := []byte(version), contract.At(time.Now())
	key := contract.BootstrapKey("one", contract.Version(version), "x")
	p := signed.Pointer("one", "stable", now, contract.Release{Version: contract.Version(version), Source: "file",
		ReleasedAt: now, Artifacts: map[contract.Platform]contract.Artifact{contract.Here(): {Key: key,
			Size: int64(len(bundle)), SHA256: contract.Sum(bundle), TarSize: 1, ManifestSHA256: contract.Sum(nil)}}})
	p.Payload.Rollout = rollout
	for _, o := range []struct {
		key  string
		data []byte
	}{{key, bundle}, {contract.PointerKey("one", "stable", 1), trust.Sign(contract.PointerLadder, p.Encode(),
		operator).Encode()}, {contract.SerialKey, []byte(version)}} {
		if _, err := store.PutBytes(ctx, s, o.key, o.data, store.Condition{}); err != nil {
			return p, fmt.Errorf("promoting %s: %w", version, err)
		}
	}
	return p, nil
}
