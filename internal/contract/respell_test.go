package contract

import (
	"bytes"
	"fmt"
	"testing"

	"sluice/test/golden"
)

// releasedManifests is what boxes up to a235723 read.
var releasedManifests = Speaks{ManifestLadder: {{1, 1}}}

func recipeWith(members string) []byte {
	return fmt.Appendf(nil, "{\"component\": \"api\",\n\"version\": \"1\",\n%s}", members)
}

func TestRecipeIsRespelled(t *testing.T) {
	for name, c := range map[string]struct{ written, portable string }{
		"durations": {`"gate": {"pass_within": "2 min", "soak": "1m 30s", "probes": [{"store": "5 minutes"}]}`,
			`"gate": {"pass_within": "2m", "soak": "90s", "probes": [{"store": "5m"}]}`},
		"tcp": {`"gate": {"probes": [{"tcp": "LocalHost:53"}]}`, `"gate": {"probes": [{"tcp": "127.0.0.1:53"}]}`},
		"http": {`"gate": {"probes": [{"http": "http://localhost/?a=localhost:1"}]}`,
			`"gate": {"probes": [{"http": "http://127.0.0.1/?a=localhost:1"}]}`},
	} {
		t.Run(name, func(t *testing.T) {
			want, err := Spoken.DecodeRecipe(recipeWith(c.portable), Any)
			if err != nil {
				t.Fatal(err)
			}
			windows := "\ufeff" + string(bytes.ReplaceAll(recipeWith(c.written), []byte("\n"), []byte("\r\n")))
			got, err := Spoken.DecodeRecipe([]byte(windows), Any)
			if err != nil || !bytes.Equal(got.Encode(), want.Encode()) {
				t.Errorf("%s, %v", got.Encode(), err)
			}
			if _, err := releasedManifests.DecodeManifest(got.Encode()); err != nil {
				t.Error(err)
			}
			signed := recipeWith(`"schema": "1.2", "platform": "any", "files": [], ` + c.written)
			if _, err := Spoken.DecodeManifest(signed); err == nil {
				t.Error("a manifest can have that spelling, too")
			}
		})
	}
}

func TestRecipeIsRefused(t *testing.T) {
	for name, members := range map[string]string{
		"no unit":             `"gate": {"soak": "30"}`,
		"another host":        `"gate": {"probes": [{"http": "http://localhost.example.com/"}]}`,
		"localhost as a user": `"gate": {"probes": [{"http": "http://localhost:1@example.com/"}]}`,
		"a comment":           `// why` + "\n" + `"gate": {}`,
		"a last comma":        `"gate": {},` + "\n",
		"single quotes":       `'gate': {}`,
		"an empty secret":     `"values": {"A": {"secret": true, "default": ""}}`,
	} {
		t.Run(name, func(t *testing.T) {
			m, err := Spoken.DecodeRecipe(recipeWith(members), Any)
			if err == nil {
				err = m.Check()
			}
			golden.Refusal(t, err, true)
		})
	}
}

func TestEmptyDefault(t *testing.T) {
	recipe, err := Spoken.DecodeRecipe(recipeWith(`"values": {"FLAGS": {"default": "", "pattern": "-[a-z]+"}}`), Any)
	if err != nil {
		t.Fatal(err)
	}
	signed := recipe.Encode()
	m, err := Spoken.DecodeManifest(signed)
	if err != nil {
		t.Fatal(err)
	}
	for want, promoted := range map[string]map[string]string{"FLAGS=\"\"\n": nil, "FLAGS=\"-v\"\n": {"FLAGS": "-v"}} {
		if file, _, err := m.Environment(promoted); err != nil || string(file) != want {
			t.Errorf("%q, %v; want %q", file, err, want)
		}
	}
	if _, err := releasedManifests.DecodeManifest(signed); !IsUpgrade(err) {
		t.Errorf("a released box would wait for the value: %v", err)
	}
	earlier, err := Spoken.DecodeManifest(bytes.Replace(signed, []byte(`"1.2"`), []byte(`"1.1"`), 1))
	if err != nil || earlier.Values["FLAGS"].Default != nil {
		t.Errorf("in an earlier minor it is a default: %v", err)
	}
}

func TestSpacesInPaths(t *testing.T) {
	for path, want := range map[string]string{"a b": "1.0", "9.05\u202fPM.png": "1.2", "a\u3000b": "1.2", "a\u200bb": "",
		"a\u202eb": "", "a\u2028b": "", "a\tb": ""} {
		t.Run(fmt.Sprintf("%+q", path), func(t *testing.T) {
			signed := Manifest{Component: "api", Version: "1", Platform: Any,
				Files: []File{{Path: path, Mode: 0o644, SHA256: Sum(nil)}}}.Encode()
			m, err := Spoken.DecodeManifest(signed)
			if (err != nil) != (want == "") || err == nil && m.Schema.String() != want {
				t.Errorf("%s, %v", m.Schema, err)
			}
			understated := bytes.Replace(signed, []byte(`"1.2"`), []byte(`"1.1"`), 1)
			if _, err := Spoken.DecodeManifest(understated); (err == nil) != (want == "1.0") {
				t.Errorf("as 1.1: %v", err)
			}
		})
	}
}
