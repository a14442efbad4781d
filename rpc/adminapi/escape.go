package adminapi

import (
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Escape returns any bytes as one line of visible UTF-8 text. It writes \xHH for each byte of a control character, an
// invisible character or invalid UTF-8. A backslash stays as it is unless Unescape would take it for an escape, so JSON
// and paths look as they were written.
func Escape(b string) string { return escape(b, "") }

// EscapeLines is like Escape, but keeps newlines and tabs.
func EscapeLines(b string) string { return escape(b, "\n\t") }

func escape(b, keep string) string {
	var out strings.Builder
	for len(b) > 0 {
		r, size := utf8.DecodeRuneInString(b)
		_, ambiguous := escapedByte(b)
		if !ambiguous && r != utf8.RuneError && (unicode.IsPrint(r) || strings.ContainsRune(keep, r)) {
			out.WriteString(b[:size])
		} else {
			for i := range size {
				out.WriteString(`\x` + hex.EncodeToString([]byte{b[i]}))
			}
		}
		b = b[size:]
	}
	return out.String()
}

// Unescape returns the bytes for which Escape or EscapeLines has returned text.
func Unescape(text string) string {
	var out strings.Builder
	for len(text) > 0 {
		c, escaped := escapedByte(text)
		size := len(`\xHH`)
		if !escaped {
			c, size = text[0], 1
		}
		out.WriteByte(c)
		text = text[size:]
	}
	return out.String()
}

// escapedByte returns the byte for which the \xHH at the start of text stands.
func escapedByte(text string) (c byte, ok bool) {
	if len(text) < len(`\xHH`) || !strings.HasPrefix(text, `\x`) {
		return 0, false
	}
	b, err := hex.DecodeString(text[2:4])
	if err != nil {
		return 0, false
	}
	return b[0], true
}
