package hand

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/getkin/kin-openapi/openapi3"
)

// A documented is a transport that fails if an answer of the API is not as the console's OpenAPI document says, or if
// the console has taken a request that is not.
type documented struct {
	next       http.RoundTripper
	router     *http.ServeMux
	operations map[string]*openapi3.Operation // by the patterns of router
	refusal    *openapi3.ResponseRef          // of what is no operation
	succeeded  sync.Map                       // has the patterns
}

func (d *desk) documented(next http.RoundTripper) *documented {
	d.w.t.Helper()
	answer, err := (&http.Client{Transport: next}).Get(d.url + "/api/v1/openapi.json")
	d.w.must(err)
	defer answer.Body.Close()
	document, err := openapi3.NewLoader().LoadFromIoReader(answer.Body)
	d.w.must(err)
	for _, schema := range document.Components.Schemas {
		forbidOtherMembers(schema)
	}
	checked := &documented{next: next, router: http.NewServeMux(), operations: map[string]*openapi3.Operation{},
		refusal: document.Components.Responses["NotFound"]}
	for path, item := range document.Paths.Map() {
		for method, operation := range item.Operations() {
			checked.router.Handle(method+" "+path, http.NotFoundHandler())
			checked.operations[method+" "+path] = operation
			for _, response := range operation.Responses.Map() {
				forbidOtherMembers(response.Value.Content.Get("application/json").Schema)
			}
		}
	}
	return checked
}

// forbidOtherMembers closes objects, which the document leaves open for later releases.
func forbidOtherMembers(ref *openapi3.SchemaRef) {
	if ref == nil {
		return
	}
	if len(ref.Value.Properties) > 0 {
		ref.Value.WithoutAdditionalProperties()
	}
	forbidOtherMembers(ref.Value.Items)
	for _, member := range ref.Value.Properties {
		forbidOtherMembers(member)
	}
}

func (d *documented) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := d.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(answer.Body)
	if err = errors.Join(err, answer.Body.Close()); err != nil {
		return nil, err
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	if err := d.check(r, answer, body); err != nil {
		return nil, fmt.Errorf("%s is not as documented: %w\n%.2000s", answer.Status, err, body)
	}
	return answer, nil
}

func (d *documented) check(r *http.Request, answer *http.Response, body []byte) error {
	_, pattern := d.router.Handler(r)
	operation, response := d.operations[pattern], d.refusal
	if operation != nil {
		response = operation.Responses.Status(answer.StatusCode)
	}
	if response == nil {
		return errors.New("no such status")
	}
	for name := range response.Value.Headers {
		if answer.Header.Get(name) == "" {
			return fmt.Errorf("no header %s", name)
		}
	}
	err := conforms(response.Value.Content.Get(answer.Header.Get("Content-Type")), bytes.NewReader(body))
	if err != nil || answer.StatusCode >= http.StatusBadRequest {
		return err
	}
	d.succeeded.Store(pattern, true)
	return checkRequest(operation, r)
}

func checkRequest(operation *openapi3.Operation, r *http.Request) error {
	for name := range r.URL.Query() {
		if operation.Parameters.GetByInAndName(openapi3.ParameterInQuery, name) == nil {
			return fmt.Errorf("no parameter %s", name)
		}
	}
	if operation.RequestBody == nil || operation.RequestBody.Value.Content["application/json"] == nil {
		return nil
	}
	sent, err := r.GetBody()
	if err != nil {
		return err
	}
	return conforms(operation.RequestBody.Value.Content["application/json"], sent)
}

func conforms(media *openapi3.MediaType, body io.Reader) error {
	if media == nil {
		return errors.New("no such type of content")
	}
	var value any
	if err := json.NewDecoder(body).Decode(&value); err != nil {
		return err
	}
	return media.Schema.Value.VisitJSON(value)
}
