package lua

import "strings"

// This file copies, searches and compares long data in pieces. Go can't preempt a goroutine inside copy, strings.Index
// and similar functions, and the garbage collector stops all goroutines twice per cycle. A single copy of 60 MB to
// fresh memory could therefore stall the whole process, for up to a second on a slow machine. A goroutine can be
// preempted on function entry, so each piece is processed by its own call.

const (
	pieceMax  = 64 << 10 // bytes
	valuesMax = pieceMax / valueBytes
)

// copyValues is a preemptible copy of values.
func copyValues(to, from []Value) {
	for ; len(from) > valuesMax; to, from = to[valuesMax:], from[valuesMax:] {
		copyValues(to, from[:valuesMax])
	}
	copy(to, from)
}

// copyText is a preemptible copy of a string.
func copyText(to []byte, text string) {
	for ; len(text) > pieceMax; to, text = to[pieceMax:], text[pieceMax:] {
		copyText(to, text[:pieceMax])
	}
	copy(to, text)
}

// cloneText is a preemptible strings.Clone.
func cloneText(text string) string {
	own := make([]byte, len(text))
	copyText(own, text)
	return viewBytes(own)
}

// indexByte is a preemptible strings.IndexByte.
func indexByte(text string, b byte) int {
	at := 0
	for ; len(text)-at > pieceMax; at += pieceMax {
		if i := indexByte(text[at:at+pieceMax], b); i >= 0 {
			return at + i
		}
	}
	if i := strings.IndexByte(text[at:], b); i >= 0 {
		return at + i
	}
	return -1
}

// lastIndexByte is a preemptible strings.LastIndexByte.
func lastIndexByte(text string, b byte) int {
	for len(text) > pieceMax {
		rest := len(text) - pieceMax
		if i := lastIndexByte(text[rest:], b); i >= 0 {
			return rest + i
		}
		text = text[:rest]
	}
	return strings.LastIndexByte(text, b)
}

// index is a preemptible strings.Index.
func index(text, part string) int {
	at, step := 0, max(pieceMax, len(part))
	for ; len(text)-at > step+len(part); at += step {
		if i := index(text[at:at+step+len(part)-1], part); i >= 0 {
			return at + i
		}
	}
	if i := strings.Index(text[at:], part); i >= 0 {
		return at + i
	}
	return -1
}

// equalTexts is a preemptible a == b.
func equalTexts(a, b string) bool {
	if len(a) > pieceMax && len(a) == len(b) {
		a, b = unlike(a, b)
	}
	return a == b
}

// unlike strips the common prefix of two strings, in whole pieces of pieceMax bytes.
func unlike(a, b string) (restA, restB string) {
	for len(a) > pieceMax && len(b) > pieceMax && equalPieces(a[:pieceMax], b[:pieceMax]) {
		a, b = a[pieceMax:], b[pieceMax:]
	}
	return a, b
}

//go:noinline
func equalPieces(a, b string) bool { return a == b }
