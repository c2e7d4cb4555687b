package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"slices"
	"time"

	"sluice/internal/config"
	"sluice/internal/store"
	"sluice/test/bucket"
)

const noticedMethod = `
Only fetch runs, on this machine, and the bundle has a few bytes. S3 is a stand-in on loopback. A box asks a folder or
S3 every 2 s, and the promote comes at a random moment: the difference between these two rows is chance. A box whose
store has been quiet for hours asks [less often](boxes.md#keys-of-boxconf).`

// noticed measures the time from a promote until a box has its release, and asks root's programs to install it. The
// bundle is small, and the bucket near.
func noticed(ctx context.Context, b bench, t *table) error {
	t.title = "From a promote until a box has the release: ms"
	t.head = []string{"", "median", "worst run"}
	return b.ways(ctx, func(all []way) error {
		for k, w := range all {
			var took []time.Duration
			for i := range b.rounds {
				if err := rest(ctx, config.DefaultPoll+rand.N(config.DefaultPoll)); err != nil { // it comes at any time
					return err
				}
				p, err := promote(ctx, w.store, fmt.Sprintf("%d.%d", k, i), nil)
				if err != nil {
					return err
				}
				late, err := w.box.brings(ctx, p)
				if err != nil {
					return fmt.Errorf("%s: %w", w.name, err)
				}
				took = append(took, late)
			}
			t.add(w.name, median(took).Milliseconds(), slices.Max(took).Milliseconds())
		}
		return nil
	})
}

// A way is how a box hears of a promote.
type way struct {
	name  string
	store store.Store // of the operator
	door  store.Store // as a second box reaches the store, if that is behind a door
	box   *follower
}

// ways gives do a box for each way. They run at the same time.
func (b bench) ways(ctx context.Context, do func([]way) error) (err error) {
	g, err := newGate(ctx, 2)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.remove()) }()
	door, _, err := g.door(ctx, b)
	if err != nil {
		return err
	}
	defer door.stop()
	server := httptest.NewServer(&bucket.Bucket{})
	defer server.Close()
	if err := errors.Join(os.Setenv("AWS_ACCESS_KEY_ID", "any"), os.Setenv("AWS_SECRET_ACCESS_KEY", "any")); err != nil {
		return err
	}
	s3, err := store.Open("s3://fleet?region=us-east-1&endpoint=" + server.URL)
	if err != nil {
		return err
	}
	folder, err := store.Open("file://" + g.at("folder"))
	if err := errors.Join(err, os.Mkdir(g.at("folder"), 0o755)); err != nil {
		return err
	}
	cert, err := os.ReadFile(g.at("crt"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(g.at(store.TokenFile), []byte(g.tokens[1]), 0o600); err != nil {
		return err
	}
	if err := os.WriteFile(g.at(store.CAFile), cert, 0o600); err != nil {
		return err
	}
	second, err := store.OpenAs("https://"+door.address, g.at)
	if err != nil {
		return err
	}
	all := []way{{name: "a folder", store: folder}, {name: "S3", store: s3},
		{name: "a door", store: g.store, door: second}}
	for i, url := range []string{folder.String(), s3.String(), "https://" + door.address} {
		p, err := promote(ctx, all[i].store, "first", nil)
		if err != nil {
			return err
		}
		f, err := follow(ctx, b, g.at(fmt.Sprint("box-", i)), url, g.tokens[0], cert)
		if err != nil {
			return err
		}
		defer f.stop()
		if _, err := f.brings(ctx, p); err != nil {
			return fmt.Errorf("%s: %w", all[i].name, err)
		}
		all[i].box = f
	}
	return do(all)
}
