package fetch

import (
	"context"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Bring hands verify what a component's channel promotes now. Somebody waits for it,
// so it keeps to no spread.
func (f *Fetcher) Bring(ctx context.Context, name contract.Component) error {
	conf, err := config.LoadComponent(f.Root, name)
	if err != nil {
		return err
	}
	c := f.newComponent(name)
	if err := c.listenTo(ctx, conf.Channel); err != nil {
		return err
	}
	if c.news.pointer == nil {
		return outcome.Config("%s has no pointer of %s on channel %s: promote component %s first", f.Store, name,
			conf.Channel, name)
	}
	release := c.news.pointer.Payload.Current
	artifact, ok := release.For(contract.Here())
	if !ok {
		return outcome.Refuse(reason.NoArtifact, "%s %s has nothing for platform %s", name, release.Version,
			contract.Here())
	}
	c.errand = decide.Errand{Tuple: c.news.pointer.Tuple()}
	if !c.present(release.Version, artifact, false) {
		if _, err := c.download(ctx, release.Version, artifact, partSuffix); err != nil {
			return err
		}
	}
	return c.ask(time.Now())
}
