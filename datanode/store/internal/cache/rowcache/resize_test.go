package rowcache

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// The cache gives memory to the kind of access that misses. Overwrites of more rows than it has slots soon hit, at the
// expense of values. When reads of values then miss, the values get their memory back. The cache always stays within its
// limit.
func TestRowCacheRoomGoesToWhatMisses(t *testing.T) {
	const slots, slotBytes, valueBytes = 1 << 13, 32 << 13, 7 << 17 // One shard, whose slots can take up half of the memory for values.
	c := newTestCache(valueBytes, slotBytes)
	value := func(key []byte) []byte { return bytes.Repeat(key, 500/len(key)) }
	check := func() {
		t.Helper()
		_, _, size := c.c.Stats()
		if _, err := c.Check(); err != nil || size > slotBytes+valueBytes {
			t.Fatalf("%d bytes of %d, %v", size, slotBytes+valueBytes, err)
		}
	}
	overwrite := func(key []byte) (known bool) {
		_, known = c.Meta(xxhash.Sum64(key), key, MemberRow)
		if !known {
			_, _, seen := c.Get(xxhash.Sum64(key), key)
			c.Keep(xxhash.Sum64(key), key, value(key), MemberRow, true, seen)
		}
		c.Update(xxhash.Sum64(key), key, value(key), MemberRow)
		return known
	}
	get := func(key []byte) bool {
		got, known, seen := c.Get(xxhash.Sum64(key), key)
		if !known {
			c.Keep(xxhash.Sum64(key), key, value(key), MemberRow, false, seen)
		} else if !bytes.Equal(got, value(key)) {
			t.Fatalf("%s is %.30q", key, got)
		}
		return known
	}
	for _, load := range []struct {
		name string
		rows int
		do   func(key []byte) bool
	}{{"overwrites", slots * 9 / 8, overwrite}, {"reads", 1100, get}, {"overwrites again", slots * 9 / 8, overwrite}} {
		known := 0
		for range 20 {
			known = 0
			for i := range load.rows {
				if load.do(fmt.Appendf(nil, "key:%d", i)) {
					known++
				}
			}
			check()
		}
		if known < load.rows*95/100 {
			t.Errorf("%s: %d of %d rows are known", load.name, known, load.rows)
		}
	}
}

// Writing many members doesn't evict the values of key rows. The members' metadata is still cached, so overwriting them needs no read.
func TestWrittenMembersPushNoValueOut(t *testing.T) {
	const keys, members = 100, 10_000
	c, value := newTestCache(1, 1<<20), make([]byte, 100)
	for i := range keys + members {
		key, kind := fmt.Appendf(nil, "k%d", i), MemberRow
		if i < keys {
			kind = 0
		}
		c.Update(xxhash.Sum64(key), key, value, kind)
	}
	values, sizes := 0, 0
	for i := range keys + members {
		key := fmt.Appendf(nil, "k%d", i)
		if i < keys {
			if _, known, _ := c.Get(xxhash.Sum64(key), key); known {
				values++
			}
		} else if fits, known := c.Meta(xxhash.Sum64(key), key, MemberRow); known && fits(value) {
			sizes++
		}
	}
	if values < keys*9/10 || sizes < members*9/10 { // A slot group may overflow by chance.
		t.Errorf("%d of %d values and %d of %d sizes are known", values, keys, sizes, members)
	}
}
