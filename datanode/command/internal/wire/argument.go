package wire

import "strings"

// IsKeyword reports whether an argument equals a keyword, ignoring case.
func IsKeyword(b []byte, word string) bool {
	return len(b) == len(word) && strings.EqualFold(string(b), word)
}

// Printable returns at most the first n bytes of an argument, for example to quote it in an error.
func Printable(b []byte, n int) string { return string(b[:min(len(b), n)]) }

// IsFlushMode reports whether the options are valid for SCRIPT FLUSH and FUNCTION FLUSH: none, ASYNC or SYNC.
func IsFlushMode(options [][]byte) bool {
	return len(options) == 0 || len(options) == 1 && (IsKeyword(options[0], "async") || IsKeyword(options[0], "sync"))
}
