package house

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// anchor returns what a heading is called in a link, as GitHub and GitLab do it.
func anchor(heading string) string {
	heading = regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(heading), "")
	return strings.ReplaceAll(strings.TrimSpace(heading), " ", "-")
}

// Every link leads to a file and a heading that there are. Every page leads to the glossary, and the
// first page of the guide to every other one. The map of the design leads to each of its topics.
func TestLinks(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join(top, "docs/*.md"))
	if err != nil || len(pages) < 10 {
		t.Fatal(pages, err)
	}
	link := regexp.MustCompile(`\]\(([^)]*)\)`)
	read := func(path string) string {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	first := read(filepath.Join(top, "docs/README.md"))
	topics, err := filepath.Glob(filepath.Join(top, "docs/design/*.md"))
	if err != nil || len(topics) == 0 {
		t.Fatal(topics, err)
	}
	designMap := read(filepath.Join(top, "docs/design.md"))
	for _, topic := range topics {
		if name := filepath.Base(topic); !strings.Contains(designMap, "(design/"+name+")") {
			t.Errorf("docs/design.md does not lead to design/%s", name)
		}
	}
	pages = append(pages, topics...)
	for _, page := range append(pages, filepath.Join(top, "README.md"), filepath.Join(top, "CONTRIBUTING.md")) {
		t.Run(strings.TrimPrefix(page, top+"/"), func(t *testing.T) {
			text, name := read(page), filepath.Base(page)
			for _, m := range link.FindAllStringSubmatch(text, -1) {
				file, heading, _ := strings.Cut(m[1], "#")
				if strings.Contains(file, "://") {
					continue
				}
				to := page
				if file != "" {
					to = filepath.Join(filepath.Dir(page), file)
				}
				if _, err := os.Stat(to); err != nil {
					t.Errorf("a link leads to %s, which is not there", m[1])
				} else if heading != "" && !slices.ContainsFunc(strings.Split(read(to), "\n"), func(line string) bool {
					return strings.HasPrefix(line, "#") && anchor(strings.TrimLeft(line, "#")) == heading
				}) {
					t.Errorf("a link leads to %s, and there is no such heading", m[1])
				}
			}
			if filepath.Base(filepath.Dir(page)) != "docs" || name == "README.md" {
				return
			}
			if name != "glossary.md" && !strings.Contains(text, "(glossary.md)") {
				t.Error("it does not lead to the glossary")
			}
			if !strings.Contains(first, "("+name+")") {
				t.Error("docs/README.md does not lead to it")
			}
		})
	}
}

// Every path of a box that the docs name is in the table of layout, or in a folder that is.
func TestPathsInDocs(t *testing.T) {
	var known []string
	for _, row := range layout.Table {
		place := regexp.MustCompile(`\\\{[a-z]+\\\}`).ReplaceAllString(regexp.QuoteMeta(string(row.Place)), "[^/]+")
		inside := "" // of /opt/sluice/hello, the table has everything; of what is below it, only what matters
		if strings.Count(string(row.Place), "/") > 3 || row.Place == layout.Identity {
			inside = "(/.*)?"
		}
		known = append(known, place+inside)
	}
	there := regexp.MustCompile("^(" + strings.Join(known, "|") + ")$")
	path := regexp.MustCompile(`/(?:(?:etc|opt|data)/sluice|run/sluice-[a-z]+)(?:/[^\s*,;:)"'` + "`" + `|]*)?`)
	found := 0
	for _, form := range []string{"README.md", "docs/*.md", "docs/design/*.md", "docs/man/*"} {
		pages, err := filepath.Glob(filepath.Join(top, form))
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			data, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range path.FindAllString(strings.ReplaceAll(string(data), `\`, ""), -1) {
				found++
				if p = strings.TrimRight(p, "./…"); !there.MatchString(p) {
					t.Errorf("%s names %s, which is in no row of layout.Table", filepath.Base(page), p)
				}
			}
		}
	}
	if found < 40 {
		t.Errorf("only %d paths found: the pattern is out of date", found)
	}
}

// sluice-manifest(5) has every member of a manifest, and no other.
func TestManifestPage(t *testing.T) {
	data, err := os.ReadFile(filepath.Join(top, "docs/man/sluice-manifest.5"))
	if err != nil {
		t.Fatal(err)
	}
	var told []string
	for _, m := range regexp.MustCompile(`(?m)^\.TP\n\.BR? (.*)$`).FindAllStringSubmatch(string(data), -1) {
		told = append(told, regexp.MustCompile(`[a-z0-9_.]+`).FindAllString(m[1], -1)...)
	}
	var members []string
	var walk func(prefix string, typ reflect.Type)
	walk = func(prefix string, typ reflect.Type) {
		for typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || typ == reflect.TypeFor[contract.Step]() ||
			typ == reflect.TypeFor[contract.Data]() {
			members = append(members, strings.TrimSuffix(prefix, "."))
			return
		}
		for i := range typ.NumField() {
			name, _, _ := strings.Cut(typ.Field(i).Tag.Get("json"), ",")
			walk(prefix+name+".", typ.Field(i).Type)
		}
	}
	walk("", reflect.TypeFor[contract.Manifest]())
	slices.Sort(told)
	slices.Sort(members)
	if len(members) < 20 || !slices.Equal(told, members) {
		t.Errorf("the page has %q\nthere are    %q", told, members)
	}

	// Its example is one.
	_, example, _ := strings.Cut(string(data), ".nf\n")
	example, _, _ = strings.Cut(example, ".fi\n")
	example = strings.ReplaceAll(example, `\-`, "-")
	if _, err := contract.Spoken.DecodeRecipe([]byte(example), contract.Here()); err != nil {
		t.Error(err)
	}
}

// exampleDecoders has a decoder for each example of docs/contracts.md, by the name after its "```json".
var exampleDecoders = map[string]func([]byte) error{
	"envelope":    errorOf(contract.Spoken.DecodeEnvelope),
	"pointer":     errorOf(contract.Spoken.DecodePointer),
	"trust":       errorOf(contract.Spoken.DecodeTrust),
	"deployment":  errorOf(contract.Spoken.DecodeDeployment),
	"enrolment":   errorOf(contract.Spoken.DecodeEnrolment),
	"acts":        errorOf(contract.Spoken.DecodeActs),
	"invitations": errorOf(contract.Spoken.DecodeInvitations),
	"boxes":       errorOf(contract.Spoken.DecodeBoxes),
	"heartbeat":   errorOf(contract.Spoken.DecodeHeartbeat),
	"hint":        errorOf(contract.Spoken.DecodeHint),
	"tokens":      errorOf(decodeTokens),
	"staged":      decodeRecord[contract.Staged],
	"applied":     decodeRecord[contract.Applied],
	"journal":     decodeRecord[contract.Journal],
	"result":      decodeRecord[contract.Result],
	"drift":       decodeRecord[contract.Drift],
	"excused":     decodeRecord[contract.Excused],
	"trial":       decodeRecord[contract.Trial],
	"verdict":     decodeRecord[contract.Verdict],
	"pending":     decodeRecord[contract.Pending],
	"downloads":   decodeRecord[contract.Downloads],
	"contact":     decodeRecord[contract.Contact],
	"probes":      decodeRecord[contract.ProbeReport],
	"waves":       decodeJSON[contract.PointerPayload],
	"receipt":     errorOf(contract.Spoken.DecodeReceipt),
	"order":       decodeJSON[consoleapi.Order],
	"refusal":     decodeJSON[consoleapi.Answer],
}

func errorOf[T any](decode func([]byte) (T, error)) func([]byte) error {
	return func(data []byte) error {
		_, err := decode(data)
		return err
	}
}

func decodeTokens(data []byte) (contract.Tokens, error) {
	return contract.Spoken.DecodeTokens(data, len(data))
}

func decodeRecord[T contract.Record](data []byte) error {
	return contract.Spoken.DecodeRecord(data, new(T))
}

func decodeJSON[T any](data []byte) error {
	decoder := json.NewDecoder(strings.NewReader(string(data)))
	decoder.DisallowUnknownFields()
	return decoder.Decode(new(T))
}

// The programs can read each example of docs/contracts.md, once its digests and keys have their full length.
func TestFormatExamples(t *testing.T) {
	shortDigest := regexp.MustCompile(`"([0-9a-f]{4})…"`)
	shortKey := regexp.MustCompile(`"([0-9A-Za-z]{4})…"`)
	examples := regexp.MustCompile("(?s)```json ?(\\w*)\n(.*?)```").
		FindAllStringSubmatch(readPage(t, "docs/contracts.md"), -1)
	if len(examples) != len(exampleDecoders) {
		t.Errorf("%d examples, and %d decoders", len(examples), len(exampleDecoders))
	}
	for _, example := range examples {
		t.Run(example[1], func(t *testing.T) {
			decode := exampleDecoders[example[1]]
			if decode == nil {
				t.Fatal("this example has no decoder")
			}
			text := shortDigest.ReplaceAllString(example[2], `"${1}`+strings.Repeat("0", 60)+`"`)
			text = shortKey.ReplaceAllString(text, `"${1}`+strings.Repeat("A", 39)+`="`)
			if err := decode([]byte(text)); err != nil {
				t.Error(err)
			}
		})
	}
}
