package change

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/test/golden"
)

var bundles = []Upload{{ID: "A", Name: "a.tar.zst"}, {ID: "B"}}

func TestArgs(t *testing.T) {
	for want, r := range map[string]Request{
		"update -bake=1m -file=upload:A/a.tar.zst -file=upload:B/bundle -waves=1,50%": {Action: Promote, Uploads: bundles,
			Waves: "1,50%", Bake: "1m"},
		"update -from=canary -now=true -- hello":  {Action: Promote, Component: "hello", From: "canary", Now: true},
		"rollback -to=1 -with-data=true -- hello": {Action: RollBack, Component: "hello", To: "1", WithData: true},
		"pause -channel=beta":                     {Action: Pause, Channel: "beta"},
		"continue -now=true -- hello":             {Action: Continue, Component: "hello", Now: true},
		"set -box=a -- hello.ARGS=-yes":           {Action: Set, Name: "hello.ARGS", Value: "-yes", Box: "a"},
		"set -- hello=":                           {Action: Set, Name: "hello"},
		"set -- SLUICE_RATE=100000":               {Action: Set, Name: "SLUICE_RATE", Value: "100000"},
		"set -- SLUICE_GROUP=db":                  {Action: Set, Name: "SLUICE_GROUP", Value: "db"},
		"set -secret=true -- hello.KEY":           {Action: Secret, Name: "hello.KEY", Value: "two\nlines"},
		"set -again=true":                         {Action: Encrypt},
		"invite -expires=2d -uses=3 -- update":    {Action: Invite, Name: "update", Uses: 3, Expires: "2d"},
		"trust accept":                            {Action: Accept},
		"forget -- a":                             {Action: Forget, Name: "a"},
		"token -expires=9d -only=a@b -only=c@d -role=build -- ci": {Action: Token, Name: "ci", Role: "build",
			Only: " a@b, c@d", Expires: "9d"},
	} {
		t.Run(want, func(t *testing.T) {
			if args, err := r.Args(); err != nil || !slices.Equal(args, strings.Fields(want)) {
				t.Errorf("%q, %v", args, err)
			}
		})
	}
}

func TestWrongRequests(t *testing.T) {
	var said []string
	for i, c := range []struct {
		field   string
		request Request
	}{
		{"action", Request{Action: "status"}},
		{"uploads", Request{Action: Promote}},
		{"uploads", Request{Action: Promote, Uploads: []Upload{{ID: "a/b"}}}},
		{"uploads", Request{Action: Promote, Uploads: slices.Concat(bundles, bundles)}},
		{"from", Request{Action: Promote, Uploads: bundles, From: "canary"}},
		{"from", Request{Action: Promote, Component: "a", From: "-yes"}},
		{"component", Request{Action: Promote, From: "canary"}},
		{"component", Request{Action: Promote, Component: "box", From: "canary"}},
		{"channel", Request{Action: Promote, Component: "a", From: "stable"}},
		{"waves", Request{Action: Promote, Uploads: bundles, Waves: "many"}},
		{"bake", Request{Action: Promote, Uploads: bundles, Bake: "5"}},
		{"bake", Request{Action: Promote, Uploads: bundles, Bake: "900d"}},
		{"bake", Request{Action: Promote, Uploads: bundles, Bake: "1m", Waves: "none"}},
		{"now", Request{Action: Promote, Uploads: bundles, Waves: "1", Now: true}},
		{"component", Request{Action: RollBack, To: "1"}},
		{"to", Request{Action: RollBack, Component: "a", To: "-1"}},
		{"component", Request{Action: Pause, Component: "-yes"}},
		{"channel", Request{Action: Pause, Channel: "Stable"}},
		{"with_data", Request{Action: Pause, WithData: true}},
		{"component", Request{Action: Continue, Now: true}},
		{"name", Request{Action: Set, Value: "x"}},
		{"name", Request{Action: Set, Name: "a.B=c"}},
		{"name", Request{Action: Set, Name: "a@stable"}},
		{"box", Request{Action: Set, Name: "a.B", Box: "-a"}},
		{"value", Request{Action: Set, Name: "a.B", Value: "two\nlines"}},
		{"value", Request{Action: Set, Name: "a", Value: "none"}},
		{"value", Request{Action: Set, Name: "SLUICE_RATE", Value: "fast"}},
		{"name", Request{Action: Secret, Name: "a", Value: "x"}},
		{"value", Request{Action: Secret, Name: "a.B"}},
		{"value", Request{Action: Secret, Name: "a.B", Value: strings.Repeat("x", contract.MaxSecret+1)}},
		{"name", Request{Action: Invite, Name: "Shop 7"}},
		{"uses", Request{Action: Invite, Name: "a", Uses: -1}},
		{"expires", Request{Action: Invite, Name: "a", Expires: "0s"}},
		{"name", Request{Action: Forget}},
		{"role", Request{Action: Token, Name: "a"}},
		{"role", Request{Action: Token, Name: "a", Role: "root"}},
		{"only", Request{Action: Token, Name: "a", Role: "build", Only: "hello"}},
		{"only", Request{Action: Token, Name: "a", Role: "owner", Only: "a@b"}},
	} {
		t.Run(fmt.Sprint(i, " ", c.field), func(t *testing.T) {
			var problem *Problem
			if _, err := c.request.Args(); !errors.As(err, &problem) || problem.Code != Invalid || problem.Field != c.field {
				t.Fatalf("%#v", err)
			}
			said = append(said, c.field+": "+problem.Message)
		})
	}
	golden.Wording(t, strings.Join(said, "\n"))
}

func TestAllMembersAreChecked(t *testing.T) {
	for field := range reflect.TypeFor[Request]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "action" && !slices.Contains(members, name) {
			t.Error(name)
		}
	}
}

func TestFromForm(t *testing.T) {
	for form, want := range map[string]Request{
		"action=secret&name=+a.B+&value=+x%0D%0Ay%0D%0A&now=on": {Action: Secret, Name: "a.B", Value: " x\ny\n", Now: true},
		"action=set&name=a.B&value=+x+&now=false&waves=1":       {Action: Set, Name: "a.B", Value: "x"},
		"action=rollback&with_data=&with_data=true":             {Action: RollBack, WithData: true},
		"action=invite&name=a&uses=+3":                          {Action: Invite, Name: "a", Uses: 3},
	} {
		values, _ := url.ParseQuery(form)
		if got, err := FromForm(values); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", form, got, err)
		}
	}
	got, err := FromForm(url.Values{"action": {"invite"}, "uses": {"few"}, "expires": {"1d"}})
	if !errors.Is(err, errUses) || got.Expires != "1d" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAllowed(t *testing.T) {
	users := map[string]contract.Token{
		"viewer": {Role: contract.RoleViewer},
		"canary": {Role: contract.RoleBuild, Only: []contract.Target{{Component: "a", Channel: "canary"}}},
		"build":  {Role: contract.RoleBuild},
		"owner":  {Role: contract.RoleOwner},
	}
	for _, c := range []struct {
		who     string
		request Request
	}{
		{"", Request{Action: "status"}},
		{"canary build owner", Request{Action: Promote, Channel: "canary"}},
		{"canary build owner", Request{Action: Pause, Component: "a", Channel: "canary"}},
		{"build owner", Request{Action: Promote}},
		{"build owner", Request{Action: Promote, Component: "b", From: "beta", Channel: "canary"}},
		{"build owner", Request{Action: Continue, Channel: "canary"}},
		{"owner", Request{Action: Promote, Waves: "1"}},
		{"owner", Request{Action: Continue, Component: "a", Now: true}},
		{"owner", Request{Action: Pause, Component: "box"}},
		{"owner", Request{Action: RollBack}},
		{"owner", Request{Action: Set}},
		{"owner", Request{Action: Secret}},
		{"owner", Request{Action: Encrypt}},
		{"owner", Request{Action: Invite}},
		{"owner", Request{Action: Accept}},
		{"owner", Request{Action: Forget}},
		{"owner", Request{Action: Token}},
	} {
		for name, user := range users {
			if Allowed(user, c.request) != strings.Contains(c.who, name) {
				t.Errorf("%s: %+v", name, c.request)
			}
		}
	}
}

func TestProblemOf(t *testing.T) {
	for status, err := range map[int]error{
		http.StatusBadRequest:          outcome.About(outcome.InputBox, errors.New("x")),
		http.StatusForbidden:           &outcome.ConfigError{Err: repo.ScopeError("x")},
		http.StatusConflict:            outcome.Usage("x"),
		http.StatusServiceUnavailable:  outcome.About(outcome.InputBox, store.ErrTransient),
		http.StatusInternalServerError: errors.New("x"),
	} {
		if code := ProblemOf(fmt.Errorf("y: %w", err)).Code; code.Status() != status || CodeOf(status) != code {
			t.Errorf("%d: %s", status, code)
		}
	}
}

// Whatever is typed is refused, or else makes only the flags of its action.
func FuzzForm(f *testing.F) {
	f.Add("action=set&name=a.B&value=-yes&box=a")
	f.Add("action=token&name=a&role=build&only=a@b+-deny")
	f.Add("action=secret&name=a.B&value=x%0D%0A")
	f.Fuzz(func(t *testing.T, form string) {
		values, _ := url.ParseQuery(form)
		r, _ := FromForm(values)
		args, err := r.Args()
		if err != nil {
			return
		}
		call := r.call()
		for _, arg := range args[len(strings.Fields(call.Verb)) : len(args)-len(call.Operands)] {
			if name, _, _ := strings.Cut(arg[1:], "="); arg != "--" && call.Flags[name] == nil {
				t.Errorf("%q", args)
			}
		}
		if strings.Contains(strings.Join(args, ""), "\x00") {
			t.Errorf("%q", args)
		}
	})
}
