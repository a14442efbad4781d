package group

import (
	"math"
	"time"
)

// ReplicatedIndexes returns the highest log index that is written everywhere, and the highest that is fsynced everywhere. Everywhere
// means on the primary, on the in-sync set, and on the replicas that are being added to that set.
func (p Primary) ReplicatedIndexes() (written, synced uint64) {
	written, synced = p.Last, p.Synced
	p.forEachAwaitedMember(func(peer Peer) {
		written, synced = min(written, peer.Written), min(synced, peer.Synced)
	})
	return written, synced
}

// ReplicaOnlyIndexes returns the highest log indexes that are written and fsynced on all replicas that the primary waits for.
// Unlike ReplicatedIndexes, it ignores the primary's own log.
func (p Primary) ReplicaOnlyIndexes() (written, synced uint64) {
	p.Last = math.MaxUint64
	p.Synced = math.MaxUint64
	return p.ReplicatedIndexes()
}

// Commits returns the commit index. Replicas apply entries only up to that index, so they never have to undo an entry.
//
// All in-sync members have written the log up to written, and fsynced it up to synced. A written entry counts as
// committed, unless it has the durability level `durable`, which requires the fsync. firstDurable is the index
// of the first such entry above synced, or 0 if there is none.
func Commits(written, synced, firstDurable uint64) uint64 {
	if firstDurable != 0 && firstDurable <= written {
		return max(synced, firstDurable-1)
	}
	return max(synced, written)
}

// IsCommitted reports whether the entry at index is safe from a failover, so that a reply may depend on it. Every member that
// the primary waits for must have written the entry or, if durable is set, fsynced it.
func (p Primary) IsCommitted(index uint64, durable bool) bool {
	written, synced := p.ReplicatedIndexes()
	if durable {
		return index <= synced
	}
	return index <= written
}

// MayAcknowledge reports whether the primary may reply to the write at index, whose durability level is `replicated` or
// `durable`. No lease is needed. The next primary is one of the members that must have the entry, and that member stops
// accepting this primary's entries before it is elected.
func (p Primary) MayAcknowledge(index uint64, durable bool, now time.Duration) bool {
	return now >= p.Opens && len(p.Known.InSync) >= p.Known.MinInSync && p.IsCommitted(index, durable)
}

// HasWriteQuorum reports whether the primary should execute a `replicated` or `durable` write: at least min_insync members of
// the in-sync set, counting the primary, must be responding.
func (p Primary) HasWriteQuorum() bool {
	responding := 0
	for _, m := range p.Known.InSync {
		i := p.peerIndex(m)
		isResponsivePeer := i >= 0 && !p.Peers[i].Silent
		if m == p.Self || isResponsivePeer {
			responding++
		}
	}
	return responding >= p.Known.MinInSync
}

// NoteUncommittedSync is the note in the reports of a node that answers LOADING only because its full sync has brought entries that aren't
// committed yet. Its data is complete, so it can become the primary.
//
// Reports have no field for this state, so the metadata service compares the text. It must never change.
const NoteUncommittedSync = "the group has not yet committed the last entries received in the full sync"
