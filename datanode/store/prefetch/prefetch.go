// Package prefetch asks the processor for memory that is about to be used.
//
// A table of millions of rows is far larger than the processor's caches, so each look-up waits for memory, and one look-up after the other waits each
// time. A processor can wait for many places at once if it is told of them early. A plain read can't tell it: the next lock waits for that read.
//
// Ask for many places in a loop that does nothing else. A request for a page that the processor has to look up holds up the instructions behind it, so with a
// hash or a lock between two requests they are served one after the other.
package prefetch

import "unsafe"

// lineBytes is what the processor fetches at once.
const lineBytes = 64

// Slice asks for the memory of s and doesn't wait for it. It reads nothing, so the caller needs no lock for the elements.
func Slice[T any](s []T) {
	if len(s) > 0 {
		from := uintptr(unsafe.Pointer(&s[0]))
		lines(from&^(lineBytes-1), from+uintptr(len(s))*unsafe.Sizeof(s[0]))
	}
}

// Line asks for the line in which p begins.
func Line[T any](p *T) {
	at := uintptr(unsafe.Pointer(p))
	lines(at, at)
}
