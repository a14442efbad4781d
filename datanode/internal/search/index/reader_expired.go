package index

import (
	"bytes"
	"iter"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
)

// Expired keys and hash fields stay in an index until the sweeper deletes them, and a query must leave them out.
//
// The simple way is to read all keys that are due in the store's expiry index. That is what happens while they are few. But after a
// mass expiry, or while the sweeper is paused, every query would pay for the whole backlog. There are three remedies:
//
//   - A query with few matches first ignores expiry, and then checks only these (match/narrow.go).
//   - Scores, totals and larger results need the whole set of expired documents. The node caches it, and the next query reads only
//     the keys that have changed or have become due since.
//   - Removing that set from a long list or a range takes time too, so the results are cached with it (reader_memo.go).
//
// What must hold:
//
//   - A cached set is exact for its snapshot and its time, except for its unsettled keys. The next query may have an earlier or a
//     later snapshot, and an earlier or a later time.
//   - Rows can also change without a write to their key, by a backfill or a pending update. An index that is being built doesn't
//     use the cache, and pending keys are unsettled.

// fewKeys is the number of keys that a query reads rather than try to avoid it.
const fewKeys = 8

// smallSetKeys is the size of the largest cached set that is cheap to patch. A patch copies the set.
const smallSetKeys = 256

// findExpired returns what the Reader's methods leave out.
func (r *Reader) findExpired() *expired {
	if r.expired == nil && !r.findExpiredCheaply() {
		u := r.newUpdate()
		u.enableCache()
		r.expired = u.run(u.keys)
	}
	return r.expired
}

// findExpiredCheaply sets r.expired if that needs at most fewKeys keys and no pass over a large set, and reports whether it has.
func (r *Reader) findExpiredCheaply() bool {
	none, many := r.rows.EstimateDueKeys()
	if none && len(r.pending) == 0 {
		r.expired = new(expired)
		return true
	}
	u := r.newUpdate()
	if many && u.bytesMax == 0 { // There is no cached set to patch.
		return false
	}
	isLarge := len(u.old.keys) > smallSetKeys
	if len(u.changed) > fewKeys || isLarge && !u.old.validity.includes(r.now()) {
		return false
	}
	var keys [][]byte
	for key := range u.keys {
		if len(keys) == fewKeys || isLarge && r.Def.Covers(key) {
			return false
		}
		r.Meter.ChargeWorking(len(key))
		keys = append(keys, bytes.Clone(key))
	}
	r.expired = u.run(slices.Values(keys))
	return true
}

// IgnoreExpiry must precede each query. If it is costly to find all that has expired, it returns true, and the Reader then hides
// nothing. The caller must go on with CheckOnly or CheckAll.
func (r *Reader) IgnoreExpiry() bool {
	if r.expired != nil { // The matches of an earlier query may still be read.
		r.CheckAll()
		return false
	}
	if r.findExpiredCheaply() {
		return false
	}
	r.expired = &expired{partial: true}
	return true
}

// CheckOnly makes the Reader exact for the given documents alone, and reports whether it hides anything of them.
func (r *Reader) CheckOnly(docs []uint64) (hides bool) {
	var found expiredSets
	r.checked = make(map[uint64]Record, len(docs))
	for _, doc := range docs {
		if record, ok := r.Record(doc); ok {
			r.Meter.ChargeWorking(len(record.Key) + len(record.values))
			r.checked[doc] = record
			found.add(r.Meter, r.examine(record.Key))
		}
	}
	r.expired = &expired{expiredSets: found, partial: true}
	return !found.isEmpty()
}

// CheckAll undoes IgnoreExpiry and CheckOnly.
func (r *Reader) CheckAll() {
	if r.expired != nil && r.expired.partial {
		r.expired = nil
		r.checked = nil
	}
}

// examine returns what has expired of a key, or nil if that is nothing that the index has.
func (r *Reader) examine(key []byte) *expiredKey {
	doc := r.Load(key)
	if doc != nil && !doc.HasExpiredFields() {
		return nil
	}
	k := &expiredKey{gone: doc == nil, validity: validity{r.now(), math.MaxInt64}}
	if doc != nil {
		k.until = doc.Expiry()
		for i := range r.Def.Fields {
			if expiry, exists := doc.FieldExpiry(r.Def.Fields[i].Path); exists {
				k.until = min(k.until, expiry)
			} else {
				k.fields = append(k.fields, uint16(i))
			}
		}
	}
	found, _ := readReceipt(r.table, key)
	switch found.state {
	case absent:
		return nil
	case failed:
		k.fields = nil
	}
	k.doc = found.number
	k.stats = found.stats()
	return k
}

func (r *Reader) now() int64 {
	tx, _ := r.rows.Tx()
	return tx.Now()
}

// expiredCache relies on FT.ALTER always adding a field.
func (r *Reader) expiredCache() store.IndexKeyCache[expired] {
	return store.IndexKeyCache[expired]{Rows: r.rows, Name: string(appendInt(slices.Clip(r.prefix), len(r.Def.Fields)))}
}

// expiredUpdate computes the expired documents of a Reader from those of another snapshot, or from none.
type expiredUpdate struct {
	*Reader
	old         *expired
	changed     []string // The keys that were written between the two snapshots.
	uncommitted []string // The keys that the transaction has written, if the cache is used.
	bytesMax    int      // Of a result that is cached. With 0, it isn't.
}

func (r *Reader) newUpdate() *expiredUpdate {
	cache := r.expiredCache()
	if old, changed := cache.Load(); old != nil && !r.progress.Building && len(changed) <= old.changesMax() {
		if uncommitted, ok := cache.Uncommitted(); ok {
			return &expiredUpdate{Reader: r, old: old, changed: changed, uncommitted: uncommitted, bytesMax: old.bytesMax}
		}
	}
	return &expiredUpdate{Reader: r, old: new(expired)}
}

func (u *expiredUpdate) enableCache() {
	if u.bytesMax > 0 || u.progress.Building {
		return
	}
	cache := u.expiredCache()
	if uncommitted, ok := cache.Uncommitted(); ok {
		u.uncommitted = uncommitted
		u.bytesMax = min(cache.Watch(), u.rows.CommandMemory()/8)
	}
}

// keys yields each key that must be examined, once. The index may not cover some of them.
func (u *expiredUpdate) keys(yield func([]byte) bool) {
	seen := map[string]bool{}
	for _, keys := range []iter.Seq[string]{
		slices.Values(u.changed), slices.Values(u.pending), slices.Values(u.uncommitted), slices.Values(u.old.unsettled),
		u.old.outdatedKeys(u.Meter, u.now()),
	} {
		for key := range keys {
			u.Meter.Spend(1)
			if seen[key] {
				continue
			}
			u.Meter.ChargeWorking(stringBytes)
			seen[key] = true
			if !yield([]byte(key)) {
				return
			}
		}
	}
	for key := range u.rows.DueKeysAfter(u.old.now) {
		u.Meter.Spend(1)
		if !seen[string(key)] && !yield(key) {
			return
		}
	}
}

// run examines the keys, and caches the result if it may.
func (u *expiredUpdate) run(keys iter.Seq[[]byte]) *expired {
	next := *u.old
	next.now = u.now()
	next.bytesMax = u.bytesMax
	next.unsettled = slices.Concat(u.pending, u.uncommitted)
	patch := expiredPatch{meter: u.Meter, set: &next}
	for key := range keys {
		if u.Def.Covers(key) {
			next.memo = nil
			patch.replace(key, u.examine(key))
		} else {
			next.otherKeys++
		}
	}
	patch.finish()
	if !next.isCacheable() {
		return &next
	}
	if next.memo == nil && len(next.unsettled) == 0 && len(next.keys) > fewKeys {
		next.memo = new(memo)
	}
	u.expiredCache().Store(&next, next.bytes())
	return &next
}
