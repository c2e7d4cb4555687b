package main

import (
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// before is a time before the moment of all screens.
func before(d time.Duration) contract.Time { return contract.At(moment.Add(-d)) }

var changes = []status.Change{
	{Component: "hello", Channel: "stable", Action: "promote", To: "1.4.1", By: "ann@laptop",
		At: before(40 * 24 * time.Hour), Took: 11},
	{Component: "sluice", Channel: "stable", Action: "promote", From: "0.9.1", To: "0.9.2", By: "ann@laptop",
		At: before(12 * 24 * time.Hour), Took: 12},
	{Component: "hello", Channel: "canary", Action: "promote", From: "1.4.1", To: "1.5.0", By: "build@ci-7.example.com",
		At: before(4 * 24 * time.Hour), Took: 1},
	{Component: "hello", Channel: "stable", Action: "promote", From: "1.4.1", To: "1.5.0", By: "ann@laptop",
		At: before(3 * time.Hour), Took: 2, Failed: 3, Why: crash},
	{Component: "hello", Channel: "stable", Action: "rollback", From: "1.5.0", To: "1.4.1", By: "bob@desk",
		At: before(2 * time.Hour), Took: 11},
	{Component: "box", Channel: "stable", Action: "promote", From: "2030-05-01.0907.k3xq7a", To: "2030-05-06.0600.abcdef",
		By: "bob@desk", At: before(time.Hour), Took: 12},
}

var acts = []status.Act{
	{At: before(20 * 24 * time.Hour), By: "ann@laptop", Kind: contract.ActUserLetIn, Names: []contract.Label{"bob"},
		Role: contract.RoleOwner},
	{At: before(150 * time.Minute), By: "bob", Kind: contract.ActPaused, Component: "hello", Channel: "stable",
		Version: "1.5.0"},
	{At: before(time.Minute), By: "bob", Kind: contract.ActBoxForgotten, Names: []contract.Label{"shop-3"}},
}

var endings = []status.BoxChange{
	ending("sluice", "0.9.2", 12*24*time.Hour, outcome.Applied, ""),
	ending("hello", "1.5.0", 3*time.Hour, outcome.RolledBack, crash),
	ending("hello", "1.4.1", 2*time.Hour, outcome.Noted, ""),
	ending("hello", "1.5.1", time.Minute, outcome.Deferred, "window: it waits for Sunday 02:00 CET"),
}

func ending(c contract.Component, v contract.Version, ago time.Duration, how outcome.Outcome,
	why string) status.BoxChange {
	return status.BoxChange{Component: c, Ended: contract.Ended{Tuple: contract.Tuple{Channel: "stable", Version: v},
		Outcome: how, Reason: reason.Text(why), At: before(ago)}}
}
