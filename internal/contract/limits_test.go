package contract

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// documents has a value of each type that this package decodes.
var documents = []any{Envelope{}, Pointer{}, Trust{}, Manifest{}, Hint{}, Heartbeat{}, Receipt{}, Tokens{}, Ages{},
	Deployment{}, Enrolment{}, Boxes{}, Seen{}, Applied{}, Staged{}, Versions{}, Journal{}, Result{}, Drift{}, Trial{},
	Verdict{}, Pending{}, Downloads{}, Contact{}, Bakes{}, Turn{}, ProbeReport{}, Excused{}, Terms{},
	Invitations{}, Acts{}}

// A type with an exported Encode or Decode function, or a record, is a document.
func TestDocumentsAreListed(t *testing.T) {
	declared := regexp.MustCompile(`(?m)^func \((\w+)\) record\(\)|^func \(s Speaks\) Decode\w+\(.*\) \((\w+), error\)`)
	sources, _ := filepath.Glob("*.go")
	for _, source := range sources {
		text, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range declared.FindAllStringSubmatch(string(text), -1) {
			if !slices.ContainsFunc(documents, func(d any) bool { return reflect.TypeOf(d).Name() == m[1]+m[2] }) {
				t.Errorf("%s is not in documents", m[1]+m[2])
			}
		}
	}
}

// eachPart calls visit for every list, map and leaf below a form, with the text that leads to it in a document.
func eachPart(f *form, before string, entered map[*form]bool, visit func(f *form, before string)) {
	if f.fields == nil {
		visit(f, before)
	}
	switch {
	case entered[f]:
	case f.opens == '[':
		eachPart(f.item, before+"[", entered, visit)
	case f.item != nil:
		eachPart(f.item, before+`{"key":`, entered, visit)
	default:
		entered[f] = true
		for _, name := range f.names {
			eachPart(f.fields[name].form, fmt.Sprintf("%s{%q:", before, name), entered, visit)
		}
	}
}

// Every part of every document has a limit, and it holds before anything is kept.
func TestEveryPartIsLimited(t *testing.T) {
	long := []byte(`"` + strings.Repeat("a", maxText) + `"`)
	for _, document := range documents {
		of := reflect.TypeOf(document)
		t.Run(of.Name(), func(t *testing.T) {
			eachPart(formOf(of), "", map[*form]bool{}, func(f *form, before string) {
				var over []byte
				switch {
				case f.opens == '[':
					over = []byte("[" + strings.Repeat("0,", f.limit+1))
				case f.opens == '{':
					over = []byte("{" + strings.Repeat(`"":0,`, f.limit+1))
				case f.limit > maxText:
					return // the payload of an envelope, which its own limit bounds
				case f.of.Kind() == reflect.String && f.of.PkgPath() != "":
					return // as any other text, and each takes a millisecond
				default:
					over = long
				}
				data, into := append([]byte(before), over...), reflect.New(of).Interface()
				used, err := measured(func() error { _, err := strictDecode(data, into); return err })
				limit, _ := errors.AsType[*LimitError](err)
				if limit == nil || limit.Limit != f.limit && f.limit*f.itemSize <= maxDecoded || used > 64<<10 {
					t.Errorf("%s: %v, %d bytes of memory", before, err, used)
				}
			})
		})
	}
}

func TestATypeWithoutALimitIsNotDecoded(t *testing.T) {
	type inner struct{ List []int }
	for name, into := range map[string]any{
		"a list":           &inner{},
		"a map":            &struct{ Map map[string]int }{},
		"unused, and deep": &struct{ Inner *inner }{},
		"a list in a map": &struct {
			Lists map[string][]int `max:"maxListed"`
		}{},
		"it decodes itself": &struct{ Data Data }{},
		"anything":          &struct{ Any any }{},
		"a misspelt limit": &struct {
			List []int `max:"maxLsited"`
		}{},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("it is decoded")
				}
			}()
			_ = DecodeLenient([]byte("{}"), into)
		})
	}
}

func TestLenientDecodersHoldLimits(t *testing.T) {
	type order struct {
		Args []string `json:"args" max:"MaxProbes"`
	}
	list := func(n int) string { return "[" + strings.Repeat(`"a",`, n-1) + `"a"]` }
	for name, c := range map[string]struct {
		text           string
		lenient, known bool // which of them accept it
	}{
		"at the limit":      {`{"args":` + list(MaxProbes) + `}`, true, true},
		"over it":           {`{"args":` + list(MaxProbes+1) + `}`, false, false},
		"in capitals":       {`{"ARGS":` + list(MaxProbes) + `}`, true, false},
		"over, in capitals": {`{"ARGS":` + list(MaxProbes+1) + `}`, false, false},
		"unknown":           {`{"more":` + list(MaxProbes+1) + `}`, true, false},
		"unknown and long":  {`{"more":"` + strings.Repeat("a", maxText) + `"}`, true, false},
		"null":              {`{"args":null}`, true, true},
		"missing":           {`{}`, true, true},
		"deep":              {`{"more":` + strings.Repeat("[", maxDepth) + strings.Repeat("]", maxDepth) + `}`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := DecodeLenient([]byte(c.text), &order{}); (err == nil) != c.lenient {
				t.Errorf("DecodeLenient: %v", err)
			}
			if err := DecodeKnown([]byte(c.text), &order{}); (err == nil) != c.known {
				t.Errorf("DecodeKnown: %v", err)
			}
		})
	}
}

// A manifest may be large, and compresses to nearly nothing.
func TestHostileManifestsAreCheap(t *testing.T) {
	var names bytes.Buffer
	for i := range 300_000 {
		fmt.Fprintf(&names, `"%x":0,`, i)
	}
	inputs := `{"unit":"a.service","inputs":[` + strings.Repeat(`"",`, maxInputs-1) + `""]},`
	for name, text := range map[string]string{
		"lists in a list":         `{"units":{"restart":[` + strings.Repeat(inputs, 9),
		"names before the schema": `{` + names.String() + `"schema":"1.0"}`,
		"names in a wrong type":   `{"version":{` + names.String() + `"z":0}}`,
		"a long schema":           `{"schema":"` + strings.Repeat("1", 2*maxText) + `"}`,
		"a long name":             `{"` + strings.Repeat("a", 2*maxText) + `":0}`,
		"folders of data":         `{"data":[` + strings.Repeat(`"",`, 1<<20) + `""]}`,
	} {
		t.Run(name, func(t *testing.T) {
			data := []byte(text)
			used, err := measured(func() error { _, err := Spoken.DecodeManifest(data); return err })
			if err == nil || used > 64<<10 {
				t.Errorf("%v, %d bytes of memory", err, used)
			}
		})
	}
}

// Each path names over a hundred folders.
func TestDeepPathsAreCheap(t *testing.T) {
	const files = 2000
	m := sampleManifest()
	m.Links = map[string]string{"link": "0"}
	for i := range files {
		m.Files = append(m.Files, File{Path: fmt.Sprint(i, strings.Repeat("/a", 120)), Mode: 0o644, SHA256: digest})
	}
	if used, err := measured(m.Check); err != nil || used > files<<11 {
		t.Errorf("%v, %d bytes of memory", err, used)
	}
}

// What all boxes have is not copied for each section.
func TestSetupOfManySectionsIsCheap(t *testing.T) {
	const lines = 2000
	s := Setup{"": {"hello": "stable"}}
	for i := range lines {
		s[""][fmt.Sprint("hello.V", i)] = "1"
		s[Label(fmt.Sprint("box-", i))] = Section{"hello": "canary"}
	}
	if used, err := measured(s.check); err != nil || used > lines<<12 {
		t.Errorf("%v, %d bytes of memory", err, used)
	}
}

// The largest documents that programs write stay within what all documents may take.
func TestLargestDocumentsFit(t *testing.T) {
	one := Boxes{One, deployment, at, BoxesPayload{One, map[Label]AcceptedBox{}, nil}}
	empty := len(one.Encode())
	one.Payload.Boxes["a"] = AcceptedBox{keys, at, ""}
	boxes := MaxBoxes / (len(one.Encode()) - empty)
	list := formOf(reflect.TypeOf(one)).fields["payload"].fields["boxes"]
	if boxes > list.limit || boxes*list.itemSize > maxDecoded {
		t.Errorf("%d boxes do not fit", boxes)
	}
}

func TestHostileRecipesAreCheap(t *testing.T) {
	for name, text := range map[string]string{
		"long": `{"a":"` + strings.Repeat("a", MaxManifest) + `"}`,
		"deep": `{"a":` + strings.Repeat("[", 9000) + strings.Repeat("]", 9000) + `}`,
	} {
		data := []byte(text)
		used, err := measured(func() error { _, err := Spoken.DecodeRecipe(data, "linux-amd64"); return err })
		if err == nil || used > 64<<10 {
			t.Errorf("%s: %v, %d bytes of memory", name, err, used)
		}
	}
}

// Each box can have components of its own, and a setup can change all of them.
func TestARolloutOfManyComponentsIsRead(t *testing.T) {
	rollout := Rollout{Changes: map[Component]Change{}}
	for i := range 10 * MaxComponents {
		rollout.Changes[Component(fmt.Sprint("c", i))] = ChangeChannel
	}
	if _, err := strictDecode(encode(rollout), &Rollout{}); err != nil {
		t.Error(err)
	}
}
