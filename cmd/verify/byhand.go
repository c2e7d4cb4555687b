package main

import (
	"context"
	"errors"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/step"
	"sluice/internal/box/verify"
	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
)

// What a person may ask verify. The service doesn't use these verbs.

func pointer() *ffcli.Command {
	set, common := program.Flags("verify pointer")
	return &ffcli.Command{Name: "pointer", ShortHelp: "check a pointer against this box's trust and channel",
		ShortUsage: "verify pointer -component NAME FILE", FlagSet: set,
		Exec: program.Operand("give one file: verify pointer -component NAME FILE", func(_ context.Context,
			name string) error {
			state, err := step.State(common)
			if err != nil {
				return err
			}
			data, err := durable.ReadFile(name, contract.MaxEnvelope)
			if err != nil {
				return outcome.Refuse(reason.BadSignature, "%w", err)
			}
			set, err := state.Trust()
			if err != nil {
				return err
			}
			p, err := verify.CheckPointer(state, set, data)
			if err != nil {
				return err
			}
			program.Printf("%s %s on %s, promoted at %s, signed by %v\n", p.Component, p.Payload.Current.Version, p.Channel,
				p.PromotedAt, p.Water().KeyIDs)
			return nil
		})}
}

func file() *ffcli.Command {
	return &ffcli.Command{Name: "bundle", ShortHelp: "check a bundle against its own manifest",
		ShortUsage: "verify bundle FILE",
		LongHelp: "Checks that the bundle breaks no rule and has the files that its manifest lists. It does not check\n" +
			"who made the bundle: only a signed pointer proves that.",
		Exec: program.Operand("give one file: verify bundle FILE", func(_ context.Context, name string) error {
			info, err := bundle.InspectFile(name)
			if errors.Is(err, bundle.ErrBad) {
				return outcome.Refuse(reason.BadBundle, "%w", err)
			}
			if err != nil {
				return err
			}
			m := info.Manifest
			program.Printf("%s %s for %s: %d files, %d bytes unpacked\nsha256 %s\nmanifest %s\n", m.Component, m.Version,
				m.Platform, len(m.Files), m.Size(), info.SHA256, info.ManifestSHA256)
			return nil
		})}
}
