// Enter runs the container image of the bundle that it is a part of. See sluice-image(7).
package main

import (
	"os"
	"runtime"

	"sluice/internal/box/enter"
)

// Namespaces and capabilities belong to one thread, from which all children must therefore start.
func init() { runtime.LockOSThread() }

func main() { os.Exit(enter.Main(os.Args[1:])) }
