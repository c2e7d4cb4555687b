package surface

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"aead.dev/minisign"

	"sluice/test/released"
	"sluice/test/sample"
)

// A flag that is there may mean something else, or have become required. So the first release's manual is typed.
func TestManualOfFirstRelease(t *testing.T) {
	t.Run("today", func(t *testing.T) {
		t.Parallel()
		bin, err := todaysBin()
		must(t, err)
		typeManual(t, bin, true, readListings(t, released.All...))
	})
	if sample.Exhaustive() { // this shows that the script is right
		t.Run(released.FirstFormat.Commit, func(t *testing.T) {
			typeManual(t, released.FirstFormat.Tree(t).Bin(""), false, readListings(t, released.FirstFormat))
		})
	}
}

// helloFunction writes the README's service, in a version.
const helloFunction = `hello() {
	mkdir -p hello/bin hello/units
	printf '#!/bin/sh\n[ "$1" = version ] && { echo hello %s; exit; }\nexec sleep infinity\n' "$1" >hello/bin/hello
	chmod +x hello/bin/hello
	printf '%s\n' '[Service]' ExecStart=/opt/sluice/hello/current/bin/hello DynamicUser=yes \
		'[Install]' WantedBy=multi-user.target >hello/units/hello.service
	printf '{"component": "hello", "version": "%s", "version_command": ["bin/hello", "version"],
		"units": {"enable": ["hello.service"], "restart": [{"unit": "hello.service"}]}}' "$1" >hello/manifest.json
}
`

// A step is a command of the script, and what must come of it.
type step struct {
	command string
	status  int
	says    []string
	output  string
}

func readManual(t *testing.T, today bool) []step {
	script, err := os.ReadFile("testdata/first-release.txt")
	must(t, err)
	var steps []step
	for line := range strings.Lines(string(script)) {
		line, onlyToday := strings.CutPrefix(strings.TrimSpace(line), "now ")
		if line == "" || line[0] == '#' || onlyToday && !today {
			continue
		}
		switch directive, rest, _ := strings.Cut(line, " "); directive {
		case "$":
			steps = append(steps, step{command: rest})
		case "exit":
			steps[len(steps)-1].status, err = strconv.Atoi(rest)
			must(t, err)
		case ">":
			steps[len(steps)-1].says = append(steps[len(steps)-1].says, rest)
		case "json":
			steps[len(steps)-1].output = rest
		default:
			t.Fatalf("unknown line: %s", line)
		}
	}
	return steps
}

func typeManual(t *testing.T, bin string, today bool, promised listing) {
	folder := t.TempDir()
	must(t, os.Chmod(filepath.Dir(folder), 0o755)) // a bundle's version command runs as nobody
	pipelines, err := filepath.Glob(filepath.Join(bin, "sluice_*.tar.zst"))
	if err != nil || len(pipelines) == 0 {
		t.Fatalf("%s has no bundle of the pipeline: %v", bin, err)
	}
	vendor := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(folder, "releases"))))
	defer vendor.Close()
	shell := func(command string) *exec.Cmd {
		c := exec.Command("bash", "-c", helloFunction+command)
		c.Dir = folder
		c.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + folder, "VENDOR=" + vendor.URL,
			"PIPELINE=" + pipelines[len(pipelines)-1], "SLUICE_STORE=file://" + filepath.Join(folder, "bucket"),
			"SLUICE_KEY=" + filepath.Join(folder, "operator.key")}
		return c
	}
	if status, out := run(t, shell("hello 2.0 && mkdir -p releases/2.0 && cd releases/2.0 && "+
		"sluice bundle ../../hello")); status != 0 {
		t.Fatal(out)
	}
	signRelease(t, folder, "2.0")
	for _, s := range readManual(t, today) {
		var stdout, stderr bytes.Buffer
		c := shell(s.command)
		c.Stdout = &stdout
		c.Stderr = &stderr
		err := c.Run()
		printed := stdout.String() + stderr.String()
		unsaid := func(text string) bool { return !strings.Contains(printed, text) }
		if c.ProcessState.ExitCode() != s.status || slices.ContainsFunc(s.says, unsaid) {
			t.Errorf("$ %s\n%s\n%v; want exit status %d and %q", s.command, printed, err, s.status, s.says)
		} else if s.output != "" {
			checkOutput(t, s, stdout.Bytes(), promised)
		}
	}
}

// signRelease does what a vendor does with the one bundle in releases/TAG.
func signRelease(t *testing.T, folder, tag string) {
	bundles, err := filepath.Glob(filepath.Join(folder, "releases", tag, "*"))
	must(t, err)
	bundle, err := os.ReadFile(bundles[0])
	must(t, err)
	public, private, err := minisign.GenerateKey(nil)
	must(t, err)
	publicText, err := public.MarshalText()
	must(t, err)
	sums := fmt.Sprintf("%x  %s\n", sha256.Sum256(bundle), filepath.Base(bundles[0]))
	writeFiles(t, folder, map[string]string{
		"vendor.pub":                              string(publicText),
		"releases/latest.txt":                     tag + "\n",
		"releases/" + tag + "/SHA256SUMS":         sums,
		"releases/" + tag + "/SHA256SUMS.minisig": string(minisign.Sign(private, []byte(sums))),
	})
}

// checkOutput holds what a verb has really printed against the listing, which was read from the source.
func checkOutput(t *testing.T, s step, printed []byte, promised listing) {
	var value any
	if err := json.Unmarshal(printed, &value); err != nil {
		t.Errorf("$ %s: %v: %s", s.command, err, printed)
		return
	}
	root := ""
	if s.output == "why -json" {
		root = "[]"
	}
	prefix := "output " + s.output + ": "
	checked := 0
	for _, line := range promised.after(prefix) {
		path, fact, _ := strings.Cut(line, " ")
		values := valuesAt(value, root+path)
		checked += len(values)
		parents := valuesAt(value, root+path[:strings.LastIndex(path, ".")])
		if fact == "always" && len(values) != len(slices.DeleteFunc(parents, func(v any) bool { return v == nil })) {
			t.Errorf("$ %s: %s is missing", s.command, path)
		}
		for _, v := range values {
			if !promised[prefix+path+" "+jsonKind(v)] {
				t.Errorf("$ %s: %s is %s", s.command, path, jsonKind(v))
			}
		}
	}
	if checked == 0 {
		t.Errorf("$ %s: it has nothing of output %q", s.command, s.output)
	}
}

// valuesAt returns all values at a path of a listing.
func valuesAt(value any, path string) []any {
	if path == "" {
		return []any{value}
	}
	end := 1 + strings.IndexAny(path[1:]+".", ".[")
	var inner []any
	switch container := value.(type) {
	case []any:
		if path[:end] == "[]" {
			inner = container
		}
	case map[string]any:
		for name, member := range container {
			if path[:end] == ".*" || path[:end] == "."+name {
				inner = append(inner, member)
			}
		}
	}
	var values []any
	for _, v := range inner {
		values = append(values, valuesAt(v, path[end:])...)
	}
	return values
}

func jsonKind(value any) string {
	switch value.(type) {
	case string:
		return "string"
	case float64:
		return "number"
	case bool:
		return "boolean"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "null"
}

// The unit of the first release's guide starts `door`, with the store in a variable.
func TestDoorOfFirstRelease(t *testing.T) {
	t.Parallel()
	today := todaysBuild(t)
	bucket := t.TempDir()
	writeFiles(t, bucket, map[string]string{"control/serial": "1\n"})
	withStore := func(words ...string) *exec.Cmd {
		c := today.command(bucket, words...)
		c.Env = append(c.Env, "SLUICE_STORE=file://"+bucket)
		return c
	}
	token, err := withStore("sluice", "door", "token", "box-1").Output()
	must(t, err)
	door := startServer(t, withStore("door", "-poll", "250ms", "-grace", "30s"))
	for token, want := range map[string]int{strings.TrimSpace(string(token)): http.StatusOK, "": http.StatusUnauthorized} {
		if status, body := door.request(http.MethodGet, door.url+"/control/serial", token); status != want {
			t.Errorf("%d, want %d: %s", status, want, body)
		}
	}
}
