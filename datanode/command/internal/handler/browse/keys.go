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
//   - No result, and no cursor, has the name or the value of a key that the token's rules don't allow reading.
package browse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	pageKeys     = 50       // The keys and folders in a page.
	listKeysMax  = 10_000   // The keys that are examined for a page.
	countKeysMax = 50_000   // The keys that are examined in one step of counting or deleting.
	stepKeysMax  = 1000     // The keys that one step deletes.
	stepBytesMax = 1 << 20  // A step of deleting ends once the names have this size.
	readBytesMax = 16 << 20 // A scan ends once it has read this many bytes.

	// A sample of a larger database than sampleAllMax consists of sampleRuns runs of consecutive keys.
	sampleAllMax  = 10_000
	sampleRuns    = 40
	sampleRunKeys = sampleAllMax / sampleRuns
	largestKeys   = 20
)

// ErrRules begins the message of a request that the token's rules deny.
var ErrRules = errors.New("the token's rules don't allow")

// Reader reads one database in a transaction.
type Reader struct {
	Space     datatype.Space
	Namespace uint64
	Cursors   *Cursors
	Rules     *acl.Rules // Those of the caller's token, or nil.
	After     string     // The cursor of the previous page, or "" for the first page.
}

func (r *Reader) describe(key []byte, row *store.Row) adminapi.Key {
	return adminapi.Key{
		Name: Name(key), Type: row.Type.Info().APIName, TTLMs: timeToLive(row.ExpireMS, r.Space.Tx.Now()),
		Bytes: uint64(datatype.DiskBytes(key, row)), Items: uint64(datatype.Items(row)),
	}
}

// timeToLive returns the milliseconds until an expiry, or 0 if there is none.
func timeToLive(expireMS, nowMS int64) int64 {
	if expireMS == 0 {
		return 0
	}
	return max(1, expireMS-nowMS)
}

// Keys returns a page of the selected keys. It leaves out the databases. The error is ErrCursor or ErrPattern.
//
// With folders, a key that has a separator after the prefix is returned as its folder, which is its name up to and
// including that separator. The keys of a folder are adjacent, so one seek skips the rest of them.
func (r *Reader) Keys(s Selection, folders bool) (list adminapi.KeyList, err error) {
	list.Keys, list.Restricted = []adminapi.Key{}, !r.Rules.AllowsAllKeys(acl.Read)
	list.Next, err = r.scanFromCursor(s, listKeysMax, func(key []byte, row *store.Row) (skipTo []byte, more bool) {
		if i := bytes.IndexByte(key[len(s.Prefix):], adminapi.FolderSeparator); folders && i >= 0 {
			end := len(s.Prefix) + i
			list.Folders = append(list.Folders, Name(key[:end+1]))
			skipTo = append(key[:end:end], adminapi.FolderSeparator+1)
		} else {
			list.Keys = append(list.Keys, r.describe(key, row))
		}
		return skipTo, len(list.Keys)+len(list.Folders) < pageKeys
	})
	return list, err
}

// CountKeysPage performs one step of counting the selected keys.
func (r *Reader) CountKeysPage(s Selection) (c adminapi.KeyCount, err error) {
	c.Next, err = r.scanFromCursor(s, countKeysMax, func([]byte, *store.Row) ([]byte, bool) {
		c.Count++
		return nil, true
	})
	return c, err
}

// KeysToDelete returns the keys for one step of deleting the selected keys, and the step's result, whose Count the
// caller fills in.
func (r *Reader) KeysToDelete(s Selection) (names [][]byte, step adminapi.KeyCount, err error) {
	for _, need := range []struct {
		access acl.Access
		verb   string
	}{{acl.Write, "writing"}, {acl.Read, "reading"}} { // The scan finds only readable keys.
		if first, ok := r.Rules.SeekKey(s.Prefix, need.access); !ok || !bytes.HasPrefix(first, s.Prefix) {
			return nil, step, fmt.Errorf("%w %s any key with this prefix, so nothing was deleted", ErrRules, need.verb)
		}
	}
	size := 0
	step.Next, err = r.scanFromCursor(s, countKeysMax, func(key []byte, _ *store.Row) ([]byte, bool) {
		if !r.Rules.AllowsKey(key, acl.Write) {
			step.Skipped++
			return nil, true
		}
		r.Space.Tx.ChargeWorking(len(key))
		names, size = append(names, bytes.Clone(key)), size+len(key)
		return nil, len(names) < stepKeysMax && size < stepBytesMax
	})
	return names, step, err
}

// Largest returns the largest keys of a sample. The runs of a sample begin at random keys. RandomKeyIncludingExpired favors keys with
// rare prefixes, so the sample tends to cover every kind of key that an application has. Finding a random
// key is slow if keys share very long prefixes, so the sample ends early when ctx ends.
func (r *Reader) Largest(ctx context.Context) adminapi.LargestKeys {
	out := adminapi.LargestKeys{Keys: []adminapi.Key{}, Total: uint64(r.Space.Tx.Counters(r.Space.DB).Keys)}
	if out.Restricted = !r.Rules.AllowsAllKeys(acl.Read); out.Restricted {
		out.Total = 0 // The sample then begins with the first readable keys, which random runs could miss.
	}
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	visit := func(key []byte, row *store.Row) ([]byte, bool) {
		hash := maphash.Bytes(seed, key)
		if seen[hash] {
			return nil, true
		}
		seen[hash] = true
		if len(out.Keys) < largestKeys || uint64(datatype.DiskBytes(key, row)) > out.Keys[largestKeys-1].Bytes {
			out.Keys = append(out.Keys, r.describe(key, row))
			slices.SortStableFunc(out.Keys, func(a, b adminapi.Key) int { return cmp.Compare(b.Bytes, a.Bytes) })
			out.Keys = out.Keys[:min(len(out.Keys), largestKeys)]
		}
		return nil, true
	}
	measure := func(from []byte, keysMax, bytesMax int) (reachedEnd bool) {
		next, _ := r.scan(Selection{}, from, keysMax, bytesMax, visit) // Only a pattern can fail.
		return next == nil
	}
	if out.Total > sampleAllMax || !measure(nil, sampleAllMax, readBytesMax) {
		for run := 0; run < sampleRuns && ctx.Err() == nil; run++ {
			measure(r.Space.RandomKeyIncludingExpired(rand.Int64N), sampleRunKeys, readBytesMax/sampleRuns)
		}
	}
	out.Sampled = uint64(len(seen))
	return out
}
