//go:build !linux

package durable

// LargeFile is the flag of open(2) for a file of 2 GiB or more. Only Linux needs one.
const LargeFile = 0
