package store

import (
	"bytes"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/storage/evict"
)

// txAccess reports the keys that commands access to the tracker of a namespace with an eviction policy. The tracker
// knows a key by the hash of its main row, so records follow their keys through SWAPDB and through an undone FLUSHDB.
type txAccess struct {
	tracker   *evict.Tracker // Nil in a namespace without a policy.
	recording bool
	rows      []int32 // The rows of tx.keys that the current command has used.
	evicts    bool    // The transaction's deletions are evictions.
	held      []heldAccess
}

// heldAccess is an access that the tracker doesn't know of yet.
type heldAccess struct {
	hash      uint64
	hasExpiry bool
}

// heldAccessesMax is the number of held accesses at which they are recorded anyway.
const heldAccessesMax = 1024

// SetEvictionTracker makes commits report the namespace's new and deleted keys to t, or to no tracker if t is nil.
func (n *Namespace) SetEvictionTracker(t *evict.Tracker) { n.tracker.Store(t) }

// SetEvictionTracker sets the tracker for the transaction's accesses, until End.
func (tx *Tx) SetEvictionTracker(t *evict.Tracker) { tx.access.tracker = t }

// BeginAccessTracking starts to collect the keys that a command reads or writes. It does nothing without a tracker: a blocked
// client's command may be served after its namespace has lost its policy.
func (tx *Tx) BeginAccessTracking() { tx.access.recording = tx.access.tracker != nil }

// EndAccessTracking records one access to each key that was used since BeginAccessTracking and that exists now. A miss therefore leaves
// no record.
func (tx *Tx) EndAccessTracking() {
	HoldAccesses(tx)
	RecordAccesses(tx)
}

// HoldAccesses is like Tx.EndAccessTracking, but leaves the recording to RecordAccesses, so that a discarded transaction doesn't count.
func HoldAccesses(tx *Tx) {
	a := &tx.access
	for _, i := range a.rows {
		if p := &tx.keys.rows[i]; p.accessed {
			p.accessed = false
			if p.exists {
				a.held = append(a.held, heldAccess{p.hash, p.hasExpiry()})
			}
		}
		if len(a.held) >= heldAccessesMax {
			RecordAccesses(tx)
		}
	}
	a.recording = false
	a.rows = a.rows[:0]
}

// RecordAccesses reports the held accesses to the tracker. It must precede the commit.
func RecordAccesses(tx *Tx) {
	a := &tx.access
	for _, held := range a.held {
		a.tracker.Touch(held.hash, held.hasExpiry, tx.clock)
	}
	a.held = a.held[:0]
}

// peekTrackedKey returns the main row of a key, after it has brought the tracker's record of that key up to date.
func (tx *Tx) peekTrackedKey(db DB, key []byte) *txRow {
	p := tx.peekKeyRow(db, key)
	if slices.ContainsFunc(tx.access.held, func(held heldAccess) bool { return held.hash == p.hash }) {
		tx.opts.Work.RequireUnlimited() // The records can't be undone.
		RecordAccesses(tx)
	}
	return p
}

// noteAccess adds the main row of a key to the current command's accesses.
func (tx *Tx) noteAccess(db DB, p *txRow) {
	if !p.accessed && db.i != functionsDB {
		p.accessed = true
		tx.access.rows = append(tx.access.rows, tx.keys.indexOf(p))
	}
}

// hasExpiry reports whether the key with this main row has an expiry, as the transaction sees it.
func (p *txRow) hasExpiry() bool {
	if p.dirty {
		return p.exists && p.value[0]&tagExpiry != 0
	}
	return p.old.ExpireMS != 0
}

// reportToTracker reports the new and deleted keys of a committed transaction, which still holds its locks.
func (tx *Tx) reportToTracker(t *evict.Tracker) {
	if len(tx.remap) > 0 {
		t.InvalidateCandidateQueue()
	}
	var db DB
	for i := range tx.keys.rows {
		p := &tx.keys.rows[i]
		switch {
		case !p.dirty:
		case !p.exists:
			t.Remove(p.hash, tx.access.evicts)
		case !p.old.Exists || t.Evictable(p.hasExpiry()) != t.Evictable(p.old.ExpireMS != 0):
			if db.ks == nil || !bytes.HasPrefix(p.key, db.ks.prefix) {
				k, _ := parseRowKey(p.key)
				db, _ = tx.ns.keyspace(k.ks).database()
			}
			if db.ks != nil { // Otherwise the row belongs to a function, or to a restore that isn't attached yet.
				t.Add(evict.Key{Hash: p.hash, DB: db.i, Name: p.key[len(db.ks.prefix)+1:]}, p.hasExpiry(), tx.clock)
			}
		}
	}
}

// IdleSeconds returns the seconds since the last access to a key, or 0 in a namespace without an eviction policy. ok is false
// if the policy counts accesses instead.
func (tx *Tx) IdleSeconds(db DB, key []byte) (seconds int64, ok bool) {
	t := tx.access.tracker
	if t == nil {
		return 0, true
	}
	return t.IdleSeconds(tx.peekTrackedKey(db, key).hash, tx.clock), t.Policy().Order != evict.LFU
}

// Frequency returns how often a key is accessed, on the scale of Redis' OBJECT FREQ. ok is false unless the namespace's
// eviction policy counts accesses.
func (tx *Tx) Frequency(db DB, key []byte) (frequency int64, ok bool) {
	t := tx.access.tracker
	if t == nil || t.Policy().Order != evict.LFU {
		return 0, false
	}
	return t.Frequency(tx.peekTrackedKey(db, key).hash), true
}

// SetIdleSeconds sets what IdleSeconds returns for a key, if that has a meaning under the namespace's eviction policy. It must be the
// command's last use of the key.
func (tx *Tx) SetIdleSeconds(db DB, key []byte, seconds int64) {
	if t := tx.access.tracker; t != nil && t.Policy().Order != evict.LFU {
		if p := tx.peekTrackedKey(db, key); p.exists {
			p.accessed = false
			t.SetIdleSeconds(p.hash, p.hasExpiry(), seconds, tx.clock)
		}
	}
}

// SetFrequency is like SetIdleSeconds, for Frequency.
func (tx *Tx) SetFrequency(db DB, key []byte, frequency int64) {
	if t := tx.access.tracker; t != nil && t.Policy().Order == evict.LFU {
		if p := tx.peekTrackedKey(db, key); p.exists {
			p.accessed = false
			t.SetFrequency(p.hash, p.hasExpiry(), frequency, tx.clock)
		}
	}
}
