// Package sample tells a test whether to run all rows of a large table, or the sample that `make test` has time for.
//
// A sample must catch the same broken code as its table. A row that is left out is not generated: CI counts a skipped
// test as a failure.
package sample

import "os"

// Exhaustive reports whether every row is wanted, as by `make exhaustive`.
func Exhaustive() bool { return os.Getenv("EXHAUSTIVE") == "1" }
