// Sluice-door is an HTTPS server in front of a private bucket, for boxes that have no
// credentials for it, or that belong to somebody else.
//
// Run it where the bucket can be reached. It keeps no state. At SIGTERM it finishes
// the bodies that it is sending, and exits.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/program"
	"sluice/internal/server/door"
	"sluice/internal/server/serve"
	"sluice/internal/store"
)

func main() {
	debug.SetGCPercent(garbage)
	program.Main(command())
}

// garbage is how much there may be, in % of the memory that is in use. Nearly all of that belongs to connections that
// wait, and makes none: Go's 100 would only set as much again aside.
const garbage = 20

// How long the door may finish sending bodies after SIGTERM.
const defaultGrace = 30 * time.Second

type options struct {
	serve.Options
	store, clientCA, domain string
	renewed, handOver       string
	poll, grace             time.Duration
}

func command() *ffcli.Command {
	set, o := flag.NewFlagSet("sluice-door", flag.ContinueOnError), &options{}
	set.StringVar(&o.store, "store", "", "`URL` of the store to serve")
	o.Flags(set, ":8443", "127.0.0.1:9465")
	set.StringVar(&o.renewed, "renewed", "",
		"`file` in which a renewed certificate may appear with its key; taken if it ends later than the one in use")
	set.StringVar(&o.handOver, "hand-over", "",
		"serve nothing: copy -cert and -tls-key into this `file`, which is the -renewed of a door that runs")
	program.IgnoreVariable(set, "renewed")
	program.IgnoreVariable(set, "hand-over")
	set.StringVar(&o.clientCA, "client-ca", "",
		"`file` with the authorities that sign client certificates, PEM; read again when it changes; without it only tokens "+
			"count")
	set.StringVar(&o.domain, "domain", "", "SPIFFE trust `domain` of client certificates: spiffe://DOMAIN/box/LABEL")
	config.DurationFlag(set, &o.poll, "poll", 100*time.Millisecond,
		"how often to read control/serial while a box waits for it")
	config.DurationFlag(set, &o.grace, "grace", defaultGrace,
		"how long the door may finish sending bodies after SIGTERM")
	return &ffcli.Command{Name: "sluice-door", ShortHelp: "let boxes use a private bucket",
		ShortUsage: "sluice-door -store URL -cert FILE -tls-key FILE [flags]", FlagSet: set,
		LongHelp: "Serves only what a box needs, to boxes that prove who they are with a client certificate or a\n" +
			"token (sluice token LABEL). Accepts each box's own heartbeat and keys.",
		Exec: program.Alone(func(ctx context.Context) error { return run(ctx, o) })}
}

func run(ctx context.Context, o *options) error {
	if o.handOver != "" {
		return o.HandOver(o.handOver)
	}
	if o.store == "" {
		return outcome.Config("no store given: use -store URL, or set SLUICE_STORE")
	}
	if o.poll <= 0 || o.grace < 0 {
		return outcome.Usage("-poll must be positive, and -grace not negative")
	}
	if (o.clientCA == "") != (o.domain == "") {
		return outcome.Config("-client-ca and -domain need each other: a certificate is only valid for one SPIFFE domain")
	}
	s, err := store.Open(o.store)
	if err != nil {
		return err
	}
	config, err := o.TLS()
	if err != nil {
		return err
	}
	if o.renewed != "" {
		serve.WithRenewals(config, o.renewed, program.Log)
	}
	d := &door.Door{Store: s, Domain: o.domain, Log: program.Log, Poll: o.poll}
	if o.clientCA != "" {
		config.ClientAuth = tls.RequestClientCert // the door checks them itself, at each request
		authorities := &serve.Reloaded[*x509.CertPool]{File: o.clientCA, Log: program.Log,
			Read: func() (*x509.CertPool, error) { return readPool(o.clientCA) }}
		if _, err := authorities.Get(); err != nil {
			return outcome.Config("-client-ca: %w", err)
		}
		d.Authorities = func() *x509.CertPool { pool, _ := authorities.Get(); return pool }
	}
	d.Run(ctx)
	listener, err := serve.Listen(ctx, o.Listen, serve.Small)
	if err != nil {
		return outcome.Config("%w", err)
	}
	return o.Run(ctx, serve.Server{HTTP: d.Server(), Listener: listener, TLS: config, Health: d.Health(), Grace: o.grace})
}

func readPool(file string) (*x509.CertPool, error) {
	data, err := durable.ReadNamed(file, serve.MaxPEM)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(plaintext.Clean(data)) {
		return nil, fmt.Errorf("%q holds no certificate", file)
	}
	return pool, nil
}
