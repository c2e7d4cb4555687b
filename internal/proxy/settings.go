// Package proxy takes HTTP requests through the proxy that the usual variables name: HTTPS_PROXY, HTTP_PROXY and
// NO_PROXY, in capitals or in lower case. Every client of Sluice that leaves its machine uses it.
//
// A proxy's URL may hold a password. Nothing but Settings.Encode gives that out, and no error quotes a value.
//
// It knows Basic authentication and that of SOCKS 5, and no NTLM, Kerberos, PAC file or ALL_PROXY.
package proxy

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
)

// The variables, in capitals.
const (
	httpsVariable  = "HTTPS_PROXY"
	httpVariable   = "HTTP_PROXY"
	exceptVariable = "NO_PROXY"
)

// everyHost is the NO_PROXY that turns proxies off.
const everyHost = "*"

// Settings say which proxy a request takes. The zero value names none.
type Settings struct {
	https  string // URL of the proxy for https://
	http   string // URL of the proxy for http://
	except string // hosts that are reached directly
}

// A variable is one value of Settings, with its name.
type variable struct {
	name  string
	value *string
}

func (s *Settings) variables() []variable {
	return []variable{{httpsVariable, &s.https}, {httpVariable, &s.http}, {exceptVariable, &s.except}}
}

// FromEnvironment returns the settings of this process.
func FromEnvironment() Settings { return lookUp(os.Getenv) }

// lookUp prefers the name in capitals. Each value becomes one line.
func lookUp(get func(name string) string) Settings {
	var s Settings
	for _, v := range s.variables() {
		value := cmp.Or(get(v.name), get(strings.ToLower(v.name)))
		*v.value = strings.Join(strings.Fields(value), " ")
	}
	return s
}

// Decode reads lines of the form NAME=VALUE, also as a shell's profile has them. Empty lines and comments are left
// out.
func Decode(data []byte) (Settings, error) {
	var known Settings
	values := map[string]string{}
	for _, v := range known.variables() {
		values[v.name] = ""
		values[strings.ToLower(v.name)] = ""
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(string(data), "\ufeff"))
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(strings.Join(strings.Fields(line), " "), " #")
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		name, value, hasValue := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		name = strings.TrimSpace(name)
		if _, isKnown := values[name]; !isKnown || !hasValue {
			return Settings{}, fmt.Errorf("line %d must begin with %s=, %s= or %s=", i+1, httpsVariable, httpVariable,
				exceptVariable)
		}
		values[name] = unquoted(strings.TrimSpace(value))
	}
	return lookUp(func(name string) string { return values[name] }), nil
}

// unquoted returns a value without the quotes around it. No URL or list of hosts begins with one.
func unquoted(value string) string {
	if last := len(value) - 1; last > 0 && value[0] == value[last] && strings.ContainsRune(`"'`, rune(value[0])) {
		return unquoted(strings.TrimSpace(value[1:last]))
	}
	return value
}

// Encode returns what Decode reads. It holds the passwords.
func (s Settings) Encode() []byte {
	var data []byte
	for _, v := range s.variables() {
		if *v.value != "" {
			data = fmt.Appendf(data, "%s=%s\n", v.name, *v.value)
		}
	}
	return data
}

// Direct reports whether no request takes a proxy.
func (s Settings) Direct() bool { return s.https == "" && s.http == "" || s.except == everyHost }

// Over returns s if it names a proxy, or turns proxies off. Otherwise it returns the settings that fallback reads,
// with the NO_PROXY of s if there is one.
func (s Settings) Over(fallback func() (Settings, error)) (Settings, error) {
	if s.https != "" || s.http != "" || s.except == everyHost {
		return s, nil
	}
	other, err := fallback()
	other.except = cmp.Or(s.except, other.except)
	return other, err
}

// String names the proxies, without user and password.
func (s Settings) String() string {
	if s.Direct() {
		return "none"
	}
	var parts []string
	for _, v := range s.variables() {
		shown := *v.value
		if shown == "" {
			continue
		}
		if v.name != exceptVariable {
			shown = "(no URL)"
			if u, ok := parseURL(*v.value); ok {
				shown = redact(u)
			}
		}
		parts = append(parts, v.name+"="+shown)
	}
	return strings.Join(parts, " ")
}

// defaultPorts has the kinds of proxy that net/http knows.
var defaultPorts = map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}

// parseURL reads the URL of a proxy, and gives it a scheme and a port. It returns no error of url.Parse: those quote
// the password.
func parseURL(raw string) (*url.URL, bool) {
	if !strings.Contains(raw, "://") {
		raw = "http://" + raw
	}
	u, err := url.Parse(raw)
	if err != nil || u.Hostname() == "" || defaultPorts[u.Scheme] == "" {
		return nil, false
	}
	// A / ? or # in a password ends the host early. What stands before it would be dialled, and shown.
	if strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
		return nil, false
	}
	host := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme]))
	return &url.URL{Scheme: u.Scheme, User: u.User, Host: host}, true
}

// redact leaves out the user, too: some proxies take a token in its place.
func redact(u *url.URL) string { return u.Scheme + "://" + u.Host }
