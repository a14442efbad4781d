package simtest

import (
	"fmt"
	"runtime"
	"slices"
	"unsafe"
)

// runtimeTables points to two private arrays of the Go runtime, which are indexed by the reason for which a goroutine waits.
// mutex_waits.s fills it in. If a later Go renames the arrays, the tests that use this package fail to link.
var runtimeTables struct {
	names *string // waitReasonStrings
	idle  *bool   // isIdleInSynctest
}

// waitReasonsSearched is less than the arrays' length, and more than the indexes of the reasons that are changed.
const waitReasonsSearched = 32

// treatMutexWaitsAsIdle lets a bubble's clock advance while goroutines wait for a mutex. It must be called before the first bubble.
//
// Go doesn't do that, because a goroutine outside the bubble might hold the mutex. Here all the code under test is inside. Without
// the change, a disk that is slow under one of Pebble's locks would freeze the clock. A build overlay could make the same change, but
// plain "go test" has none, and an overlay of the runtime compiles every package a second time.
func treatMutexWaitsAsIdle() error {
	names := unsafe.Slice(runtimeTables.names, waitReasonsSearched)
	idle := unsafe.Slice(runtimeTables.idle, waitReasonsSearched)
	for _, reason := range []string{"sync.Mutex.Lock", "sync.RWMutex.Lock", "sync.RWMutex.RLock"} {
		i := slices.Index(names, reason)
		if i < 0 {
			return fmt.Errorf("the runtime of %s has no wait reason %q", runtime.Version(), reason)
		}
		idle[i] = true
	}
	return nil
}
