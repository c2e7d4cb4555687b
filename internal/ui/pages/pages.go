// Package pages draws the pages of a console. Each is a template in templates/, which defines its "title" and its
// "main" part. html/template keeps the texts of boxes and people text.
package pages

import (
	"bytes"
	"embed"
	"html/template"
	"io/fs"
	"path"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
	"sluice/internal/token"
	"sluice/internal/ui/change"
	"sluice/internal/ui/fleet"
)

// Assets has the style sheet, and an icon for each health.
//
//go:embed assets
var Assets embed.FS

//go:embed templates
var sources embed.FS

// A Page is what a browser is to get.
type Page struct {
	Frame
	Content Content
}

// A Content is the main part of a page. content.go has all that there are.
type Content interface {
	placing() placing
}

// A placing says where and how a content is drawn.
type placing struct {
	Template string
	Tab      string // of the navigation
	Live     bool   // it may change by itself
}

// A Frame is what all pages have around their main part.
type Frame struct {
	Fleet    string
	User     contract.Token // the zero value if nobody has signed in
	Health   fleet.Health   // "" if that is not known
	Headline string
	Stale    string // why the store can't be read any more
	ReadAt   time.Time
	Now      time.Time
	Notes    []string // of the change that has led here
	Form     Form
}

// TokenEnds reports whether the user would soon be locked out, and might notice it when a bad release has to be halted.
func (f Frame) TokenEnds() bool {
	return f.User.Label != "" && !token.ByProvider(f.User) && f.User.Until.Sub(f.Now) < status.ExpiryWarning
}

// IsOwner reports whether the user may do all.
func (f Frame) IsOwner() bool { return f.User.Role == contract.RoleOwner }

// UsualChannel returns that to which the user most likely promotes.
func (f Frame) UsualChannel() contract.Channel {
	if len(f.User.Only) > 0 {
		return f.User.Only[0].Channel
	}
	return verb.DefaultChannel
}

// A drawing is what the templates get.
type drawing struct {
	Frame
	placing
	Page Content
	Main template.HTML

	problemShown bool // beside a field
}

// Problem returns what has gone wrong with a form, unless the main part has said so beside a field.
func (d *drawing) Problem() *change.Problem {
	if d.problemShown {
		return nil
	}
	return d.Form.Problem
}

// templates has each page together with the files whose names begin with "shared".
var templates = func() map[string]*template.Template {
	shared := template.Must(template.New("").Funcs(functions).ParseFS(sources, "templates/shared_*.html"))
	files, _ := fs.Glob(sources, "templates/*.html") // the pattern is well-formed
	all := map[string]*template.Template{}
	for _, file := range files {
		name := strings.TrimSuffix(path.Base(file), ".html")
		all[name] = template.Must(template.Must(shared.Clone()).ParseFS(sources, file))
	}
	return all
}()

// HTML draws the page.
func (p Page) HTML() ([]byte, error) {
	d := &drawing{Frame: p.Frame, placing: p.Content.placing(), Page: p.Content}
	d.Live = d.Live && p.Form.Problem == nil // the next look would take away what was typed, and what is wrong with it
	page := templates[d.Template]
	var main, whole bytes.Buffer
	if err := page.ExecuteTemplate(&main, "main", d); err != nil {
		return nil, err
	}
	d.Main = template.HTML(main.String())
	err := page.ExecuteTemplate(&whole, "frame", d)
	return whole.Bytes(), err
}
