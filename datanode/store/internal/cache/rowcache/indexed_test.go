package rowcache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/cespare/xxhash/v2"
)

func borrow(c testCache, key []byte) Result {
	return c.c.GetOrBorrow(c.c.ID(xxhash.Sum64(key), key), key, new(arena.Arena), true)
}

// A value asks for an index at its second hit, gets it only for the same bytes, and loses it at the next write.
func TestIndexFollowsItsValue(t *testing.T) {
	c := newTestCache(1<<20, 1<<16)
	key, value, index := []byte("key"), []byte("the first value"), []byte("index")
	id := c.c.ID(xxhash.Sum64(key), key)
	c.Update(id.Hash, key, value, KeyRow)
	if first, second := borrow(c, key), borrow(c, key); first.WantsIndex || !second.WantsIndex {
		t.Errorf("the first hit wants an index: %v; the second: %v", first.WantsIndex, second.WantsIndex)
	}
	c.c.AddIndex(id, key, []byte("another value.."), index)
	if borrow(c, key).Lent {
		t.Error("the value has the index of another")
	}
	c.c.AddIndex(id, key, value, index)
	lent := borrow(c, key)
	if !lent.Lent || string(lent.Value) != "the first value" || string(lent.Value[:cap(lent.Value)]) != "the first valueindex" {
		t.Fatalf("borrowed %+v", lent)
	}
	c.Update(id.Hash, key, []byte("the other value"), KeyRow)
	if next := borrow(c, key); next.Lent || next.WantsIndex || string(next.Value) != "the other value" || string(lent.Value) != "the first value" {
		t.Errorf("after a write: %+v, and the borrower has %q", next, lent.Value)
	}
}

// Borrowed bytes never change while the cache overwrites, compacts and evicts, also with the largest records.
func TestBorrowedValuesStay(t *testing.T) {
	c := newTestCache(3*slabBytes, 1<<14)
	random := rand.New(rand.NewPCG(1, 2))
	type loan struct{ got, want []byte }
	var loans []loan
	stored := map[string][]byte{}
	for i := range 3000 {
		key := fmt.Append(nil, "key", random.IntN(12))
		id := c.c.ID(xxhash.Sum64(key), key)
		if stored[string(key)] == nil || random.IntN(8) == 0 {
			stored[string(key)] = bytes.Repeat([]byte{byte(i)}, 9+random.IntN(31<<10))
			c.Update(id.Hash, key, stored[string(key)], KeyRow)
		}
		value := stored[string(key)]
		index := bytes.Repeat([]byte{^value[0]}, len(value)*5/4)
		switch found := borrow(c, key); {
		case !found.Hit:
			c.Keep(id.Hash, key, value, KeyRow, false, found.Seq)
		case !bytes.Equal(found.Value, value):
			t.Fatalf("step %d: %s has a wrong value", i, key)
		case found.WantsIndex:
			c.c.AddIndex(id, key, value, index)
		case found.Lent:
			loans = append(loans, loan{found.Value[:cap(found.Value)], append(bytes.Clone(value), index...)})
		}
	}
	for i, l := range loans {
		if !bytes.Equal(l.got, l.want) {
			t.Fatalf("loan %d has changed", i)
		}
	}
	if _, err := c.Check(); err != nil || len(loans) < 100 {
		t.Errorf("%d loans: %v", len(loans), err)
	}
}
