// Package maintest provides the TestMain of the packages whose tests start many nodes or stores.
package maintest

import (
	"flag"
	"runtime"
	"testing"

	"go.uber.org/goleak"
)

// ballastBytes is the least that the tests may allocate between two garbage collections. They allocate much and retain little, so
// the runtime would otherwise collect every few megabytes, return the pages to the kernel, and fault them in again. The ballast
// itself is never touched. Unlike a higher GOGC, it doesn't multiply the heap of a test that is large.
const ballastBytes = 64 << 20

// Run runs the tests and exits. It fails if they leave a goroutine behind.
func Run(m *testing.M) {
	// Parallel tests mostly wait for timers, so more of them run at once than there are cores. -parallel still overrides it.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	ballast := make([]byte, ballastBytes)
	goleak.VerifyTestMain(m)
	runtime.KeepAlive(ballast)
}
