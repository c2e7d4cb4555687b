package fetch

import (
	"slices"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// downloads returns what the last promotes of a component have downloaded, newest first.
func downloads(state record.State) []contract.Download {
	if d := record.Optional[contract.Downloads](state, layout.Downloads); d != nil {
		return d.Promotes
	}
	return nil
}

// noteDownload writes down what the errand has downloaded. Only people read it, so no roll fails for it.
func (c *component) noteDownload() {
	if c.downloaded == 0 {
		return
	}
	now := contract.Download{Tuple: c.errand.Tuple, Bytes: c.downloaded}
	before := slices.DeleteFunc(downloads(c.state), func(d contract.Download) bool { return d.Equal(now.Tuple) })
	all := contract.Downloads{Promotes: slices.Insert(before[:min(len(before), contract.MaxBefore+1)], 0, now)}
	if err := c.Disk.WriteFile(c.state.Path(layout.Downloads), contract.EncodeRecord(all), 0o640); err != nil {
		c.Log.Warn(err.Error()+", ignoring", "component", c.state.Name)
	}
}

// addDownloads adds to root's result what only fetch knows.
func addDownloads(state record.State, r *contract.Result) {
	for _, d := range downloads(state) {
		if d.Equal(r.Tuple) {
			r.Downloaded = d.Bytes
		}
		for i, e := range r.Before {
			if d.Equal(e.Tuple) {
				r.Before[i].Downloaded = d.Bytes
			}
		}
	}
}
