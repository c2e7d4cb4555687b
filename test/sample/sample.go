// Package sample tells a test whether to run all rows of a large table, or the sample that `make test` has time for.
//
// A sample must catch the same broken code as its table. A row that is left out is not generated: CI counts a skipped
// test as a failure.
package sample

import (
	"iter"
	"os"
)

// Exhaustive reports whether every row is wanted, as by `make exhaustive`.
func Exhaustive() bool { return os.Getenv("EXHAUSTIVE") == "1" }

// Size returns how many of something a test makes: full if every row is wanted, and otherwise small.
func Size(small, full int) int {
	if Exhaustive() {
		return full
	}
	return small
}

// Points yields the numbers from 1 to total. Unless every row is wanted, they are stride apart, and turn says where
// they begin: stride turns in a row yield each number once.
func Points(total, stride, turn int) iter.Seq[int] {
	if Exhaustive() {
		stride = 1
	}
	return func(yield func(int) bool) {
		for n := 1 + turn%stride; n <= total; n += stride {
			if !yield(n) {
				return
			}
		}
	}
}
