package adminapi

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		`App\Models "é"`:  `App\Models "é"`,
		"a\nb\x00\xff":    `a\x0ab\x00\xff`,
		`\x41 \x4`:        `\x5cx41 \x4`,
		"left\u202eright": `left\xe2\x80\xaeright`,
	} {
		if got := Escape(in); got != want {
			t.Errorf("Escape(%q) = %s, want %s", in, got, want)
		}
	}
	if got := EscapeLines("a\r\n\tb"); got != "a\\x0d\n\tb" {
		t.Errorf("EscapeLines = %q", got)
	}
}

func FuzzEscape(f *testing.F) {
	for _, seed := range []string{"", `\`, "\\\x00", `\x5c`, "\\x4\n", "\xef\xbf\xbd", "\xe2\x80"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b string) {
		text := Escape(b)
		if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
			t.Fatalf("Escape(%q) = %q", b, text)
		}
		if Unescape(text) != b || Unescape(EscapeLines(b)) != b {
			t.Fatalf("%q doesn't come back from %q", b, text)
		}
	})
}
