package pages

import (
	"io/fs"
	"math/rand/v2"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/html"

	"sluice/internal/contract"
	"sluice/internal/token"
	"sluice/internal/ui/change"
	"sluice/internal/ui/fleet"
)

var contents = []Content{Overview{}, Boxes{}, Box{}, Logs{}, Invite{}, Releases{}, Rollout{}, Values{}, People{},
	History{}, Change{}, Command{}, Job{}, Printed{}, SignIn{}, Failure{}}

// hostile ends each place where a text may stand, and begins an element and an attribute.
const hostile = `javascript:x"'></title></pre></option><evil evil=1 x=" evil="' evil='`

// choices are for the types whose values decide what a page shows.
var choices = map[reflect.Type][]string{
	reflect.TypeFor[change.Phase]():  {"planning", "planned", "done", "failed"},
	reflect.TypeFor[change.Action](): {"invite", "token"},
	reflect.TypeFor[fleet.Remedy]():  {"", "rollback", "set"},
	reflect.TypeFor[fleet.Health]():  {"trouble", "well"},
	reflect.TypeFor[contract.Role](): {"owner", "viewer"},
}

// fill gives each text of a value the hostile one, and all else something by chance.
func fill(v reflect.Value, chance *rand.Rand) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(hostile)
		if all := choices[v.Type()]; all != nil {
			v.SetString(all[chance.IntN(len(all))])
		}
	case reflect.Bool:
		v.SetBool(chance.IntN(2) == 0)
	case reflect.Int:
		v.SetInt(chance.Int64N(4))
	case reflect.Pointer:
		if chance.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem(), chance)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), chance)
		fill(v.Index(1), chance)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fill(v.Field(i), chance)
			}
		}
	}
}

// Whatever boxes and people say stays text, on every page and in each of its states.
func TestTextStaysText(t *testing.T) {
	chance := rand.New(rand.NewPCG(1, 1))
	for _, content := range contents {
		t.Run(content.placing().Template, func(t *testing.T) {
			shown := false
			for round := range 24 {
				filled := reflect.New(reflect.TypeOf(content)).Elem()
				fill(filled, chance)
				page := Page{Content: filled.Interface().(Content)}
				fill(reflect.ValueOf(&page.Frame).Elem(), chance)
				page.Now = time.Now()
				page.Stale = strings.Repeat(hostile, round%3/2) // which hides all forms
				page.User.Only = nil
				form := []string{"upload", "token", "invite", "line"}[round%4]
				page.Form.Typed = url.Values{FormField: {form}, "name": {hostile}, "channel": {hostile}}
				drawn, err := page.HTML()
				if err != nil {
					t.Fatal(err)
				}
				shown = checkMarkup(t, string(drawn)) || shown
			}
			if !shown {
				t.Error("the text is not on the page")
			}
		})
	}
	if files, _ := fs.Glob(sources, "templates/*.html"); len(contents) != len(files)-3 { // without those that are shared
		t.Errorf("%d contents are tried of %q", len(contents), files)
	}
}

// checkMarkup reports whether the hostile text is on a page, as text.
func checkMarkup(t *testing.T, page string) (shown bool) {
	t.Helper()
	root, err := html.Parse(strings.NewReader(page))
	if err != nil {
		t.Fatal(err)
	}
	for node := range root.Descendants() {
		shown = shown || node.Type == html.TextNode && strings.Contains(node.Data, hostile)
		if node.Type == html.ElementNode && node.Data == "evil" {
			t.Fatalf("a text has become an element in <%s>", node.Parent.Data)
		}
		for _, attribute := range node.Attr {
			leads := attribute.Key == "href" || attribute.Key == "action" || attribute.Key == "src"
			if attribute.Key == "evil" || leads && strings.HasPrefix(attribute.Val, "javascript:") {
				t.Fatalf("a text has become %s of <%s>", attribute.Key, node.Data)
			}
		}
	}
	return shown
}

func TestOneFailureAmongManyIsSeen(t *testing.T) {
	segments := countsBar(fleet.Counts{Well: 9_999, Trouble: 1})
	if last := segments[len(segments)-1]; len(segments) != 2 || last.Width < 1 || last.X+last.Width > 100.001 {
		t.Errorf("%+v", segments)
	}
}

func TestWhenATokenIsWarnedOf(t *testing.T) {
	now := time.Now()
	soon, later := contract.At(now.Add(5*time.Hour)), contract.At(now.AddDate(0, 0, 4))
	for warned, users := range map[bool][]contract.Token{
		true: {{Label: "ann", Role: contract.RoleOwner, Until: soon},
			{Label: "eve", Role: contract.RoleViewer, Until: soon}},
		false: {{Label: "ann", Until: later}, {Label: "ann.at.example.com", By: token.Provider, Until: soon}, {}},
	} {
		for _, user := range users {
			page, err := Page{Frame: Frame{Fleet: "shops", User: user, Now: now}, Content: Command{}}.HTML()
			offered := strings.Contains(string(page), `value="token"`)
			if err != nil || strings.Contains(string(page), `id="ends"`) != warned ||
				offered != (warned && user.Role == contract.RoleOwner) {
				t.Errorf("%+v: %v: %s", user, err, page)
			}
		}
	}
}
