package cli

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Escape makes untrusted text, such as a label, safe to print on a terminal. Unprintable characters, including
// newlines, escape codes and bidirectional overrides, become \uXXXX. All output goes through Escape or an EscapeWriter.
func Escape(s string) string { return escapeFunc(s, needsEscape) }

// escapeFunc escapes invalid UTF-8, and the characters for which unsafe returns true.
func escapeFunc(s string, unsafe func(rune) bool) string {
	if !strings.ContainsFunc(s, unsafe) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case !unsafe(r):
			b.WriteString(s[:n])
		case r > 0xffff: // Use a surrogate pair, as JSON does.
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		s = s[n:]
	}
	return b.String()
}

// needsEscape reports whether r is unprintable or stands for invalid UTF-8.
func needsEscape(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }

// EscapeWriter applies Escape to everything except newlines and tabs. JSON written through it keeps its value. A Write
// must not end in the middle of a character.
type EscapeWriter struct{ W io.Writer }

func (v EscapeWriter) Write(p []byte) (int, error) {
	text := escapeFunc(string(p), func(r rune) bool { return r != '\n' && r != '\t' && needsEscape(r) })
	if _, err := io.WriteString(v.W, text); err != nil {
		return 0, err
	}
	return len(p), nil
}
