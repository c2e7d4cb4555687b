package bucket

import (
	"bytes"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// A Habit stands in for one way in which a provider differs from the real server behind it.
type Habit func(server http.Handler) http.Handler

// With returns the address of a stand-in for a provider with these habits. The first sees a request first.
func (s Server) With(t testing.TB, habits ...Habit) string {
	var handler http.Handler = &httputil.ReverseProxy{ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: s.Address})
			r.Out.Host = r.In.Host // which is signed
		}}
	for i := range habits {
		handler = habits[len(habits)-1-i](handler)
	}
	front := httptest.NewServer(handler)
	t.Cleanup(front.Close)
	return front.Listener.Addr().String()
}

// RefusesWrites answers the writes that match with an error.
func RefusesWrites(status int, code string, matches func(*http.Request) bool) Habit {
	return func(server http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut || !matches(r) {
				server.ServeHTTP(w, r)
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			refuse(w, status, code)
		})
	}
}

// UnquotedETags is Ceph: in a write, no quoted ETag matches.
var UnquotedETags = RefusesWrites(http.StatusPreconditionFailed, "PreconditionFailed", func(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("If-Match"), `"`)
})

// NoConditions is Backblaze B2: it says that conditional writes are not implemented.
var NoConditions = RefusesWrites(http.StatusNotImplemented, "NotImplemented", func(r *http.Request) bool {
	return r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != ""
})

// OneWriteASecond is Cloudflare R2. It is stricter: a write whose condition fails counts, too.
func OneWriteASecond(server http.Handler) http.Handler {
	var mu sync.Mutex
	written := map[string]time.Time{}
	return RefusesWrites(http.StatusTooManyRequests, "TooManyRequests", func(r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(written[r.URL.Path]) < time.Second {
			return true
		}
		written[r.URL.Path] = time.Now()
		return false
	})(server)
}

// HidesMissing is AWS: it tells that an object does not exist only to a user who may list the bucket.
func HidesMissing(server http.Handler) http.Handler {
	mayList := func(r *http.Request) bool {
		bucket, _, _ := strings.Cut(r.URL.Path[1:], "/")
		list := httptest.NewRequestWithContext(r.Context(), http.MethodGet, "/"+bucket+"?list-type=2&max-keys=1", nil)
		answer := httptest.NewRecorder()
		server.ServeHTTP(answer, signedAs(r, list))
		return answer.Code == http.StatusOK
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		server.ServeHTTP(answer, r)
		if answer.Code == http.StatusNotFound && r.Method == http.MethodGet && !mayList(r) {
			refuse(w, http.StatusForbidden, "AccessDenied")
			return
		}
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w)
	})
}

// Ignores is a server that writes whatever these headers say, as Garage does, and Google Cloud Storage with ETags.
func Ignores(headers ...string) Habit {
	return func(server http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut {
				server.ServeHTTP(w, r)
				return
			}
			data, err := payload(r)
			if err != nil {
				refuse(w, http.StatusBadRequest, "IncompleteBody")
				return
			}
			write := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.Path, bytes.NewReader(data))
			for _, name := range []string{"If-Match", "If-None-Match"} {
				if value := r.Header.Get(name); value != "" {
					write.Header.Set(name, value)
				}
			}
			for _, name := range headers {
				write.Header.Del(name)
			}
			server.ServeHTTP(w, signedAs(r, write))
		})
	}
}

// signedAs signs a request for the user who has signed another.
func signedAs(original, r *http.Request) *http.Request {
	_, credential, _ := strings.Cut(original.Header.Get("Authorization"), "Credential=")
	user, _, _ := strings.Cut(credential, "/")
	r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	return signer.SignV4(*r, user, Secret(user), "", region)
}
