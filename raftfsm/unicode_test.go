package raftfsm

import (
	"testing"
	"unicode"
)

// This test fails if a Go release extends its Unicode tables. Don't just copy the additions into the frozen tables: nodes of
// different builds would then disagree on whether a name is valid.
func TestFrozenTablesAreThoseOfThisBuild(t *testing.T) {
	for r := range rune(unicode.MaxRune + 1) {
		if got, want := isFormat(r), unicode.Is(unicode.Cf, r); got != want {
			t.Errorf("format character %U: %v, Unicode %s says %v", r, got, unicode.Version, want)
		}
		if got, want := isSpace(r), unicode.IsSpace(r); got != want {
			t.Errorf("space %U: %v, Unicode %s says %v", r, got, unicode.Version, want)
		}
	}
}
