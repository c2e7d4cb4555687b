package apply

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"sluice/internal/box/probe"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// Limits of a probe.
const (
	answerTime = time.Second
	downEvery  = 20 * time.Millisecond
	downLimit  = time.Minute // how long an answer is watched for
)

// ask asks a tcp or http probe in a roll; others have their own ways (exec, hears).
func ask(ctx context.Context, p contract.Probe) error { return probe.Ask(ctx, p, answerTime) }

// exec has the manager run an exec probe, as a throwaway user.
func (a *Applier) exec(ctx context.Context, p contract.Probe) error {
	argv := append([]string{filepath.Join(a.State.Path(layout.Current), filepath.FromSlash(p.Exec[0]))}, p.Exec[1:]...)
	out, err := a.Manager.Run(ctx, systemd.Command{Argv: argv, Profile: systemd.Loopbound, Timeout: probe.ExecTime,
		Output: probe.ExecOutput})
	if err != nil || out.Err() == nil {
		return err
	}
	if out.Text, err = a.redact(out.Text); err != nil {
		out.Text = "its output is left out: " + err.Error()
	}
	return out.Err()
}

// askOnce asks a probe of the good build, after its soak.
func (a *Applier) askOnce(ctx context.Context, p contract.Probe) error {
	if len(p.Exec) > 0 {
		return a.exec(ctx, p)
	}
	return probe.AskRunning(ctx, p, probe.AnswerTime)
}

// confirm asks a probe of the good build until it passes, or has failed so often that its service may be restarted.
// Root does not take the prober's word for that.
func (a *Applier) confirm(ctx context.Context, p contract.Probe) error {
	for failures := 1; ; failures++ {
		err := a.askOnce(ctx, p)
		if err == nil {
			return nil
		}
		if failures == probe.Strikes {
			return probe.Fault(err)
		}
		if err := pause(ctx, probeEvery, nil); err != nil {
			return err
		}
	}
}

// seldom returns when to ask again what did not come true for some time: often at first, and then ever more seldom. A
// socket whose service starts anew for each connection closes for good after 200 of them in two seconds, also if they
// only came together because the manager was busy (systemd.socket(5), TriggerLimitBurst=).
func seldom(often, waited time.Duration) time.Duration {
	return min(max(often, waited/20), probeEvery)
}

// A downtime measures, by the tcp and http probes, how long a service did not
// answer around its restart: to a tenth of how long the roll took until then.
type downtime struct {
	probes []contract.Probe
	cancel context.CancelFunc
	done   chan struct{}

	mu   sync.Mutex
	down time.Duration
}

// watchDowntime begins to watch. A service that does not answer now has no last good
// answer, so there is nothing to measure.
func watchDowntime(probes []contract.Probe) *downtime {
	ctx, cancel := context.WithTimeout(context.Background(), downLimit)
	d := &downtime{cancel: cancel, done: make(chan struct{}), down: -1}
	for _, p := range probes {
		if p.TCP != "" || p.HTTP != "" {
			d.probes = append(d.probes, p)
		}
	}
	if len(d.probes) == 0 || !d.answers(ctx) {
		close(d.done)
		return d
	}
	d.down = 0
	go d.watch(ctx, time.Now())
	return d
}

func (d *downtime) answers(ctx context.Context) bool {
	for _, p := range d.probes {
		if ask(ctx, p) != nil {
			return false
		}
	}
	return true
}

func (d *downtime) watch(ctx context.Context, good time.Time) {
	defer close(d.done)
	begun, missed := good, false
	for {
		switch ok := d.answers(ctx); {
		case ok && missed:
			d.set(time.Since(good))
			return
		case ok:
			good = time.Now()
		case ctx.Err() != nil:
		default:
			missed = true
		}
		select {
		case <-ctx.Done():
			if missed { // who stops the watch has had an answer
				d.set(time.Since(good))
			}
			return
		case <-time.After(seldom(downEvery, time.Since(begun))):
		}
	}
}

func (d *downtime) set(v time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.down = v
}

// took is the measured time; negative if it could not be measured.
func (d *downtime) took() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.down
}

func (d *downtime) stop() {
	d.cancel()
	<-d.done
}
