package changefeed

import (
	"bytes"
	"testing"
)

// FuzzRequest requires that the only cursor that opens is the one that was sealed, and that the options stay within their bounds.
func FuzzRequest(f *testing.F) {
	src := &Source{Secret: []byte("the token key of the test"), Namespace: 1, Shard: 1}
	at := position{Index: 1 << 60, Sum: 2, Offset: 3, Issuer: 4}
	text, err := src.sealCursor(at)
	if err != nil || len(text) != cursorLength {
		f.Fatalf("got %q, %v", text, err)
	}
	f.Add([]byte(text), []byte("COUNT 5 BLOCK 9223372036854775807"))
	f.Fuzz(func(t *testing.T, text, options []byte) {
		request, err := ParseRequest(text, bytes.Fields(options))
		if err != nil {
			return
		}
		if request.Count < 1 || request.Count > countMax || request.Block < 0 {
			t.Errorf("got %+v", request)
		}
		if c, err := src.openCursor(request.Cursor); err == nil && c.At != at {
			t.Errorf("got %+v", c)
		}
	})
}
