package contract

import (
	"strings"
	"testing"

	"sluice/test/golden"
)

// Whoever has written a document by hand hears where the mistake is, in words of JSON.
func TestMistakes(t *testing.T) {
	good := `{
  "component": "edge",
  "version": "1",
  "units": {
    "enable": ["edge.service"]
  },
  "gate": {
    "soak": "5s",
    "probes": [
      {"tcp": "127.0.0.1:80"}
    ]
  }
}`
	if _, err := Spoken.DecodeRecipe([]byte(good), "linux-amd64"); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ old, with string }{
		"a text, not a list":    {`["edge.service"]`, `"edge.service"`},
		"a number, not a text":  {`"1"`, `1`},
		"a number, not a time":  {`"5s"`, `5`},
		"a time without a unit": {`"5s"`, `"5"`},
		"a text, not an object": {`{"tcp": "127.0.0.1:80"}`, `"127.0.0.1:80"`},
		"a text, not a number":  {`"tcp": "127.0.0.1:80"`, `"http": "http://127.0.0.1/", "status": "200"`},
		"half a number":         {`"tcp": "127.0.0.1:80"`, `"http": "http://127.0.0.1/", "status": 2.5`},
		"a comma too many":      {`"edge.service"]`, `"edge.service",]`},
		"a comma before an end": {`]
  },
  "gate`, `],
  },
  "gate`},
		"no comma":      {`"edge",`, `"edge"`},
		"single quotes": {`"edge"`, `'edge'`},
		"a comment":     {`  "component"`, "  // mine\n  \"component\""},
		"not closed":    {"\n}", "\n"},
		"two":           {`"version"`, `"component": "x", "version"`},
		"misspelt":      {`"enable"`, `"enabel"`},
		"missing":       {`"component": "edge",`, ``},
		"null":          {`["edge.service"]`, `null`},
		"empty":         {good, ``},
		"a list":        {good, `[]`},
		"more":          {"\n}", "\n}}"},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(good, c.old) {
				t.Fatal("nothing is replaced")
			}
			_, err := Spoken.DecodeRecipe([]byte(strings.Replace(good, c.old, c.with, 1)), "linux-amd64")
			golden.Verbatim(t, err)
		})
	}
}
