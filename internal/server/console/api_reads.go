package console

import (
	_ "embed"
	"net/http"
	"slices"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/contract"
	"sluice/internal/ui/fleet"
)

// readRoutes are those of the API that answer what pages show, to the same roles.
var readRoutes = []route{
	{"GET /api/v1/openapi.json", "", false, (*Console).apiDocument},
	readRoute("GET /api/v1/{fleet}/me", contract.RoleViewer, (*Console).apiMe),
	readRoute("GET /api/v1/{fleet}/overview", contract.RoleViewer, (*Console).apiOverview),
	readRoute("GET /api/v1/{fleet}/boxes", contract.RoleViewer, fromFresh(apiBoxes)),
	readRoute("GET /api/v1/{fleet}/boxes/{box}", contract.RoleViewer, fromFresh(apiBox)),
	readRoute("GET /api/v1/{fleet}/boxes/{box}/logs", contract.RoleBuild, (*Console).apiLogs),
	readRoute("GET /api/v1/{fleet}/channels", contract.RoleViewer, fromFresh(apiChannels)),
	readRoute("GET /api/v1/{fleet}/channels/{component}/{channel}", contract.RoleViewer, fromFresh(apiChannel)),
	readRoute("GET /api/v1/{fleet}/kinds", contract.RoleViewer, fromFresh(apiKinds)),
	readRoute("GET /api/v1/{fleet}/kinds/{kind}", contract.RoleViewer, fromFresh(apiKind)),
	readRoute("GET /api/v1/{fleet}/history", contract.RoleViewer, fromFresh(apiHistory)),
	readRoute("GET /api/v1/{fleet}/invitations", contract.RoleOwner, fromFresh(apiInvitations)),
	readRoute("GET /api/v1/{fleet}/people", contract.RoleOwner, (*Console).apiPeople),
}

//go:embed openapi.json
var openAPI []byte

func (c *Console) apiDocument(w http.ResponseWriter, _ *http.Request, _ visitor) error {
	send(w, http.StatusOK, "application/json", openAPI)
	return nil
}

// An apiRead returns the body of an answer.
type apiRead func(c *Console, r *http.Request, who visitor) (any, error)

func readRoute(pattern string, least contract.Role, read apiRead) route {
	return route{pattern, least, false, func(c *Console, w http.ResponseWriter, r *http.Request, who visitor) error {
		body, err := read(c, r, who)
		if err != nil {
			return err
		}
		// This encoder writes no list as null. The log of a service may have any bytes.
		data, err := json.Marshal(body, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
		if err != nil {
			return err
		}
		send(w, http.StatusOK, "application/json", append(data, '\n'))
		return nil
	}}
}

// freshReading refuses a stale reading: a script would take what was for what is.
func (c *Console) freshReading(r *http.Request, who visitor) (*fleet.Reading, error) {
	reading, err := c.reading(r.Context(), who)
	if err == nil && reading.WhyStale() != "" {
		return nil, refuse(http.StatusServiceUnavailable, "%s: %s", fleet.Unreadable, reading.WhyStale())
	}
	return reading, err
}

// fromFresh makes a read of what needs nothing but the deployment.
func fromFresh(of func(*fleet.Reading, *http.Request, visitor) (any, error)) apiRead {
	return func(c *Console, r *http.Request, who visitor) (any, error) {
		reading, err := c.freshReading(r, who)
		if err != nil {
			return nil, err
		}
		return of(reading, r, who)
	}
}

func (c *Console) apiMe(_ *http.Request, who visitor) (any, error) {
	return fleet.People(map[contract.Digest]contract.Token{who.hash: who.Token})[0], nil
}

// apiOverview also answers from a stale reading, which it says, and calls trouble.
func (c *Console) apiOverview(r *http.Request, who visitor) (any, error) {
	reading, err := c.reading(r.Context(), who)
	if err != nil {
		return nil, err
	}
	return reading.Overview(who.Token), nil
}

func apiBoxes(reading *fleet.Reading, r *http.Request, _ visitor) (any, error) {
	query, err := fleet.ParseQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return reading.Find(query), nil
}

func apiBox(reading *fleet.Reading, r *http.Request, who visitor) (any, error) {
	return reading.Box(contract.Label(r.PathValue("box")), who.Token)
}

func (c *Console) apiLogs(r *http.Request, who visitor) (any, error) {
	if _, err := c.freshReading(r, who); err != nil {
		return nil, err
	}
	return c.logsOf(r.Context(), who, contract.Label(r.PathValue("box")))
}

func apiChannels(reading *fleet.Reading, _ *http.Request, _ visitor) (any, error) {
	return struct {
		Channels []fleet.Channel `json:"channels"`
	}{reading.Channels}, nil
}

func apiChannel(reading *fleet.Reading, r *http.Request, _ visitor) (any, error) {
	return reading.Channel(targetOf(r))
}

func apiKinds(reading *fleet.Reading, _ *http.Request, _ visitor) (any, error) {
	var list struct {
		Kinds []fleet.Kind `json:"kinds"`
	}
	for _, name := range reading.KindNames() {
		kind, err := reading.Kind(name)
		if err != nil {
			return nil, err
		}
		list.Kinds = append(list.Kinds, kind)
	}
	return list, nil
}

func apiKind(reading *fleet.Reading, r *http.Request, _ visitor) (any, error) {
	return reading.Kind(contract.Channel(r.PathValue("kind")))
}

func apiHistory(reading *fleet.Reading, r *http.Request, _ visitor) (any, error) {
	query := r.URL.Query()
	page, err := fleet.ParsePage(query)
	if err != nil {
		return nil, err
	}
	return reading.History(contract.Target{Component: contract.Component(query.Get("component")),
		Channel: contract.Channel(query.Get("channel"))}, page), nil
}

func apiInvitations(reading *fleet.Reading, _ *http.Request, _ visitor) (any, error) {
	newestFirst := slices.Clone(reading.Invitations)
	slices.Reverse(newestFirst)
	return struct {
		Invitations []fleet.Invitation `json:"invitations"`
	}{newestFirst}, nil
}

func (c *Console) apiPeople(r *http.Request, who visitor) (any, error) {
	tokens, err := c.tokens(r.Context(), who.fleet)
	return struct {
		People []fleet.Person `json:"people"`
	}{fleet.People(tokens)}, err
}
