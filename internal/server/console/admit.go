package console

import (
	"context"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/ui/consolejob"
)

// admitEvery is how often the console looks for boxes that have come by invitation.
const admitEvery = 10 * time.Second

// Admit accepts invited boxes and gives them their secrets, until ctx ends. Nobody has to be there for that.
func (c *Console) Admit(ctx context.Context) {
	said := map[string]string{} // by deployment: what lasts is logged once
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(admitEvery):
		}
		fleets, _ := c.Fleets() // each request that needs them says why they can't be read
		for _, fleet := range fleets {
			news := c.admitTo(ctx, fleet)
			if news != "" && news != said[fleet] && ctx.Err() == nil {
				c.Log.Info("invitations: "+news, "deployment", fleet)
			}
			said[fleet] = news
		}
	}
}

// admitTo runs the verb in the console's own name, and returns what it has to say.
func (c *Console) admitTo(ctx context.Context, fleet string) string {
	itself := visitor{fleet: fleet, Token: contract.Token{Label: "console", Role: contract.RoleOwner,
		At: contract.At(time.Now()), Until: contract.At(time.Now().AddDate(1, 0, 0))}}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	shown, err := c.runUnattended(ctx, itself, []string{"invite", "-json"}, consolejob.Run)
	if err != nil {
		return err.Error()
	}
	return strings.Join(strings.Fields(shown.said), " ")
}
