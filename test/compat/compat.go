// Package compat holds today's programs against those of each release, from the second format on. They run by hand, on
// a box in a folder. What needs a real systemd is in test/box/released_test.go.
//
// Released programs decode strictly, so a new member in a heartbeat, a record, box.conf or the deployment file blinds
// or stops them. Every test here has all features in use that its programs know: features_test.go has their table.
//
// testdata has what each release has stored, for trees without history. Its keys guard nothing. To make it anew:
//
//	make released
package compat
