package group

import (
	"math"
	"time"
)

// Held returns up to which entry all that the primary waits for have written the log, and have fsynced it.
func (p Primary) Held() (written, synced uint64) {
	written, synced = p.Last, p.Synced
	p.eachAwaited(func(peer Peer) {
		written, synced = min(written, peer.Written), min(synced, peer.Synced)
	})
	return written, synced
}

// Others is Held without the primary's own log.
func (p Primary) Others() (written, synced uint64) {
	p.Last, p.Synced = math.MaxUint64, math.MaxUint64
	return p.Held()
}

// Commits returns the commit index: replicas show entries up to it, and so never take one back. Of what Held returns all that is written counts, up to
// the first `durable` entry that isn't fsynced everywhere. durable is the first such entry beyond synced; 0: there is none.
func Commits(written, synced, durable uint64) uint64 {
	if durable != 0 && durable <= written {
		return max(synced, durable-1)
	}
	return max(synced, written)
}

// Keeps reports whether the group keeps a guaranteed entry, so that a reply may rest on it: all that the primary waits for have it, as its durability wants.
func (p Primary) Keeps(index uint64, durable bool) bool {
	written, synced := p.Held()
	if durable {
		return index <= synced
	}
	return index <= written
}

// Acknowledges reports whether the reply to a guaranteed write may be sent. It needs no lease: the next primary has promised to take nothing more
// from this one, and is among those who must have the entry.
func (p Primary) Acknowledges(index uint64, durable bool, now time.Duration) bool {
	return now >= p.Opens && len(p.Known.InSync) >= p.Known.MinInSync && p.Keeps(index, durable)
}

// Takes reports whether a guaranteed write is worth executing: enough of the in-sync set answer.
func (p Primary) Takes() bool {
	answer := 0
	for _, m := range p.Known.InSync {
		if i := p.peer(m); m == p.Self || i >= 0 && !p.Peers[i].Silent {
			answer++
		}
	}
	return answer >= p.Known.MinInSync
}
