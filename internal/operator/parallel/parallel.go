// Package parallel runs many requests to a store at once.
package parallel

import (
	"sync"
	"sync/atomic"
)

// Limit is how many objects are read at once. A bucket answers each after 20 ms or so, however many are asked for.
const Limit = 256

// Each does something n times, up to abreast at once.
func Each(n int, do func(i int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(n, Limit) {
		all.Go(func() {
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				do(int(i))
			}
		})
	}
	all.Wait()
}
