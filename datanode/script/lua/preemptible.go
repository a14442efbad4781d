package lua

import "strings"

// This file copies, searches and compares what may be long, in pieces. Go can't stop a goroutine within copy, strings.Index and their
// like, and it stops all of them before and after each collection: so one copy of 60 MB to fresh memory would keep everybody in the
// process waiting, for up to a second on a slow machine. It can where a function of Go begins, so each piece is a call.

const (
	pieceMax  = 64 << 10 // bytes
	valuesMax = pieceMax / valueBytes
)

// copyValues is copy.
func copyValues(to, from []Value) {
	for ; len(from) > valuesMax; to, from = to[valuesMax:], from[valuesMax:] {
		copyValues(to, from[:valuesMax])
	}
	copy(to, from)
}

// copyText is copy of a text.
func copyText(to []byte, text string) {
	for ; len(text) > pieceMax; to, text = to[pieceMax:], text[pieceMax:] {
		copyText(to, text[:pieceMax])
	}
	copy(to, text)
}

// cloneText is strings.Clone.
func cloneText(text string) string {
	own := make([]byte, len(text))
	copyText(own, text)
	return viewBytes(own)
}

// indexByte is strings.IndexByte.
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

// lastIndexByte is strings.LastIndexByte.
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

// index is strings.Index.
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

// equalTexts is ==.
func equalTexts(a, b string) bool {
	if len(a) > pieceMax && len(a) == len(b) {
		a, b = unlike(a, b)
	}
	return a == b
}

// unlike cuts off what two texts have in common at their beginnings, in whole pieces.
func unlike(a, b string) (restA, restB string) {
	for len(a) > pieceMax && len(b) > pieceMax && equalPieces(a[:pieceMax], b[:pieceMax]) {
		a, b = a[pieceMax:], b[pieceMax:]
	}
	return a, b
}

//go:noinline
func equalPieces(a, b string) bool { return a == b }
