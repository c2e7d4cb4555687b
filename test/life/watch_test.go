package life

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"sluice/test/box"
)

// A watch is a `sluice status -watch` that runs until the test ends.
type watch struct {
	mutex  sync.Mutex
	newest look

	doubted int // the number of the last look that may have begun under an earlier key
}

// A look is one of a watch at the fleet.
type look struct {
	number int
	rows   []row
	err    error // why there will be no other
}

func (w *world) startWatch() *watch {
	var stderr bytes.Buffer
	c := w.command(filepath.Join(w.bin, "sluice"), "status", "-watch", "-json")
	c.Stderr = &stderr
	output, err := c.StdoutPipe()
	w.check(err)
	w.check(c.Start())
	running := &watch{}
	var reading sync.WaitGroup
	w.Cleanup(reading.Wait)
	reading.Go(func() {
		for decoder, number := json.NewDecoder(output), 1; ; number++ {
			var status struct {
				Boxes []row `json:"boxes"`
			}
			if err := decoder.Decode(&status); err != nil {
				output.Close() // or one that prints no JSON would never end
				err = errors.Join(err, c.Wait())
				running.note(look{err: fmt.Errorf("status -watch has ended: %w: %s", err, &stderr)})
				return
			}
			running.note(look{number: number, rows: status.Boxes})
		}
	})
	return running
}

func (w *watch) note(newest look) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.newest = newest
}

func (w *watch) last() look {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return w.newest
}

// doubt discounts the looks so far, and the one that is under way.
func (w *watch) doubt() { w.doubted = w.last().number + 1 }

// checkWatch waits until the watch shows the fleet as it is. One that has missed a change of keys never will, so once
// at the end is enough, and no step has to wait for its next look.
func (p *player) checkWatch(want expectation) {
	p.check(box.Until(p.Context(), "status -watch to follow", box.RollTime, func() (bool, error) {
		last := p.watch.last()
		p.check(last.err)
		wrong := wrongVerdicts(last.rows, want.verdicts)
		return last.number > p.watch.doubted && len(wrong) == 0, errors.New(strings.Join(wrong, "\n"))
	}))
}
