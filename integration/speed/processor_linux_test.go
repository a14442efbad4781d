package speed

import (
	"errors"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// onProcessor calls f with its thread pinned to one CPU. Processes that f starts inherit the affinity.
func onProcessor(t *testing.T, number int, f func()) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, one unix.CPUSet
	one.Set(number)
	if err := errors.Join(unix.SchedGetaffinity(0, &all), unix.SchedSetaffinity(0, &one)); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.SchedSetaffinity(0, &all); err != nil {
			t.Fatal(err)
		}
	}()
	f()
}
