package rdb

import (
	"bytes"
	"strings"
	"testing"
)

// FuzzLZF checks that any input survives compression and decompression, and that decompressing arbitrary bytes is safe.
func FuzzLZF(f *testing.F) {
	for _, s := range []string{"", "a", strings.Repeat("a", 300), strings.Repeat("abcdefgh", 5000), "\x00a\xe0\x0a\x00", "\x1f", "\xe0\xff\x00", strings.Repeat("x", 8192) + "abc" + strings.Repeat("y", 8192) + "abc"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if packed, ok := AppendLZF([]byte("before"), b, len(b)); ok {
			if len(packed)-6 > len(b) {
				t.Fatalf("%d bytes take %d", len(b), len(packed)-6)
			}
			got, ok := AppendUnLZF([]byte("before"), packed[6:], len(b))
			if !ok || string(got) != "before"+string(b) {
				t.Fatalf("%q becomes %q", b, got)
			}
			if _, ok := AppendUnLZF(nil, packed[6:], len(b)-1); ok {
				t.Fatal("it fits in fewer bytes")
			}
		} else if len(b) > 100 && len(bytes.TrimRight(b, "a")) == 0 {
			t.Fatalf("%d times the same isn't compressed", len(b))
		}
		for _, n := range []int{0, 1, len(b), LZFGrowth * len(b)} {
			if got, ok := AppendUnLZF(nil, b, n); ok && len(got) != n || cap(got) > 4*max(n, 64) {
				t.Fatalf("%q: %d bytes of %d, %v", b, len(got), n, ok)
			}
		}
	})
}

// TestSum compares the checksum with the published check value of its CRC-64.
func TestSum(t *testing.T) {
	if got := Sum(0, []byte("123456789")); got != 0xe9c6d914c4b8d9ca {
		t.Errorf("%x", got)
	}
}
