package store

import (
	"fmt"
	"runtime"
	"unsafe"
)

// largeRuns is how many runs of one namespace may hold ownBytes of rows or more at once: enough for every core. Thousands of
// connections may ask for large values at the same time. With this bound they take turns; without it the memory budget would refuse most of them.
func largeRuns() int { return max(4, 2*runtime.GOMAXPROCS(0)) }

// hugeBytes of rows are held by one run of a namespace at a time, beside those that hold less: what all of them take is bounded by that, largeRuns, and
// what one may hold. Where Options.RunsBytes says what all may hold, a quarter of that is for those that hold less.
const hugeBytes = 32 << 20

func (o *Options) hugeBytes() int {
	if o.RunsBytes == 0 {
		return hugeBytes
	}
	return min(hugeBytes, max(o.RunsBytes/4/largeRuns(), ownBytes))
}

// heavyBytes of commands make a run heavy: it takes a processor for milliseconds.
const heavyBytes = 256 << 10

// heavyRuns is how many heavy runs of one namespace go on at once, but for what waits for an fsync. One processor is for
// everybody else's runs.
func heavyRuns() int { return max(1, runtime.GOMAXPROCS(0)-1) }

// rowOverhead is the memory that a run needs for each row beside its key and value: the record, spare capacity, and hash table slots.
const rowOverhead = 2 * int(unsafe.Sizeof(pending{}))

// holds is called before n more bytes of rows come into the run's memory. The first that makes it a large run waits
// for a place among largeRuns, and the first that makes it a huge one until no other run is. It waits with locks held: a huge run needs
// nothing more to end, and then the next one is. It panics with a Refusal if one run may not hold so much, or if the namespace's memory
// budget has no room for it.
func (tx *Tx) holds(n int) {
	held := tx.keys.size + tx.others.size + n
	refusable := !tx.peeks && !tx.commits
	if most := tx.store.opts.RunsBytes / 4 * 3; most > 0 && refusable && held > most {
		panic(Refusal{fmt.Errorf("%w: the memory of this node lets one run hold %d bytes", ErrTooLarge, most)})
	}
	size := tx.Size() + n
	if !tx.large && size >= ownBytes {
		tx.run.enter(tx.ns.large)
		tx.large = true
	}
	if !tx.huge && size >= tx.store.opts.hugeBytes() {
		tx.run.enter(tx.ns.huge)
		tx.huge = true
	}
	if err := tx.memory.Reach(held + rowOverhead*(len(tx.keys.rows)+len(tx.others.rows))); err != nil && refusable {
		panic(Refusal{err})
	}
}

// Hold is called before a command makes n bytes that are neither rows nor its arguments, such as a string that it grows
// or a result that it collects: they count for the run's memory as rows do.
func (tx *Tx) Hold(n int) { tx.holds(n) }

// Count has n bytes count for what the run holds that were made of its rows, and are kept until it ends.
func (tx *Tx) Count(n int) {
	tx.holds(n)
	tx.others.size += n
}

// letGo gives back the run's places and its part of the memory budget.
func (tx *Tx) letGo() {
	tx.memory.Reset(nil)
	if tx.heavy {
		<-tx.ns.heavy
		tx.heavy = false
	}
	if tx.large {
		<-tx.ns.large
		tx.large = false
	}
	if tx.huge {
		<-tx.ns.huge
		tx.huge = false
	}
}
