package durable

import (
	"fmt"
	"os"
	"testing"
)

func TestReadNamed(t *testing.T) {
	if _, err := ReadNamed("/dev/zero", 1000); err == nil {
		t.Error("a file without an end is read")
	}
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	_, _ = in.WriteString("token")
	_ = in.Close()
	data, err := ReadNamed(fmt.Sprint("/dev/fd/", out.Fd()), int64(len("token")))
	if string(data) != "token" || err != nil {
		t.Errorf("a pipe has %q: %v", data, err)
	}
}
