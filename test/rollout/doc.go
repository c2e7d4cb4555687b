// Package rollout tests waves and groups on four boxes with a real systemd. Two of them read a real S3 server, and two
// a door in front of it. No command of the operator runs while a rollout goes on, except `sluice status`.
//
// Each scenario has a component of its own. `make test` plays a sample of them, and EXHAUSTIVE=1 all. To play one, as
// root, after `make pipeline`, and with VERSITYGW naming the S3 server:
//
//	BIN=$PWD/bin EXHAUSTIVE=1 go test -exec $PWD/test/isolate -v -run TestRollouts/paused ./test/rollout
package rollout
