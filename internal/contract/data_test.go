package contract

import (
	"strings"
	"testing"

	"sluice/test/golden"
)

func dataful(d Data) Manifest {
	m := sampleManifest()
	m.Data = d
	return m
}

func TestData(t *testing.T) {
	for text, refused := range map[string]bool{
		`true`:                      false,
		`["/srv/edge", "/var/x/y"]`: false,
		`false`:                     true,
		`[]`:                        true,
		`"/srv/edge"`:               true,
		`["srv/edge"]`:              true,
		`["/srv"]`:                  true,
		`["/srv/edge/"]`:            true,
		`["/srv/a/../edge"]`:        true,
		`["/srv/a\nb"]`:             true,
		`["/home/edge"]`:            true,
		`["/opt/sluice/edge"]`:      true,
		`["/srv/a", "/srv/a"]`:      true,
		`["/srv/a", "/srv/a/b"]`:    true,
		`["/srv/a", "/srv/ab"]`:     false,
		`[1]`:                       true,
		`["/srv/a` + strings.Repeat(`", "/srv/a/`, maxFolders) + `"]`: true,
	} {
		t.Run(text, func(t *testing.T) {
			doc := strings.Replace(string(dataful(Data{Kept: true}).Encode()), `"data": true`, `"data": `+text, 1)
			m, err := Spoken.DecodeManifest([]byte(doc))
			golden.Refusal(t, err, refused)
			if again, err := Spoken.DecodeManifest(m.Encode()); !refused && (err != nil || !again.Data.Kept) {
				t.Errorf("written and read again: %v", err)
			}
		})
	}
}

// Who writes a manifest need not know of its versions.
func TestRecipeWithData(t *testing.T) {
	m, err := Spoken.DecodeRecipe([]byte(`{"component": "edge", "version": "1", "data": true}`), Here())
	if err != nil || !m.Data.Kept || !strings.Contains(string(m.Encode()), `"schema": "1.1"`) {
		t.Errorf("%+v, %v", m, err)
	}
}
