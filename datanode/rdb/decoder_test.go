package rdb

import (
	"errors"
	"testing"
)

// A payload may have the marker 0xc0 for a field without an expiry. No other marker of a string encoding is an expiry.
func TestEncodingMarkerIsNoExpiry(t *testing.T) {
	malformed := errors.New("malformed")
	for ttl, want := range map[string]error{"\x00": nil, "\x02": nil, "\xc0": nil, "\xc1": malformed, "\xff": malformed} {
		d := NewDecoder([]byte("\x01"+ttl+"\x01f\x01v"), malformed)
		d.Elements(TypeHashTTLEarly, nil)
		if !errors.Is(d.Err, want) {
			t.Errorf("expiry %q: got %v, want %v", ttl, d.Err, want)
		}
	}
}
