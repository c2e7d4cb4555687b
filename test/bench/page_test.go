package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The next run of the bench writes the page anew, and would drop what somebody has changed only there.
func TestPageHasEachMethod(t *testing.T) {
	page, err := os.ReadFile("../../docs/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			_, section, _ := strings.Cut(string(page), fmt.Sprintf(begins, p.name)+"\n## ")
			_, belowTitle, _ := strings.Cut(section, "\n")
			method, _, _ := strings.Cut(belowTitle, "\n\n|")
			if method != p.method {
				t.Errorf("docs/benchmarks.md says:%s\n\nthe bench would write:%s", method, p.method)
			}
		})
	}
}
