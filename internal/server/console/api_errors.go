package console

import (
	"errors"
	"net/http"
	"strings"

	"sluice/internal/ui/change"
)

// apiPrefix begins the paths of the API. No other route has v1 second, so a deployment may be named api.
const apiPrefix = "/api/v1/"

func forAPI(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, apiPrefix) }

// An apiError is the body of each refusal of the API.
type apiError struct {
	Error *change.Problem `json:"error"`
}

// failAPI answers a request to the API with an error.
func failAPI(w http.ResponseWriter, err error) {
	r := refused(err)
	problem := &change.Problem{Code: change.CodeOf(r.status), Message: change.Sentence(r.Text)}
	errors.As(err, &problem)
	if r.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	answer(w, r.status, apiError{problem})
}

// apiMisses answers what no route of the API matches, which mux would do in plain text.
func apiMisses(mux *http.ServeMux) http.Handler {
	routed := func(r *http.Request, method string) bool {
		_, pattern := mux.Handler(&http.Request{Method: method, Host: r.Host, URL: r.URL})
		return pattern != ""
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !forAPI(r) || routed(r, r.Method) {
			mux.ServeHTTP(w, r)
			return
		}
		err := refuse(http.StatusNotFound, "The API has no such path.")
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
			if routed(r, method) {
				w.Header().Add("Allow", method)
				err = refuse(http.StatusMethodNotAllowed, "This path does not take this method.")
			}
		}
		failAPI(w, err)
	})
}
