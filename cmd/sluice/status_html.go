package main

import (
	"context"
	"fmt"
	"html"
	"path"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/ui/screen"
)

// frame is the page around what `sluice status -html` shows.
const frame = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%[1]s · Sluice</title>
<link rel="icon" href="icon.svg" type="image/svg+xml">
<link rel="stylesheet" href="style.css">
<script src="live.js" defer></script>
</head>
<body>
<header><h1>%[1]s</h1></header>
<main data-live>
%[2]s<p class="faint">As of %[3]s</p>
</main>
</body>
</html>
`

// publish writes the page into a folder or a store, for a web server: once, or until it is stopped.
func (f *statusFlags) publish(ctx context.Context, r *repo.Repo, request verb.Status) error {
	url := f.html
	if !strings.Contains(url, "://") {
		dir, err := filepath.Abs(url)
		if err != nil {
			return outcome.Config("-html: %w", err)
		}
		url = "file://" + dir
	}
	to, err := store.Open(url)
	if err != nil {
		return err
	}
	folder := ""
	if oneOfSeveral(ctx) {
		folder = f.deployment
	}
	write := func(name string, text []byte) error {
		_, err := store.PutBytes(ctx, to, path.Join(folder, name), text, store.Condition{})
		return err
	}
	for _, name := range []string{"style.css", "live.js", "icon.svg"} {
		text, err := screen.Assets.ReadFile("assets/" + name)
		if err != nil {
			return err
		}
		if err := write(name, text); err != nil {
			return err
		}
	}
	page := func() error {
		view, err := f.look(ctx, r, request)
		if err != nil {
			return err
		}
		p := &screen.Page{Window: screen.Window{Browser: true}}
		view.show(p)
		body := p.Document.HTML()
		return write("index.html", fmt.Appendf(nil, frame, html.EscapeString(filepath.Base(r.Home.Dir)), body,
			view.now.UTC().Format(time.RFC1123)))
	}
	if !f.watch {
		return page()
	}
	return again(ctx, watchEvery, func() error {
		if err := page(); err != nil && ctx.Err() == nil { // a store that is away may answer the next time
			program.Eprintf("%s\n", err.Error())
		}
		return nil
	})
}
