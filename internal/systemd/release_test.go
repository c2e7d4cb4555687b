package systemd

import "testing"

func TestParseRelease(t *testing.T) {
	for version, want := range map[string]Release{
		`"247.3-7+deb11u5"`:                         247,
		"systemd 252 (252.39-1~deb12u1)\n+PAM +LZ4": 252,
		"v255.4-1.fc40":                             255,
		"257~rc1":                                   257,
		"libsystemd-shared-250-12.el9.so":           250,
		"":                                          0,
		"99999999999999999999999":                   0,
	} {
		if got := ParseRelease(version); got != want {
			t.Errorf("%q is %d, want %d", version, got, want)
		}
	}
}
