package console

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/go-json-experiment/json"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
)

// maxRequest is the most bytes of a change.Request. In JSON, a byte of a secret takes up to six.
const maxRequest = 8 * contract.MaxSecret

// changeRoutes are those of the API that change something.
var changeRoutes = []route{
	{"POST /api/v1/{fleet}/uploads", contract.RoleBuild, false, (*Console).apiUpload},
	{"POST /api/v1/{fleet}/changes", contract.RoleBuild, false, (*Console).apiPropose},
	{"GET /api/v1/{fleet}/changes/{id}", contract.RoleBuild, false, (*Console).apiChange},
	{"POST /api/v1/{fleet}/changes/{id}/commit", contract.RoleBuild, false, (*Console).apiDecide},
	{"DELETE /api/v1/{fleet}/changes/{id}", contract.RoleBuild, false, (*Console).apiDecide},
}

func (c *Console) apiUpload(w http.ResponseWriter, r *http.Request, who visitor) error {
	name := r.URL.Query().Get("name")
	if name == "" {
		return &change.Problem{Code: change.Invalid, Field: "name", Message: "Give the name of the file: ?name=FILE."}
	}
	id, err := c.keepBody(w, r, who)
	if err != nil {
		return err
	}
	answer(w, http.StatusCreated, change.Upload{ID: id, Name: harmless(name)})
	return nil
}

func (c *Console) apiPropose(w http.ResponseWriter, r *http.Request, who visitor) error {
	request, err := c.readRequest(w, r)
	if err != nil {
		return err
	}
	state, err := c.propose(r.Context(), who, addressOf(r, who), request)
	if err != nil {
		return err
	}
	if state.Problem != nil {
		return state.Problem
	}
	w.Header().Set("Location", apiPrefix+who.fleet+"/changes/"+state.ID)
	answer(w, http.StatusCreated, state)
	return nil
}

// readRequest decodes a request strictly. Its errors quote nothing of a value, which may be a secret.
func (c *Console) readRequest(w http.ResponseWriter, r *http.Request) (request change.Request, _ error) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(c.stall))
	data, err := io.ReadAll(io.LimitReader(r.Body, maxRequest+1))
	_ = control.SetReadDeadline(time.Time{})
	switch {
	case err != nil:
		return request, refuse(http.StatusBadRequest, "The request did not arrive whole.")
	case len(data) > maxRequest:
		return request, refuse(http.StatusRequestEntityTooLarge, "A request has at most %d bytes.", maxRequest)
	}
	if err = contract.DecodeKnown(data, &request); err == nil {
		return request, nil
	}
	problem := &change.Problem{Code: change.Invalid, Message: "The request must be one object of JSON."}
	var wrong *json.SemanticError
	if errors.As(err, &wrong) && wrong.JSONPointer != "" {
		problem.Field = slices.Collect(wrong.JSONPointer.Tokens())[0]
		problem.Message = "This member has the wrong type."
		if errors.Is(err, json.ErrUnknownName) {
			problem.Message = "There is no such member."
		}
	}
	return request, problem
}

func (c *Console) apiChange(w http.ResponseWriter, r *http.Request, who visitor) error {
	state, _, err := c.changeOf(who, r.PathValue("id"))
	if err != nil {
		return err
	}
	answer(w, http.StatusOK, state)
	return nil
}

// apiDecide commits or discards a change. A commit that has failed has the status of its problem, so that no script
// takes it for a success.
func (c *Console) apiDecide(w http.ResponseWriter, r *http.Request, who visitor) error {
	yes := r.Method == http.MethodPost
	state, err := c.decide(r.Context(), who, r.PathValue("id"), yes)
	if err != nil {
		return err
	}
	if yes && state.Problem != nil {
		return state.Problem
	}
	answer(w, http.StatusOK, state)
	return nil
}
