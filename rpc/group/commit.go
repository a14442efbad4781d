package group

import (
	"math"
	"time"
)

// Held returns the last log index that is written, and the last that is fsynced, on the primary and on every member
// that it waits for.
func (p Primary) Held() (written, synced uint64) {
	written, synced = p.Last, p.Synced
	p.eachAwaited(func(peer Peer) {
		written, synced = min(written, peer.Written), min(synced, peer.Synced)
	})
	return written, synced
}

// Others is like Held, but ignores the primary's own log.
func (p Primary) Others() (written, synced uint64) {
	p.Last, p.Synced = math.MaxUint64, math.MaxUint64
	return p.Held()
}

// Commits returns the commit index. Replicas apply entries only up to it, so they never have to undo an entry. written
// and synced come from Held. durable is the index of the first `durable` entry above synced, or 0 if there is none.
// Written entries count as committed, except that a `durable` entry must be fsynced everywhere.
func Commits(written, synced, durable uint64) uint64 {
	if durable != 0 && durable <= written {
		return max(synced, durable-1)
	}
	return max(synced, written)
}

// Keeps reports whether the entry at index is safe from a failover, so that a reply may depend on it. Every member that
// the primary waits for must have written the entry or, if durable is set, fsynced it.
func (p Primary) Keeps(index uint64, durable bool) bool {
	written, synced := p.Held()
	if durable {
		return index <= synced
	}
	return index <= written
}

// Acknowledges reports whether the primary may reply to the `replicated` or `durable` write at index. This needs no
// lease: the next primary is one of the members that must have the entry, and it stops accepting this primary's entries
// before it is elected.
func (p Primary) Acknowledges(index uint64, durable bool, now time.Duration) bool {
	return now >= p.Opens && len(p.Known.InSync) >= p.Known.MinInSync && p.Keeps(index, durable)
}

// Takes reports whether the primary should execute a `replicated` or `durable` write: at least min_insync members of
// the in-sync set, counting the primary, must be responding.
func (p Primary) Takes() bool {
	answer := 0
	for _, m := range p.Known.InSync {
		if i := p.peer(m); m == p.Self || i >= 0 && !p.Peers[i].Silent {
			answer++
		}
	}
	return answer >= p.Known.MinInSync
}
