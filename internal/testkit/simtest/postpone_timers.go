//go:build simulation

package simtest

import (
	"fmt"
	"reflect"
	"runtime"
	"sync/atomic"
	"time"
	_ "unsafe" // for go:linkname
)

//go:linkname acquireBubble internal/synctest.acquire
func acquireBubble() any

//go:linkname releaseBubble internal/synctest.release
func releaseBubble(bubble any)

// postponeTimers makes the bubble's clock go straight to end. All other goroutines must be idle, and the caller must then block
// without using a timer.
//
// An idle bubble sets its clock to the time of its earliest timer, and runs all timers that are due. It reads that time from two
// cached values, which it computes again while it runs the timers. They are private to Go, so a later release may change them.
func postponeTimers(end time.Time) error {
	bubble := acquireBubble()
	defer releaseBubble(bubble)
	timers := reflect.ValueOf(bubble).Elem().FieldByName("timers")
	if timers.Kind() != reflect.Struct {
		return fmt.Errorf("a bubble of %s has no field timers", runtime.Version())
	}
	for _, name := range []string{"minWhenHeap", "minWhenModified"} {
		field := timers.FieldByName(name)
		if !field.IsValid() || field.Type().String() != "atomic.Int64" {
			return fmt.Errorf("the timers of %s have no atomic field %s", runtime.Version(), name)
		}
		earliest := (*atomic.Int64)(field.Addr().UnsafePointer())
		if earliest.Load() != 0 { // 0 means that there is no such timer.
			earliest.Store(end.UnixNano())
		}
	}
	return nil
}
