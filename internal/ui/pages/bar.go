package pages

import (
	"slices"

	"sluice/internal/ui/fleet"
)

// A segment is a part of a bar, which is drawn as SVG: the policy for a page's content allows no style attribute.
type segment struct {
	Health   fleet.Health
	Name     string
	Boxes    int
	X, Width float64 // in percent
}

// narrowest is the least weight of a segment, as a part of all boxes: one failure among 10,000 must be seen.
const narrowest = 0.015

func countsBar(counts fleet.Counts) []segment {
	return bar(segment{Health: fleet.Well, Name: "well", Boxes: counts.Well},
		segment{Health: fleet.Updating, Name: "updating", Boxes: counts.Updating},
		segment{Health: fleet.Waiting, Name: "waiting", Boxes: counts.Waiting},
		segment{Health: fleet.Held, Name: "on hold", Boxes: counts.Held},
		segment{Health: fleet.Trouble, Name: "in trouble", Boxes: counts.Trouble})
}

func progressBar(progress fleet.Progress) []segment {
	return bar(segment{Health: fleet.Well, Name: "healthy", Boxes: progress.Healthy},
		segment{Health: fleet.Trouble, Name: "failed", Boxes: progress.Failed},
		segment{Health: fleet.Held, Name: "on hold", Boxes: progress.Held},
		segment{Health: fleet.Waiting, Name: "waiting", Boxes: progress.Waiting})
}

// bar lays out the segments that have boxes.
func bar(segments ...segment) []segment {
	segments = slices.DeleteFunc(segments, func(s segment) bool { return s.Boxes == 0 })
	var boxes, weight, x float64
	for _, s := range segments {
		boxes += float64(s.Boxes)
	}
	for i, s := range segments {
		segments[i].Width = max(float64(s.Boxes), narrowest*boxes)
		weight += segments[i].Width
	}
	for i := range segments {
		segments[i].X = x
		segments[i].Width *= 100 / weight
		x += segments[i].Width
	}
	return segments
}
