// Package timeseries stores time series in the rows of a transaction: their samples, labels and compaction rules.
//
// The simple way is a row for each sample, but a row's key takes many times the space of a compressed sample. Rows of some
// kilobytes compress well, but each append would read one and write it to the log again. So a series has small chunks, and
// its newest chunk, the tail, is in the key row together with everything else that an append needs. An append is one cached
// read and one write of a short row. A full tail becomes a sub row, which is named by its last timestamp.
//
// What must hold:
//
//   - Chunks are not empty and don't overlap. The tail has the last sample, so it is empty only if the series is.
//   - Every change rewrites the key row, which WATCH, client-side caching and the quotas rely on.
//   - A saved series has no chunk whose samples have all expired, unless its transaction had spent its budget for trims. Reads skip
//     expired samples.
//   - No bucket of a rule is computed from a part of its samples (expired.go).
//   - A rule is in force only while both of its keys name each other. So deleting, replacing, evicting or expiring one of
//     them needs no code here. A series has a source or rules, never both, so rules form no chains or cycles.
//
// Methods panic with a store.Damage if a row is malformed. Those that open another key may panic as store.LockKey does.
package timeseries

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Error is a refusal that has changed nothing. Its text follows "ERR TSDB: " in a reply, and is Redis' if Redis has one.
type Error string

func (e Error) Error() string { return string(e) }

// Options are the settings of a series. No number may be negative.
type Options struct {
	RetentionMS int64 // How much older than the last sample a sample may be, or 0 for no limit.
	Duplicates  Policy
	// With the policy Last, a sample is ignored if it is at most this far from the last one, both in time and in value.
	IgnoreMS    int64
	IgnoreValue float64
	// These two are reported and exported, but don't change how samples are stored.
	ChunkBytes   int64
	Uncompressed bool
}

// DefaultOptions returns the defaults of Redis.
func DefaultOptions() Options { return Options{ChunkBytes: 4096, Duplicates: Block} }

// Series is an open time series. Call Open, Load or Create, then read and change it, and then call Save. A Series that is
// opened again reuses its memory. It must not be copied. It refers to its key, but has its own copy of the key row.
type Series struct {
	header
	// ExpireMS is when the key expires, in Unix milliseconds, or 0.
	ExpireMS int64
	// Compactions lists the destinations that rules have written. It grows until the caller empties it.
	Compactions []Compaction
	// Decoded counts the samples that were decoded since the last Close, as a measure of work.
	Decoded   int64
	yieldedAt int64 // Decoded at the last yield, minus the other work since.

	tx    *store.Tx
	db    store.DB
	key   []byte
	row   store.Row // Count is the number of chunks before the tail.
	links []byte    // The links row, or nil if it has not been read.

	encoded []byte
	batch   []chunk.Sample
	other   *Series // The other key of a rule.
}

// Open opens the series at key, and returns false if the key is missing or has another type.
func (s *Series) Open(tx *store.Tx, db store.DB, key []byte) bool {
	var row store.Row
	if !tx.Read(db, key, &row) || row.Type != keytype.TimeSeries {
		return false
	}
	s.Load(tx, db, key, &row)
	return true
}

// Load is like Open for a caller that has read the key row of a series.
func (s *Series) Load(tx *store.Tx, db store.DB, key []byte, row *store.Row) {
	s.tx, s.db, s.key, s.row, s.ExpireMS, s.links = tx, db, key, *row, row.ExpireMS, nil
	check(s.header.decode(row))
}

// Create starts an empty series, which replaces any value at key when it is saved.
func (s *Series) Create(tx *store.Tx, db store.DB, key []byte, o Options) {
	s.tx, s.db, s.key, s.ExpireMS, s.links = tx, db, key, 0, nil
	s.row = store.Row{Type: keytype.TimeSeries, Spread: true, Version: tx.NewCollectionVersion()}
	s.header = header{Options: o, tail: s.tail[:0], rules: s.rules[:0]}
}

// Save writes the key row.
func (s *Series) Save() { s.tx.Put(s.db, s.key, s.Finish()) }

// Finish deletes the expired chunks and returns the key row, for a caller that writes the row itself instead of calling Save.
func (s *Series) Finish() store.Row {
	if s.hasExpiredChunks() && s.mayDropExpired() {
		s.dropExpired()
	}
	s.encoded = s.header.appendTo(s.encoded[:0])
	s.row.Data, s.row.ExpireMS = s.encoded, s.ExpireMS
	return s.row
}

// SetOptions changes the options. A longer retention doesn't bring back the chunks whose deletion was postponed.
func (s *Series) SetOptions(o Options) {
	if o.RetentionMS == 0 || o.RetentionMS > s.RetentionMS {
		s.dropExpired()
	}
	s.Options = o
}

func (s *Series) hasExpiredChunks() bool { return s.row.Count > 0 && s.oldestEnd < s.RetainedFrom() }

// mayDropExpired reports whether the transaction's budget for trims allows deleting the expired chunks.
func (s *Series) mayDropExpired() bool {
	budget := store.TrimBudget(s.tx)
	if budget.AllowsOptional(s.row.Count) {
		return true
	}
	if slices.ContainsFunc(s.rules, func(r Rule) bool { return !r.expired.tracked }) {
		return true // A later Delete would drop the chunks after it has estimated that rule's summary.
	}
	var chunks uint64
	for range s.chunkRows(0, s.RetainedFrom()-1, false) {
		chunks++
		if !budget.AllowsOptional(chunks) {
			return false
		}
	}
	return true
}

// dropExpired deletes the chunks whose samples have all expired.
func (s *Series) dropExpired() {
	if s.hasExpiredChunks() {
		s.summarizeExpired()
		s.dropChunks(0, s.RetainedFrom()-1)
	}
}

// rulesRetained bounds what Close clears, so that one series with many rules doesn't slow all later commands.
const rulesRetained = 16

// Close drops the references to the transaction and the key. Only a Series that outlives them needs it.
func (s *Series) Close() {
	for ; s != nil && s.tx != nil; s = s.other {
		if cap(s.rules) > rulesRetained {
			s.rules = nil
		}
		clear(s.rules[:cap(s.rules)])
		s.tx, s.db, s.key, s.row.Data, s.links = nil, store.DB{}, nil, nil, nil
		s.Compactions, s.Decoded, s.yieldedAt = nil, 0, 0
	}
}

func check(err error) {
	if err != nil {
		panic(store.Damage{Err: fmt.Errorf("%w: %w", store.ErrDamage, err)})
	}
}
