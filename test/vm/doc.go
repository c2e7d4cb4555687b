// Package vm tests Sluice's packages under Debian's own kernel, in virtual machines for amd64 and arm64. qemu emulates
// them without acceleration, and they have no network. That takes minutes, so the tests have the build tag vm, and only
// `sudo make vm` runs them.
//
// A power cut kills qemu: what the machine's kernel has not written is lost. What its disks have taken stays, flushed
// or not; `make powercut` tests the flushes.
package vm
