package image

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"sluice/test/golden"
	"sluice/test/oci"
)

// pull writes an image of a registry in memory. answer writes what that says to all but the first question.
func pull(t *testing.T, dir string, answer func(io.Writer, *http.Request)) error {
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			for in := bufio.NewReader(server); ; {
				request, err := http.ReadRequest(in)
				if err != nil {
					return
				}
				if request.URL.Path == "/v2/" {
					reply(server, request, nil)
				} else {
					answer(server, request)
				}
			}
		}()
		return client, nil
	}
	usual := remote.DefaultTransport
	defer func() { remote.DefaultTransport = usual }()
	remote.DefaultTransport = &http.Transport{DialContext: dial, DialTLSContext: dial, DisableKeepAlives: true}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	image, err := Open(ctx, "example.com/web:1", dir)
	if err == nil {
		err = image.Variants["linux-amd64"].Write(ctx, dir)
	}
	if ctx.Err() != nil {
		t.Error("it waits for ever")
	}
	return err
}

func reply(to io.Writer, request *http.Request, body []byte) {
	fmt.Fprintf(to, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(body))
	if request.Method != http.MethodHead {
		_, _ = to.Write(body)
	}
}

func TestBadRegistries(t *testing.T) {
	for _, variable := range []string{"HOME", "DOCKER_CONFIG", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"} {
		t.Setenv(variable, t.TempDir())
	}
	layout := oci.Layout(t.TempDir())
	overstated := overstatedBomb(t, layout)
	for name, answer := range map[string]func(io.Writer, *http.Request){
		"it never answers": func(io.Writer, *http.Request) {},
		"it stalls": func(to io.Writer, _ *http.Request) {
			fmt.Fprint(to, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{")
		},
		"a manifest without end": func(to io.Writer, _ *http.Request) {
			if _, err := fmt.Fprint(to, "HTTP/1.1 200 OK\r\n\r\n", strings.Repeat(" ", 2*maxDocument)); err == nil {
				t.Error("it is read beyond the limit")
			}
		},
		"a layer that is smaller than it says": func(to io.Writer, request *http.Request) {
			d := overstated
			if digest, err := v1.NewHash(path.Base(request.URL.Path)); err == nil {
				d.Digest = digest
			}
			blob, _ := os.ReadFile(layout.Path(d))
			reply(to, request, blob)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var err error
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) { err = pull(t, dir, answer) })
			if errors.Is(err, errOutside) {
				t.Error("the layer is unpacked")
			}
			golden.Refusal(t, err, true)
		})
	}
}
