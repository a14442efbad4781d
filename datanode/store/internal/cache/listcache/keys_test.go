package listcache

import (
	"fmt"
	"slices"
	"testing"
)

func TestValueNeedsAllChangedKeys(t *testing.T) {
	c, name := New(1<<20, func(int) func() { return func() {} }), []byte("db")
	expect := func(snapshot uint64, found bool, want ...string) {
		t.Helper()
		if value, changed := Load[int](c, name, Variant{}, snapshot); (value != nil) != found || !slices.Equal(changed, want) {
			t.Errorf("at %d: got %v and %q, want %v and %q", snapshot, value, changed, found, want)
		}
	}
	c.WatchKeys(name, 10)
	Store(c, name, Variant{}, 9, new(1), 8)
	expect(10, false)
	c.KeyChanged(name, []byte("a"), 11)
	c.KeyChanged(name, []byte("b"), 12)
	Store(c, name, Variant{}, 11, new(1), 8)
	expect(9, false)
	expect(10, true, "a")
	expect(11, true)
	expect(12, true, "b")
	for i := range 1000 {
		c.KeyChanged(name, fmt.Append(nil, i), 13)
	}
	expect(13, false)
	c.Close()
	if c.KeyChanged(name, []byte("a"), 14) || c.bytes != 0 {
		t.Errorf("the entry remains, with %d bytes", c.bytes)
	}
}
