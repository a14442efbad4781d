// Package prefetch issues CPU prefetch instructions for memory that is about to be used.
//
// A table with millions of rows is far larger than the CPU caches, so consecutive lookups each stall on a cache miss.
// With prefetching, the CPU overlaps many misses. An ordinary load can't replace a prefetch, because the next lock
// operation would wait for the load to complete.
//
// Issue prefetches in a loop that does nothing else. A prefetch that misses the TLB delays the instructions after it,
// so prefetches that are separated by hashing or locking end up being served one at a time.
package prefetch

import "unsafe"

// lineBytes is the size of a CPU cache line.
const lineBytes = 64

// Slice prefetches the memory of s without waiting for it. It doesn't read the elements, so the caller needs no lock
// for them.
func Slice[T any](s []T) {
	if len(s) > 0 {
		from := uintptr(unsafe.Pointer(&s[0]))
		lines(from&^(lineBytes-1), from+uintptr(len(s))*unsafe.Sizeof(s[0]))
	}
}

// Line prefetches the cache line that contains the first byte of *p.
func Line[T any](p *T) {
	at := uintptr(unsafe.Pointer(p))
	lines(at, at)
}
