// Package arm runs Sluice's programs for 32-bit ARM under qemu-arm, on a scratch tree. That takes minutes, so the tests
// have the build tag vm, and only `sudo make vm` runs them, after `make packages`.
//
// qemu-arm passes system calls on to this machine's 64-bit kernel, and no systemd runs. What a 32-bit kernel would
// refuse is read from the trace of the calls. Before version 9.2 qemu has no openat2(2), so no data is copied here.
package arm
