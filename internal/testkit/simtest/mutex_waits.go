//go:build simulation

package simtest

import (
	"fmt"
	"runtime"
	"slices"
	_ "unsafe" // for go:linkname
)

const builtForSimulation = true

// waitReasonsSearched is less than the length of the runtime's tables, and more than the indexes of the reasons that are changed.
const waitReasonsSearched = 32

//go:linkname waitReasonStrings runtime.waitReasonStrings
var waitReasonStrings [waitReasonsSearched]string

//go:linkname isIdleInSynctest runtime.isIdleInSynctest
var isIdleInSynctest [waitReasonsSearched]bool

// treatMutexWaitsAsIdle lets a bubble's clock advance while goroutines wait for a mutex. It must be called before the first bubble.
//
// Go doesn't do that, because a goroutine outside the bubble might hold the mutex. Here all the code under test is inside. Without
// the change, a disk that is slow under one of Pebble's locks would freeze the clock. A build overlay of the runtime could make the
// same change, but would compile every package a second time. The tables are private to Go, so a later release may change them.
func treatMutexWaitsAsIdle() error {
	if sleep := slices.Index(waitReasonStrings[:], "sleep"); sleep < 0 || !isIdleInSynctest[sleep] {
		return fmt.Errorf("the runtime of %s has other tables of wait reasons than package simtest expects", runtime.Version())
	}
	for _, reason := range []string{"sync.Mutex.Lock", "sync.RWMutex.Lock", "sync.RWMutex.RLock"} {
		i := slices.Index(waitReasonStrings[:], reason)
		if i < 0 {
			return fmt.Errorf("the runtime of %s has no wait reason %q", runtime.Version(), reason)
		}
		isIdleInSynctest[i] = true
	}
	return nil
}
