package repo

import (
	"sluice/internal/contract"
	"sluice/internal/status"
)

// A Scope limits what an actor may promote and read, whatever the keys may. The zero value limits nothing.
type Scope struct {
	Only     []contract.Target // empty: any
	NoSetups bool              // a build server does not say what boxes run

	readsLogs func(contract.Target) bool // nil: of all
}

// ScopeOf returns the limits of a user of a console.
func ScopeOf(user contract.Token) Scope {
	scope := Scope{Only: user.Only, NoSetups: user.Role == contract.RoleBuild}
	if !user.ReadsAllLogs() {
		scope.readsLogs = user.ReadsLogs
	}
	return scope
}

// ReadsAllLogs reports whether the actor may read what any service has logged.
func (s Scope) ReadsAllLogs() bool { return s.readsLogs == nil }

// redact takes the log lines out of a heartbeat that the actor may not read. A snapshot hands out no other heartbeat,
// so no verb has to think of it.
func (s Scope) redact(beat status.Heartbeat) status.Heartbeat {
	if s.ReadsAllLogs() {
		return beat
	}
	return beat.WithoutLogs(s.readsLogs)
}
