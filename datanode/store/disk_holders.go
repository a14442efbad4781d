package store

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/diskuse"
)

// Tenants hold two kinds of disk space that they can do without: the data that is retained for undoing FLUSHDB, and the replaced
// sstables that an export's snapshot still reads. When space is low, the store ends these holders, the largest first. Ending the
// oldest first, or all of them, would let one tenant destroy the undo data of the others.
//
// Space comes back only after a sweep and a compaction. What was ended therefore counts as free for a while, so that no more is
// given up than necessary. The spare log has gone before, since that costs no tenant anything. The node's scheduled saves take
// their place in the order through EndHoldersAbove.
const (
	// Under a heavy load, the store checks the holders every holderCheckTime, and not only once a second.
	holderCheckTime = 200 * time.Millisecond
	// Ended undo data counts as free until dropTime after its deletion was flushed, and for at most freeingTime.
	dropTime    = 2 * time.Second
	freeingTime = 10 * time.Second
	// The holders are left alone once all of them together have less than 1/negligibleShare of the reserve.
	negligibleShare = 64
)

// optionalHolders tracks the undo data.
type optionalHolders struct {
	mu       sync.Mutex
	undoData keyspaceSelection
	ended    []endedPart // Oldest first.
}

// endedPart is undo data that was ended lately, and whose space may not be free yet.
type endedPart struct {
	keyspace *keyspace
	bytes    uint64
	until    time.Time // Then it no longer counts.
}

// holderPart is what is ended in one step: a keyspace of undo data, or a snapshot.
type holderPart struct {
	bytes       uint64 // The space that ending it frees.
	holderBytes uint64 // The size of its holder, once the holder's earlier parts are gone.
	end         func()
}

// endOptionalHoldersIfLow ends as many holders as it takes to get out of the stage of low space.
func (s *Store) endOptionalHoldersIfLow() {
	d := &s.disk
	lacking := excess(d.lowBytes(d.reserveBytes.Load()), d.expected.Load())
	if lacking == 0 {
		return
	}
	d.optional.mu.Lock()
	defer d.optional.mu.Unlock()
	parts, _ := s.chooseParts(0, lacking)
	for _, p := range parts {
		p.end()
	}
}

// EndHoldersAbove frees lackingBytes of disk space by ending the tenants' undo data and snapshots, the largest holder first. It
// spares the holders of at most sizeBytes. If that wouldn't be enough, it ends nothing and returns false.
func (s *Store) EndHoldersAbove(sizeBytes, lackingBytes uint64) (enough bool) {
	s.disk.optional.mu.Lock()
	defer s.disk.optional.mu.Unlock()
	parts, enough := s.chooseParts(sizeBytes, lackingBytes)
	if !enough {
		return false
	}
	for _, p := range parts {
		p.end()
	}
	return true
}

// chooseParts returns what to end, and whether that frees enough. The caller holds s.disk.optional.mu.
func (s *Store) chooseParts(sparedBytes, lackingBytes uint64) (chosen []holderPart, enough bool) {
	parts, freeing := s.snapshotParts()
	freeing += s.endedUndoBytes()
	if freeing >= lackingBytes {
		return nil, true
	}
	parts = append(parts, s.undoParts()...)
	slices.SortStableFunc(parts, func(a, b holderPart) int { return cmp.Compare(b.holderBytes, a.holderBytes) })
	var left uint64
	for _, p := range parts {
		left += p.bytes
	}
	for _, p := range parts {
		if freeing >= lackingBytes || p.holderBytes <= sparedBytes || left < s.disk.reserveBytes.Load()/negligibleShare {
			break
		}
		chosen = append(chosen, p)
		freeing += p.bytes
		left -= p.bytes
	}
	return chosen, freeing >= lackingBytes
}

// endedUndoBytes returns the size of the undo data that was ended and may not be free yet. The caller holds s.disk.optional.mu.
func (s *Store) endedUndoBytes() (bytes uint64) {
	o := &s.disk.optional
	now := time.Now()
	o.ended = slices.DeleteFunc(o.ended, func(p endedPart) bool { return now.After(p.until) })
	for i := range o.ended {
		p := &o.ended[i]
		bytes += p.bytes
		if p.until.Sub(now) > dropTime && p.keyspace.isRemoved() && !s.removed.isQueued(p.keyspace.prefix) {
			p.until = now.Add(dropTime)
		}
	}
	return bytes
}

// undoParts lists the undo data that this node may end. A tenant's oldest data comes first. The caller holds s.disk.optional.mu.
func (s *Store) undoParts() (parts []holderPart) {
	if s.Role() != Primary {
		return nil
	}
	keyspaces := slices.Clone(s.disk.optional.undoData.update(&s.namespaces, (*keyspace).isUndoData))
	if len(keyspaces) > 0 && s.disk.held.tree.Load() == nil { // Ending what a save holds frees nothing.
		s.refreshHeldTables()
	}
	slices.SortFunc(keyspaces, byAge)
	tenantBytes := make(map[uint64]uint64)
	for _, ks := range slices.Backward(keyspaces) {
		bytes := uint64(float64(max(ks.bytes.Load(), 0)) * (1 - s.disk.held.share(ks.prefix)))
		if bytes == 0 {
			continue
		}
		tenantBytes[ks.ns.tenant()] += bytes
		parts = append(parts, holderPart{bytes: bytes, holderBytes: tenantBytes[ks.ns.tenant()], end: func() { s.endUndoData(ks, bytes) }})
	}
	return parts
}

// endUndoData deletes a keyspace before its grace period ends. The caller holds s.disk.optional.mu.
func (s *Store) endUndoData(ks *keyspace, bytes uint64) {
	a := ks.detached.Load()
	if a == nil { // The keyspace was reattached or dropped after it was listed.
		return
	}
	ks.endRetention()
	o := &s.disk.optional
	o.ended = append(o.ended, endedPart{keyspace: ks, bytes: bytes, until: time.Now().Add(freeingTime)})
	s.opts.Logger.Warn("disk space is low; deleting data retained after FLUSHDB or FLUSHALL before its grace period ends", "namespace_id", ks.ns.id,
		"database", a.db, "flushed_at", time.UnixMilli(a.since).UTC(), "bytes", ks.bytes.Load())
}

// DiskHolders lists what keeps the store's disk space from being freed, apart from the log. Its holder of the kind Saves has only
// the sstables that the saves share with the store. It visits all namespaces, so call it only while space is short.
func (s *Store) DiskHolders() []diskuse.Holder {
	sizes := map[diskuse.Holder]uint64{{Kind: diskuse.HolderSaves}: s.disk.held.bytes()}
	for n := range s.allNamespaces {
		sizes[diskuse.Holder{Kind: diskuse.HolderKeys, Tenant: n.tenant()}] += uint64(max(n.Counters().Bytes, 0))
		if bytes := n.detachedBytes(); bytes > 0 {
			sizes[diskuse.Holder{Kind: diskuse.HolderUndoData, Tenant: n.tenant()}] += uint64(bytes)
		}
	}
	if reader, bytes := s.disk.readers.oldest(); reader != nil {
		sizes[diskuse.Holder{Kind: diskuse.HolderSnapshot, Tenant: reader.tenant}] = bytes
	}
	holders := make([]diskuse.Holder, 0, len(sizes))
	for h, bytes := range sizes {
		h.Bytes = bytes
		holders = append(holders, h)
	}
	return holders
}
