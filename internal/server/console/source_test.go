package console

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestOutputIsNotLostToALateReader(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if _, err := w.WriteString("last words"); err != nil {
		t.Fatal(err)
	}
	if err := r.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	if (&source{file: r, to: &got}).copy(); got.String() != "last words" {
		t.Errorf("it has read %q", got.String())
	}
}
