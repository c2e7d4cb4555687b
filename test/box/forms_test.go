package box

import (
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
)

// A formClient shows pages and sends forms, and runs no JavaScript.
type formClient struct {
	t      *testing.T
	client http.Client
	at     *url.URL
	page   string
}

func newFormClient(t *testing.T, by http.RoundTripper) *formClient {
	t.Helper()
	return &formClient{t: t, client: http.Client{Transport: by, Jar: must[*cookiejar.Jar](t)(cookiejar.New(nil))}}
}

func (b *formClient) opens(address string) {
	b.t.Helper()
	b.gets(must[*http.Request](b.t)(http.NewRequestWithContext(b.t.Context(), http.MethodGet, address, nil)))
}

func (b *formClient) gets(r *http.Request) {
	b.t.Helper()
	answer := must[*http.Response](b.t)(b.client.Do(r))
	defer answer.Body.Close()
	b.at, b.page = answer.Request.URL, string(must[[]byte](b.t)(io.ReadAll(answer.Body)))
	if answer.StatusCode >= http.StatusInternalServerError {
		b.t.Fatalf("%s: %s: %s", b.at, answer.Status, b.page)
	}
}

// shows looks at the page again and again, until it has a text. A command that has failed does not go on.
func (b *formClient) shows(text string) {
	b.t.Helper()
	must[struct{}](b.t)(struct{}{}, Until(b.t.Context(), "the page to show "+text, RollTime, func() (bool, error) {
		if !strings.Contains(b.page, text) {
			b.opens(b.at.String())
		}
		if strings.Contains(b.page, "It has failed.") {
			b.t.Fatal(b.page)
		}
		return strings.Contains(b.page, text), errors.New(b.page)
	}))
}

// sends fills in the form that has a field, and sends it.
func (b *formClient) sends(field, value string) {
	b.t.Helper()
	page, action, fields := xml.NewDecoder(strings.NewReader(b.page)), "", url.Values{}
	page.Strict, page.Entity = false, xml.HTMLEntity
	for {
		token, err := page.RawToken()
		if err != nil {
			b.t.Fatalf("%s has no form with %s: %v: %s", b.at, field, err, b.page)
		}
		if end, ends := token.(xml.EndElement); ends && end.Name.Local == "form" && fields.Has(field) {
			break
		}
		tag, begins := token.(xml.StartElement)
		if !begins {
			continue
		}
		has := map[string]string{}
		for _, a := range tag.Attr {
			has[a.Name.Local] = a.Value
		}
		switch tag.Name.Local {
		case "form":
			action, fields = has["action"], url.Values{}
		case "input", "button":
			if has["name"] != "" {
				fields.Set(has["name"], has["value"])
			}
		}
	}
	fields.Set(field, value)
	r := must[*http.Request](b.t)(http.NewRequestWithContext(b.t.Context(), http.MethodPost,
		must[*url.URL](b.t)(b.at.Parse(action)).String(), strings.NewReader(fields.Encode())))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Origin", b.at.Scheme+"://"+b.at.Host)
	b.gets(r)
}
