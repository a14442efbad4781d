// Package arg compares and quotes a command's arguments, which may be of any length.
package arg

import (
	"strings"
)

// Is reports whether an argument equals a keyword, ignoring case.
func Is(b []byte, word string) bool {
	return len(b) == len(word) && strings.EqualFold(string(b), word)
}

// Printable returns at most the first n bytes of an argument, for example to quote it in an error.
func Printable(b []byte, n int) string { return string(b[:min(len(b), n)]) }
