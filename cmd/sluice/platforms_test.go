package main

import (
	"slices"
	"testing"

	"sluice/internal/status"
)

func TestStatusShowsPlatformsWhereBoxesDiffer(t *testing.T) {
	on := func(platforms ...string) (rows []status.Row) {
		for n, platform := range platforms {
			rows = append(rows, shop(n, "hello", "1.5.0"))
			rows[n].Platform = platform
		}
		return rows
	}
	const amd64, arm = "linux-amd64", "linux-arm"
	for name, row := range map[string]struct {
		all   []status.Row
		shown int // of the first rows, as one group
		want  []string
	}{
		"alike":                  {on(amd64, amd64), 2, []string{"", ""}},
		"one is unknown":         {on(amd64, ""), 2, []string{"", ""}},
		"different":              {on(amd64, arm), 2, []string{amd64, arm}},
		"the other is not shown": {on(arm, amd64), 1, []string{arm}},
		"many in one row":        {on(arm, arm, amd64, arm), 4, []string{"several"}},
		"many that are alike":    {on(arm, arm, arm, arm, amd64), 4, []string{arm}},
	} {
		t.Run(name, func(t *testing.T) {
			table := boxTable([][]status.Row{row.all[:row.shown]}, row.all, moment)
			var got []string
			for _, r := range table.Rows {
				got = append(got, r.Cells[len(table.Columns)-1])
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
	if found, err := status.Find(on(amd64, arm, "linux-arm64"), []string{arm}); err != nil || len(found) != 1 {
		t.Errorf("sluice status %s finds %v, %v", arm, found, err)
	}
}
