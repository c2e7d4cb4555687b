package upkeep

import (
	"context"
	"strings"
	"sync"

	"sluice/internal/systemd"
)

// listOnce is a manager that is asked for each list of units only once. The probes of one round share one, since
// several may be of the same service.
type listOnce struct {
	systemd.Manager
	lists sync.Map // of the pattern and the states, to a func() ([]string, error)
}

func (l *listOnce) Units(ctx context.Context, pattern string, states ...string) ([]string, error) {
	list, _ := l.lists.LoadOrStore(pattern+" "+strings.Join(states, " "), sync.OnceValues(func() ([]string, error) {
		return l.Manager.Units(ctx, pattern, states...)
	}))
	return list.(func() ([]string, error))()
}
