// Package bubbletest wraps testing/synctest, which runs a test in a "bubble" with a fake clock.
package bubbletest

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Run calls [synctest.Test] with GOMAXPROCS set to 1. Timers of a bubble that fire on two processors at once share one
// race detector context, which crashes the race detector (Go 1.26; golang/go#78156 may be the same bug).
func Run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, f)
}

// Wait is [synctest.Wait].
func Wait() { synctest.Wait() }
