// Package life tests Sluice's features together. It lives a fleet's life at random, on two boxes with a real systemd
// and one store: promotes, rollbacks, values, secrets, holds, windows, services that die or hang, changes of keys, and
// boxes that are forgotten. Two operators take turns, and sometimes promote at the same moment.
//
// rapid draws the whole script from a model of the fleet first. Each step of it is then played with the real command.
// The model is compared with what the boxes run, as systemd and the services tell it, and then with all that Sluice
// says: the plan, the exit status of -wait, status, why, history and the events. One `status -watch` runs throughout.
//
// `make test` plays a short script. With EXHAUSTIVE=1 it is a long one. As root, after `make pipeline`:
//
//	BIN=$PWD/bin RAPID_SEED=7 LIFE_STEPS=200 go test -count=1 -timeout 0 -v ./test/life
//
// Without RAPID_SEED, or with 0, the seed is random. A seed always gives the same steps, and LIFE_STEPS only says how
// many of them are played. A script is not shrunk, because each try would take minutes: a failure prints the steps so
// far, and the command that plays them again.
package life
