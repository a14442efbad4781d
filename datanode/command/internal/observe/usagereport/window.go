package usagereport

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/histogram"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// loadSpan is the time over which load is averaged. Over one second, a namespace with slow or delayed commands would
	// alternate between nothing and a whole processor.
	loadSpan = 10 * time.Second
	// loadStep is the time that one element of a window covers at least, which bounds the window's memory.
	loadStep = 2 * time.Second
	// heavyNanos is the execution time per second, 1% of a processor, from which a namespace counts as heavy.
	heavyNanos = uint64(10 * time.Millisecond)
)

// work is what a namespace's commands have used: execution time in nanoseconds, and bytes.
type work struct{ nanos, diskRead, logged uint64 }

func (w work) plus(o work) work {
	return work{w.nanos + o.nanos, w.diskRead + o.diskRead, w.logged + o.logged}
}

func (w work) minus(o work) work {
	return work{w.nanos - o.nanos, w.diskRead - o.diskRead, w.logged - o.logged}
}

// interval is a namespace's work during some time.
type interval struct {
	length time.Duration
	work
	latencies latencies
}

func (i *interval) isIdle() bool { return i.work == work{} && len(i.latencies) == 0 }

func (i *interval) add(o *interval) {
	i.length += o.length
	i.work = i.plus(o.work)
	i.latencies.add(o.latencies)
}

// window holds a namespace's work during the last loadSpan, or since it became active if that is later. The zero value is that of an
// idle namespace.
type window struct {
	intervals []interval // Oldest first.
	// The latencies of the last window in which a command ended. They stand in while a longer command runs.
	meanNs, p99Ns uint64
}

// add appends the latest interval. While the namespace is idle only because its commands are delayed, the window grows instead of
// moving, so that it still holds the work that has caused the delay.
func (w *window) add(latest *interval, delaying bool) {
	extends := delaying && latest.isIdle()
	n := len(w.intervals)
	if n == 0 || w.intervals[n-1].length >= loadStep && !(extends && w.intervals[n-1].isIdle()) {
		w.intervals = append(w.intervals, interval{})
	}
	w.intervals[len(w.intervals)-1].add(latest)
	var length time.Duration
	for i := len(w.intervals) - 1; i > 0 && !extends; i-- {
		if length += w.intervals[i].length; length >= loadSpan {
			w.intervals = slices.Delete(w.intervals, 0, i)
			break
		}
	}
	if !slices.ContainsFunc(w.intervals, func(i interval) bool { return !i.isIdle() }) {
		*w = window{}
	}
}

// setLoad sets the figures of a namespace's load in use.
func (w *window) setLoad(use *atollpb.NamespaceUse) {
	var sum work
	var length time.Duration
	counts := histogram.Counts{}
	for _, i := range w.intervals {
		sum = sum.plus(i.work)
		length += i.length
		i.latencies.addTo(counts)
	}
	if len(counts) > 0 {
		w.meanNs = uint64(counts.Mean(time.Duration(sum.nanos)))
		w.p99Ns = uint64(counts.P99())
	}
	use.ExecutionNsPerSecond = perSecond(sum.nanos, length)
	use.DiskReadBytesPerSecond = perSecond(sum.diskRead, length)
	use.LoggedBytesPerSecond = perSecond(sum.logged, length)
	use.LatencyMeanNs = w.meanNs
	use.LatencyP99Ns = w.p99Ns
}

// sameLoad reports whether a change of a namespace's load needs no report. The figures change every second until the window is
// empty, so the fading of a negligible load is reported only at its end.
func sameLoad(a, b *atollpb.NamespaceUse) bool {
	figures := func(u *atollpb.NamespaceUse) [5]uint64 {
		return [...]uint64{u.ExecutionNsPerSecond, u.DiskReadBytesPerSecond, u.LoggedBytesPerSecond, u.LatencyMeanNs, u.LatencyP99Ns}
	}
	negligible := func(u *atollpb.NamespaceUse) bool {
		return figures(u) != [5]uint64{} && u.ExecutionNsPerSecond < uint64(time.Millisecond) && u.DiskReadBytesPerSecond+u.LoggedBytesPerSecond < 64<<10
	}
	return figures(a) == figures(b) || negligible(a) && negligible(b)
}
