package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"sluice/internal/operator/notify"
)

// A chat returns the message of a request, or why its service would refuse it.
type chat func(r *http.Request, body []byte) (string, error)

// decodePost refuses members that a service does not document, or that would change where the message goes.
func decodePost(r *http.Request, body []byte, v any) error {
	if kind := r.Header.Get("Content-Type"); kind != "application/json" {
		return fmt.Errorf("content type %q", kind)
	}
	d := json.NewDecoder(strings.NewReader(string(body)))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// chats have what each service documents of the body of a webhook.
var chats = map[string]chat{
	"Slack": func(r *http.Request, body []byte) (string, error) {
		var m struct {
			Text string `json:"text"`
		}
		err := decodePost(r, body, &m)
		if strings.ContainsAny(strings.ReplaceAll(m.Text, "&amp;", ""), "&<>") {
			return "", errors.New("a control character is not escaped")
		}
		return strings.ReplaceAll(m.Text, "&amp;", "&"), err
	},
	"Discord": func(r *http.Request, body []byte) (string, error) {
		var m struct {
			Content  string `json:"content"`
			Mentions struct {
				Parse []string `json:"parse"`
			} `json:"allowed_mentions"`
		}
		switch err := decodePost(r, body, &m); {
		case err != nil:
			return "", err
		case utf8.RuneCountInString(m.Content) > 2000:
			return "", errors.New("over 2000 characters")
		case m.Mentions.Parse == nil || len(m.Mentions.Parse) > 0:
			return "", errors.New("mentions are allowed")
		}
		return m.Content, nil
	},
	"Teams": func(r *http.Request, body []byte) (string, error) {
		var m struct {
			Type        string
			Attachments []struct {
				ContentType string
				ContentURL  *string
				Content     struct {
					Type, Version string
					Body          []struct {
						Type, Text string
						Wrap       bool
					}
				}
			}
		}
		if err := decodePost(r, body, &m); err != nil {
			return "", err
		}
		if len(body) > 28_000 || m.Type != "message" || len(m.Attachments) != 1 ||
			m.Attachments[0].ContentType != "application/vnd.microsoft.card.adaptive" {
			return "", errors.New("no message with a card")
		}
		card := m.Attachments[0].Content
		if card.Type != "AdaptiveCard" || card.Version == "" || len(card.Body) != 1 || card.Body[0].Type != "TextBlock" {
			return "", errors.New("no card with a text")
		}
		return card.Body[0].Text, nil
	},
	"ntfy": func(_ *http.Request, body []byte) (string, error) {
		if len(body) > 4096 || !utf8.Valid(body) {
			return "", errors.New("this would be an attachment")
		}
		return string(body), nil
	},
}

// chatSetting returns the command that the manual has for a chat. Between single quotes, a shell and an
// EnvironmentFile= both take every character as it is.
func chatSetting(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/watching.md")
	if err != nil {
		t.Fatal(err)
	}
	setting := regexp.MustCompile(`(?s)\n\*\*` + name + `\*\*.*?\n    SLUICE_EXEC='([^']*)'\n`).FindSubmatch(page)
	if setting == nil {
		t.Fatalf("docs/watching.md has no setting for %s", name)
	}
	return string(setting[1])
}

// spyOnArguments lets programs note their arguments in the file that it returns, before they run.
func spyOnArguments(t *testing.T, programs ...string) string {
	dir := t.TempDir()
	noted := filepath.Join(dir, "arguments")
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Skipf("%v: `make test` installs it", err)
		}
		script := fmt.Sprintf("#!/bin/sh\necho %s \"$@\" >>'%s'\nexec '%[1]s' \"$@\"\n", path, noted)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return noted
}

// The settings of the manual post what each service takes, and keep its URL out of the list of processes.
func TestChatsOfTheManual(t *testing.T) {
	const secret = "/hooks/s3cret?wait=true&sp=%2Frun"
	arguments := spyOnArguments(t, "curl", "jq")
	t.Setenv("no_proxy", "*")
	for name, accept := range chats {
		t.Run(name, func(t *testing.T) {
			messages := make(chan string, 10)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPost || r.URL.RequestURI() != secret {
					http.NotFound(w, r)
					return
				}
				body, _ := io.ReadAll(r.Body)
				message, err := accept(r, body)
				if err != nil {
					t.Errorf("%v: %s", err, body)
				}
				messages <- message
			}))
			defer server.Close()
			t.Setenv("HOOK", server.URL+secret)
			t.Setenv("SLUICE_EXEC", chatSetting(t, name))

			m := newMonitored(t)
			m.report(`"$(id)" \ é & <!everyone> https://example.net ` + strings.Repeat("@", 300) + strings.Repeat(" <@>", 100))
			m.must(m.status())
			const want = `down: shop.service: "$(id)" \ é & ‹!everyone› https: //example(.)net (`
			if len(messages) != 1 {
				t.Fatalf("%d messages", len(messages))
			}
			if got := <-messages; !strings.Contains(got, want) {
				t.Errorf("the chat shows %q", got)
			}

			t.Setenv("HOOK", server.URL+"/hooks/s3cret-revoked")
			if notify.Command(chatSetting(t, name))(t.Context(), []byte(`{"text": "x"}`)) == nil {
				t.Error("a message that was refused counts as heard")
			}
		})
	}
	if noted, err := os.ReadFile(arguments); err != nil || strings.Contains(string(noted), "s3cret") {
		t.Errorf("the arguments were %s, %v", noted, err)
	}
}
