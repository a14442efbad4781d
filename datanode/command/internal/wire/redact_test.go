package wire

import (
	"bytes"
	"strings"
	"testing"
)

func TestArgs(t *testing.T) {
	for _, c := range []struct{ name, args, want string }{
		{"auth", "AUTH user secret", "AUTH (redacted) (redacted)"},
		{"hello", "HELLO 3 Auth user secret", "HELLO 3 Auth (redacted) (redacted)"},
		{"config|set", "CONFIG SET requirepass secret", "CONFIG SET requirep... (3 more bytes) (redacted)"},
		{"config|set", "CONFIG SET timeout 1", "CONFIG SET timeout 1"},
		{"mget", "MGET a b c d", "MGET a b c d"},
		{"mget", "MGET a b c d e", "MGET a b c ... (2 more arguments)"},
	} {
		var got []string
		for a := range (DisplayLimits{Count: 5, Bytes: 8}).DisplayArgs(c.name, bytes.Fields([]byte(c.args))) {
			got = append(got, string(a))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s is shown as %q, want %s", c.args, got, c.want)
		}
	}
}
