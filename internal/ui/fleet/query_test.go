package fleet

import (
	"fmt"
	"net/url"
	"testing"

	"sluice/internal/status"
)

// Any query that is taken finds a page that exists, and its link leads to the same boxes.
func FuzzParseQuery(f *testing.F) {
	f.Add("q=box-1+down&sort=seen&page=2")
	f.Add("health=trouble&new=true&kind=stable&page=9223372036854775807")
	r := &Reading{}
	var rows []status.Row
	for i := range 2*PageSize + 1 {
		rows = append(rows, status.Row{Label: fmt.Sprintf("box-%03d", i), Component: "hello", State: status.Down,
			New: i%2 == 0})
	}
	r.addBoxes(rows)
	f.Fuzz(func(t *testing.T, text string) {
		parameters, _ := url.ParseQuery(text)
		query, err := ParseQuery(parameters)
		if err != nil {
			return
		}
		list := r.Find(query)
		again, err := ParseQuery(query.Values())
		if err != nil || r.Find(again).Found != list.Found || list.Page < 1 || list.Page > list.Pages ||
			(len(list.Boxes) == 0) != (list.Found == 0) || len(list.Boxes) > PageSize {
			t.Errorf("%+v, %v", list, err)
		}
	})
}
