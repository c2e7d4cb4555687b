package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"sluice/internal/layout"
	"sluice/internal/phrase"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
)

// tones are the colours of rows.
var tones = map[status.Health]screen.Tone{status.NeedsPerson: screen.Bad, status.Updating: screen.Busy,
	status.Pending: screen.Busy,
	status.Healthy: screen.Good}

// download is the column for what a box has downloaded for a promote.
var download = screen.Column{Title: "DOWNLOAD"}

// downloaded is a cell of that column.
func downloaded(bytes int64) string {
	if bytes <= 0 {
		return ""
	}
	return humanize.IBytes(uint64(bytes))
}

// boxTable shows what boxes run. Each group of rows is one row, if there are too many to name them. The platform
// is shown if the boxes of all differ in it: those in the table may be only the ones that have trouble.
func boxTable(groups [][]status.Row, all []status.Row, now time.Time) screen.Table {
	t := screen.Table{Most: noteLines, Columns: []screen.Column{{Title: "BOX", Gives: true},
		{Title: "COMPONENT", Gives: true}, {Title: "CHANNEL", Gives: true}, {Title: "VERSION", Gives: true},
		{Title: "STATE", Toned: true}, {Title: "SEEN"}, download, {Title: "PLATFORM"}}}
	mixed := countPlatforms(all) > 1
	channels := map[string]bool{}
	for _, rows := range groups {
		together := len(rows) > maxNamed
		for _, r := range rows {
			channels[r.Channel] = true
			row := screen.Row{Tone: tones[r.Verdict().Health], Cells: []string{boxName(r), r.Component, r.Channel,
				versions(r.Running, r.Target), string(r.State), r.Seen(now), downloaded(r.Downloaded), ""}}
			if note := r.Note(); note != "" {
				row.Notes = []string{note}
			}
			if mixed && together && countPlatforms(rows) > 1 {
				row.Cells[7] = "several"
			} else if mixed {
				row.Cells[7] = r.Platform
			}
			if together {
				row.Cells[6] = ""
				row.Cells[0], row.Cells[5], row.Notes = fmt.Sprint(len(rows), " boxes"), "", append(row.Notes, names(rows))
			}
			if t.Rows = append(t.Rows, row); together {
				break
			}
		}
	}
	if delete(channels, ""); len(channels) < 2 { // then it says nothing
		for _, row := range t.Rows {
			row.Cells[2] = ""
		}
	}
	return t
}

// countPlatforms returns how many platforms some boxes report.
func countPlatforms(rows []status.Row) int {
	found := map[string]bool{}
	for i := range rows {
		found[rows[i].Platform] = true
	}
	delete(found, "") // of a box without a heartbeat that can be read
	return len(found)
}

// rollTable shows how far releases have come that roll.
func rollTable(streams []status.Stream) screen.Table {
	t := screen.Table{Columns: []screen.Column{{Title: "RELEASE", Gives: true}, {Title: "BOXES", Toned: true, Gives: true},
		{Title: "LEFT"}}}
	for _, s := range streams {
		if !s.Moves() {
			continue
		}
		row := screen.Row{Tone: screen.Busy, Done: s.Tally.Done, Of: len(s.Tally.Rows),
			Cells: []string{status.PromoteName(s.Target, string(s.Release)), s.Tally.String(), ""}}
		if s.Left > 0 {
			row.Cells[2] = "about " + phrase.Short(s.Left)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// streamTable shows what is promoted, and how many boxes run it. drawn says that there are charts, whose text has the
// numbers.
func streamTable(streams []status.Stream, now time.Time, past int, drawn bool) screen.Table {
	title := strings.Replace(fmt.Sprintf("LAST %d DAYS", past), " 1 DAYS", " DAY", 1)
	t := screen.Table{Past: title, Columns: []screen.Column{
		{Title: "COMPONENT", Gives: true}, {Title: "CHANNEL", Gives: true}, {Title: "RELEASE", Gives: true},
		{Title: "SINCE"}, {Title: "BOXES", Gives: true}}}
	for _, s := range streams {
		if s.Component == layout.Box {
			continue
		}
		row := screen.Row{Cells: []string{string(s.Component), string(s.Channel), string(s.Release),
			phrase.When(s.Since, now), ""}}
		var run []string
		chart := &screen.Chart{}
		for _, v := range s.Versions {
			layer := screen.Layer{Past: v.Past}
			if v.Boxes > 0 {
				layer.Text = humanize.Comma(int64(v.Boxes)) + " without"
				if v.Name != "" {
					layer.Text = fmt.Sprintf("%s on %s", humanize.Comma(int64(v.Boxes)), v.Name)
				}
				run = append(run, layer.Text)
			}
			chart.Layers = append(chart.Layers, layer)
		}
		const nobody = "no box follows it"
		switch {
		case len(run) == 0 && drawn: // a column for it would be empty elsewhere
			row.Notes = []string{nobody}
		case len(run) == 0:
			row.Cells[4] = nobody
		case drawn:
			row.Chart = chart
		default:
			row.Cells[4] = phrase.Some(run, maxNamed)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// apart makes a group of each row.
func apart(rows []status.Row) (groups [][]status.Row) {
	for i := range rows {
		groups = append(groups, rows[i:i+1])
	}
	return groups
}

// noteLines is how many lines a reason takes, where there may be many. `sluice why` shows all of it.
const noteLines = 3

// maxNamed is how many boxes are named, where there are many.
const maxNamed = 3

// maxReaders is how many boxes are named that can read a secret: one of them may be a stranger.
const maxReaders = 50

// names names boxes: "shop-1, shop-2, shop-3 and 9 more".
func names(rows []status.Row) string { return phrase.Some(labels(rows), maxNamed) }

// boxes is some, and says first how many there are, if there are several.
func boxes[T ~string](names []T, most int) string {
	if len(names) == 1 {
		return string(names[0])
	}
	return fmt.Sprintf("%d boxes: %s", len(names), phrase.Some(names, most))
}

func labels(rows []status.Row) (out []string) {
	for _, r := range rows {
		out = append(out, r.Label)
	}
	return out
}

func boxName(r status.Row) string {
	name := strings.TrimPrefix(r.Fleet+"/"+r.Label, "/")
	if r.New {
		name += " (new)"
	}
	return name
}

// versions says what runs, and what is to come.
func versions(running, target string) string {
	if target == "" || running == target {
		return running
	}
	return strings.TrimPrefix(running+" → "+target, " ")
}
