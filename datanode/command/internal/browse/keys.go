// Package browse reads pages of keys and of values for the admin API.
//
// A client could build the same pages from SCAN, TYPE, PTTL, MEMORY USAGE and HSCAN. But a page would cost hundreds of
// commands, read values of any size only to show their beginning, and evict the cursors of the tenant's own clients. So
// this package reads the rows in one transaction, and cuts names and values before it copies them. What must hold:
//
//   - A call examines a bounded number of rows and bytes, and its result has a bounded size.
//   - A page begins with a seek to the position in its cursor, so a deep page costs as much as the first.
//   - Paging to the end yields every key or item that exists for the whole time exactly once. The exceptions are
//     elements of a list that shift, and members of a sorted set whose scores change.
package browse

import (
	"bytes"
	"cmp"
	"context"
	"hash/maphash"
	"math/rand/v2"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	pageKeys     = 50       // The keys in a page.
	listKeysMax  = 10_000   // The keys that are examined for a page of one type.
	countKeysMax = 50_000   // The keys in one step of counting.
	stepKeysMax  = 1000     // The keys in one step of deleting.
	stepBytesMax = 1 << 20  // A step of deleting ends once the names have this size.
	readBytesMax = 16 << 20 // A scan ends once it has read this many bytes.

	// A sample of a larger database than sampleAllMax consists of sampleRuns runs of consecutive keys.
	sampleAllMax  = 10_000
	sampleRuns    = 40
	sampleRunKeys = sampleAllMax / sampleRuns
	largestKeys   = 20
)

// Reader reads one database in a transaction.
type Reader struct {
	Space     datatype.Space
	Namespace uint64
	Cursors   *Cursors
	After     string // The cursor of the previous page, or "" for the first page.
}

func (r *Reader) describe(key []byte, row *store.Row) adminapi.Key {
	k := adminapi.Key{Name: name(key), Type: row.Type.Info().APIName, Bytes: uint64(datatype.DiskBytes(key, row)), Items: uint64(datatype.Items(row))}
	if row.ExpireMS != 0 {
		k.TTLMs = max(1, row.ExpireMS-r.Space.Tx.Now())
	}
	return k
}

// scan visits keys in order until visit returns false, or it has examined keysMax keys or bytesMax bytes. Expired
// keys are examined but not visited. It returns the first key that it has not visited, or nil at the end.
func (r *Reader) scan(from, prefix []byte, keysMax, bytesMax int, visit func(key []byte, row *store.Row) bool) (next []byte) {
	more := true
	for key, row := range r.Space.Tx.Keys(r.Space.DB, store.KeyBounds{From: from, Prefix: prefix, Loose: true, Expired: true}) {
		if !more {
			return bytes.Clone(key)
		}
		keysMax, bytesMax = keysMax-1, bytesMax-len(key)-len(row.Data)
		more = (r.Space.Tx.Expired(&row) || visit(key, &row)) && keysMax > 0 && bytesMax > 0
	}
	return nil
}

// scanFromCursor is like scan, but takes and returns cursors.
func (r *Reader) scanFromCursor(prefix []byte, keysMax int, visit func(key []byte, row *store.Row) bool) (next string, err error) {
	from, err := r.decodeCursor(store.TypeNone)
	if err != nil {
		return "", err
	}
	return r.encodeCursor(store.TypeNone, r.scan(from, prefix, keysMax, readBytesMax, visit)), nil
}

// Keys returns a page of the keys that have a prefix and, unless it is empty, a type. It leaves out the databases.
func (r *Reader) Keys(prefix []byte, ofType string) (list adminapi.KeyList, err error) {
	list.Keys = []adminapi.Key{}
	list.Next, err = r.scanFromCursor(prefix, listKeysMax, func(key []byte, row *store.Row) bool {
		if ofType == "" || ofType == row.Type.Info().APIName {
			list.Keys = append(list.Keys, r.describe(key, row))
		}
		return len(list.Keys) < pageKeys
	})
	return list, err
}

// CountKeysPage performs one step of counting the keys with a prefix.
func (r *Reader) CountKeysPage(prefix []byte) (c adminapi.KeyCount, err error) {
	c.Next, err = r.scanFromCursor(prefix, countKeysMax, func([]byte, *store.Row) bool {
		c.Count++
		return true
	})
	return c, err
}

// KeysToDelete returns the keys for one step of deleting the keys with a prefix, and the cursor of the next step.
func (r *Reader) KeysToDelete(prefix []byte) (names [][]byte, next string, err error) {
	size := 0
	next, err = r.scanFromCursor(prefix, stepKeysMax, func(key []byte, _ *store.Row) bool {
		r.Space.Tx.ChargeWorking(len(key))
		names, size = append(names, bytes.Clone(key)), size+len(key)
		return size < stepBytesMax
	})
	return names, next, err
}

// Largest returns the largest keys of a sample. The runs of a sample begin at random keys. RandomKeyIncludingExpired favors keys with
// rare prefixes, so the sample tends to cover every kind of key that an application has. Finding a random
// key is slow if keys share very long prefixes, so the sample ends early when ctx ends.
func (r *Reader) Largest(ctx context.Context) adminapi.LargestKeys {
	out := adminapi.LargestKeys{Keys: []adminapi.Key{}, Total: uint64(r.Space.Tx.Counters(r.Space.DB).Keys)}
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	visit := func(key []byte, row *store.Row) bool {
		hash := maphash.Bytes(seed, key)
		if seen[hash] {
			return true
		}
		seen[hash] = true
		if len(out.Keys) < largestKeys || uint64(datatype.DiskBytes(key, row)) > out.Keys[largestKeys-1].Bytes {
			out.Keys = append(out.Keys, r.describe(key, row))
			slices.SortStableFunc(out.Keys, func(a, b adminapi.Key) int { return cmp.Compare(b.Bytes, a.Bytes) })
			out.Keys = out.Keys[:min(len(out.Keys), largestKeys)]
		}
		return true
	}
	if out.Total > sampleAllMax || r.scan(nil, nil, sampleAllMax, readBytesMax, visit) != nil {
		for run := 0; run < sampleRuns && ctx.Err() == nil; run++ {
			r.scan(r.Space.RandomKeyIncludingExpired(rand.Int64N), nil, sampleRunKeys, readBytesMax/sampleRuns, visit)
		}
	}
	out.Sampled = uint64(len(seen))
	return out
}
