package console

import (
	"cmp"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/ui/fleet"
	"sluice/internal/ui/pages"
)

// viewRoutes are the pages of a deployment.
var viewRoutes = slices.Concat(
	pageRoutes("GET /{fleet}/{$}", contract.RoleViewer, fromReading(overviewOf)),
	pageRoutes("GET /{fleet}/boxes", contract.RoleViewer, fromReading(boxesOf)),
	pageRoutes("GET /{fleet}/boxes/{box}", contract.RoleViewer, fromReading(boxOf)),
	pageRoutes("GET /{fleet}/boxes/{box}/logs", contract.RoleBuild, (*Console).logsView),
	pageRoutes("GET /{fleet}/invite", contract.RoleOwner, fromReading(inviteOf)),
	pageRoutes("GET /{fleet}/releases", contract.RoleViewer, fromReading(releasesOf)),
	pageRoutes("GET /{fleet}/releases/{component}/{channel}", contract.RoleViewer, fromReading(rolloutOf)),
	pageRoutes("GET /{fleet}/values", contract.RoleViewer, fromReading(valuesOf)),
	pageRoutes("GET /{fleet}/history", contract.RoleViewer, orPrinted(fromReading(historyOf))),
	pageRoutes("GET /{fleet}/people", contract.RoleOwner, (*Console).peopleView),
	pageRoutes("GET /{fleet}/{verb}", contract.RoleViewer, orPrinted(fromReading(formerPageOf))),
)

// recentEvents is how many a page shows that is about something else.
const recentEvents = 5

// fromReading makes a view of what needs nothing but the deployment.
func fromReading(of func(*fleet.Reading, *http.Request, visitor) (pages.Content, error)) view {
	return func(c *Console, r *http.Request, who visitor) (pages.Content, error) {
		reading, err := c.reading(r.Context(), who)
		if err != nil {
			return nil, err
		}
		return of(reading, r, who)
	}
}

func recent(reading *fleet.Reading, of contract.Target) []fleet.Event {
	events := reading.History(of, 1).Events
	return events[:min(len(events), recentEvents)]
}

func overviewOf(reading *fleet.Reading, _ *http.Request, who visitor) (pages.Content, error) {
	return pages.Overview{Overview: reading.Overview(who.Token), Recent: recent(reading, contract.Target{})}, nil
}

func boxesOf(reading *fleet.Reading, r *http.Request, _ visitor) (pages.Content, error) {
	query, err := fleet.ParseQuery(r.URL.Query())
	return boxesPage(reading, query), err
}

func boxesPage(reading *fleet.Reading, query fleet.Query) pages.Boxes {
	return pages.Boxes{BoxList: reading.Find(query), Query: query, Counts: reading.Counts, Kinds: reading.KindNames()}
}

func boxOf(reading *fleet.Reading, r *http.Request, who visitor) (pages.Content, error) {
	box, err := reading.Box(contract.Label(r.PathValue("box")), who.Token)
	return pages.Box{Box: box}, err
}

func (c *Console) logsView(r *http.Request, who visitor) (pages.Content, error) {
	label := contract.Label(r.PathValue("box"))
	logs, err := c.logsOf(r.Context(), who, label)
	return pages.Logs{Label: label, Text: logs.Text, Said: logs.Why}, err
}

func inviteOf(reading *fleet.Reading, _ *http.Request, _ visitor) (pages.Content, error) {
	invitations := slices.Clone(reading.Invitations)
	slices.Reverse(invitations)
	ready := slices.ContainsFunc(reading.Channels, func(c fleet.Channel) bool { return c.Component == layout.Pipeline })
	return pages.Invite{Ready: ready, Kinds: reading.KindNames(),
		Invitations: invitations[:min(len(invitations), fleet.PageSize)]}, nil
}

func releasesOf(reading *fleet.Reading, _ *http.Request, _ visitor) (pages.Content, error) {
	return pages.Releases{Channels: slices.DeleteFunc(slices.Clone(reading.Channels), fleet.Channel.IsSetup)}, nil
}

func targetOf(r *http.Request) contract.Target {
	return contract.Target{Component: contract.Component(r.PathValue("component")),
		Channel: contract.Channel(r.PathValue("channel"))}
}

func rolloutOf(reading *fleet.Reading, r *http.Request, who visitor) (pages.Content, error) {
	target := targetOf(r)
	channel, err := reading.Channel(target)
	troubles := slices.DeleteFunc(reading.Overview(who.Token).Troubles, func(cause fleet.Cause) bool {
		ofValues := channel.IsSetup() && cause.Remedy == fleet.SetValues && cause.Kind == target.Channel
		return cause.Target() != target && !ofValues
	})
	return pages.Rollout{Channel: channel, Troubles: troubles, Recent: recent(reading, target)}, err
}

func valuesOf(reading *fleet.Reading, r *http.Request, _ visitor) (pages.Content, error) {
	return valuesPage(reading, contract.Channel(r.URL.Query().Get("kind")))
}

func valuesPage(reading *fleet.Reading, name contract.Channel) (pages.Content, error) {
	kinds := reading.KindNames()
	if name == "" && len(kinds) > 0 && !slices.Contains(kinds, verb.DefaultChannel) {
		name = kinds[0]
	}
	kind, err := reading.Kind(cmp.Or(name, verb.DefaultChannel))
	if err != nil {
		return nil, err
	}
	setup, err := reading.Channel(contract.Target{Component: layout.Box, Channel: kind.Kind})
	return pages.Values{Kind: kind, Kinds: kinds, Setup: setup, Components: componentsOf(reading, kind.Follows)}, err
}

// componentsOf returns what is promoted, and what is followed although it is not: that may be mistyped.
func componentsOf(reading *fleet.Reading, follows map[contract.Component]contract.Channel) []pages.Component {
	var components []pages.Component
	add := func(name contract.Component, channel contract.Channel) {
		i := slices.IndexFunc(components, func(c pages.Component) bool { return c.Name == name })
		if i < 0 {
			components = append(components, pages.Component{Name: name, Channels: []contract.Channel{channel}})
		} else if !slices.Contains(components[i].Channels, channel) {
			components[i].Channels = append(components[i].Channels, channel)
		}
	}
	for _, channel := range reading.Channels {
		if !channel.IsSetup() {
			add(channel.Component, channel.Channel)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(follows)) {
		add(name, follows[name])
	}
	return components
}

// historyOf also knows the parameters of release a235723, of and box.
func historyOf(reading *fleet.Reading, r *http.Request, who visitor) (pages.Content, error) {
	query := r.URL.Query()
	if label := query.Get("box"); label != "" {
		box, err := reading.Box(contract.Label(label), who.Token)
		return pages.Box{Box: box}, err
	}
	of := contract.Target{Component: contract.Component(cmp.Or(query.Get("component"), query.Get("of"))),
		Channel: contract.Channel(query.Get("channel"))}
	page, err := fleet.ParsePage(query)
	return pages.History{EventList: reading.History(of, page), Of: of, Components: componentsOf(reading, nil)}, err
}

func (c *Console) peopleView(r *http.Request, who visitor) (pages.Content, error) {
	tokens, err := c.tokens(r.Context(), who.fleet)
	return pages.People{People: fleet.People(tokens)}, err
}

// orPrinted shows what the command prints for those addresses of release a235723 that no page stands for, such as
// /shops/status?json=true. The command refuses all that would change something.
func orPrinted(page view) view {
	return func(c *Console, r *http.Request, who visitor) (pages.Content, error) {
		query := r.URL.Query()
		args := []string{path.Base(r.URL.Path)}
		if !query.Has("json") && !query.Has("check") && args[0] != "trust" {
			return page(c, r, who)
		}
		for _, name := range slices.Sorted(maps.Keys(query)) {
			if name != "of" {
				args = append(args, "-"+name+"="+query.Get(name))
			}
		}
		shown, err := c.look(r.Context(), who, slices.Concat(args, []string{"--"}, strings.Fields(query.Get("of"))))
		return pages.Printed{Verb: args[0], Text: shown.text, Said: shown.said}, err
	}
}

// formerPageOf answers the addresses of release a235723, which were command lines: /shops/why?of=shop-7.
func formerPageOf(reading *fleet.Reading, r *http.Request, who visitor) (pages.Content, error) {
	query := r.URL.Query()
	name, of := r.PathValue("verb"), query.Get("of")
	switch label := cmp.Or(query.Get("box"), of); {
	case name == "status" && of == "" && !query.Has("all") && !query.Has("channel"):
		return overviewOf(reading, r, who)
	case name == "status":
		return boxesPage(reading, fleet.Query{Words: strings.TrimSpace(of + " " + query.Get("channel"))}), nil
	case name == "why" && of != "", name == "set" && query.Get("box") != "":
		box, err := reading.Box(contract.Label(path.Base(label)), who.Token)
		return pages.Box{Box: box}, err
	case name == "set":
		return valuesPage(reading, contract.Channel(query.Get("channel")))
	}
	return nil, refuse(http.StatusNotFound, "There is no such page.")
}
