package group

import (
	"slices"
	"time"
)

// Peer is what a primary has heard from a member in its epoch.
type Peer struct {
	Member    Member
	Written   uint64
	Synced    uint64
	Confirmed time.Duration // when the primary asked what the member has answered last; 0: never. See Primary.Answers
	Silent    bool          // it hasn't acknowledged for a while, or its connection has ended
}

// Ask is a member that the primary waits for beyond the record's set, since the record may have it sooner than the primary knows.
type Ask struct {
	Member Member
	Needs  uint64 // that the member must have fsynced before the primary asks for it
	Sent   bool   // the request may be on its way
}

// Primary is the state of a node that leads an epoch.
type Primary struct {
	Self    Member
	Epoch   uint64
	Known   Record // the newest that it knows
	Last    uint64 // index of its log's last entry
	Synced  uint64 // the last entry that it has fsynced
	Began   uint64 // the end of its log when its process, or its epoch, began
	Peers   []Peer
	Asked   []Ask
	Leased  time.Duration // when it asked what the metadata service has confirmed last; 0: never
	Opens   time.Duration // it answers nothing before
	Settled bool          // an answer has been given: Opens is over
	Heir    uint64        // the end of what it took over from the primary before it; 0: nothing, or from another one
}

// Note is what a primary keeps on its disk, so that its next process on the same boot goes on in its epoch. It needs no fsync: after a power cut
// the boot is another one, and the epoch has ended.
type Note struct {
	Self     Member
	Epoch    uint64
	Revision uint64 // of the record that the requests are about
	Asked    []Ask
	Settled  bool
	Heir     uint64
}

// Note returns what has to be on the disk before the node acts by this state.
func (p Primary) Note() Note {
	return Note{p.Self, p.Epoch, p.Known.Revision, p.Asked, p.Settled, p.Heir}
}

// Begin makes a node the primary that the record names. ok is false where it may not lead: the record means another disk or boot, or the node has
// ended this epoch already, and needs a new one.
//
// note is the node's last one, by which a restarted process goes on in its epoch. The lease that the node has given as a member decides when it opens.
func Begin(self Member, r Record, own Log, synced uint64, v Vote, note Note, given Given) (p Primary, ok bool) {
	if r.Primary != self || !v.Obeys(r.Epoch) {
		return Primary{}, false
	}
	p = Primary{Self: self, Epoch: r.Epoch, Known: r, Last: own.Last, Synced: synced, Began: own.Last, Opens: given.opens(r)}
	before := r.Before
	switch {
	case note.Self == self && note.Epoch == r.Epoch:
		if note.Revision == r.Revision {
			p.Asked = note.Asked
		}
		if note.Settled {
			p.Opens, p.Settled = 0, true
		}
		p.Heir = note.Heir
	case note.Self == before.Primary && note.Epoch == before.Epoch && before.Primary.Node == self.Node:
		if note.Settled { // this very node has led until now, and whoever led before that has long ended
			p.Opens, p.Settled = 0, true
		}
	case v.Followed == before.Epoch && v.Source == before.Primary && before.Primary != self:
		p.Heir = own.Last
	}
	// The primary before has all that this node took from it. Otherwise a group of two whose primary has died couldn't read its last rows.
	if p.Heir > 0 {
		p.Peers = []Peer{{Member: before.Primary, Written: p.Heir, Synced: p.Heir}}
	}
	return p, true
}

// Wrote notes how far the node's own log goes.
func (p Primary) Wrote(last, synced uint64) Primary {
	p.Last, p.Synced = last, synced
	return p
}

// Settle notes that the primary has opened, so that its next process needn't wait again.
func (p Primary) Settle(now time.Duration) Primary {
	p.Settled = now >= p.Opens
	return p
}

// Heard notes what a member has acknowledged in this epoch. asked is when the primary sent what the member has answered.
func (p Primary) Heard(m Member, written, synced uint64, asked time.Duration) Primary {
	p.Peers = slices.Clone(p.Peers)
	i := p.peer(m)
	if i < 0 {
		i = len(p.Peers)
		p.Peers = append(p.Peers, Peer{Member: m})
	}
	peer := &p.Peers[i]
	peer.Written, peer.Synced = max(peer.Written, written), max(peer.Synced, synced) // a late message says less
	peer.Confirmed, peer.Silent = max(peer.Confirmed, asked), false
	return p
}

// Miss notes that a member is silent.
func (p Primary) Miss(m Member) Primary {
	p.Peers = slices.Clone(p.Peers)
	if i := p.peer(m); i >= 0 {
		p.Peers[i].Silent = true
	} else {
		p.Peers = append(p.Peers, Peer{Member: m, Silent: true})
	}
	return p
}

// Learn takes a newer record of the same epoch. With it nothing that was asked for before can be committed any more, since a request names the revision that it
// changes. So whom the new record doesn't have, the primary needn't wait for.
func (p Primary) Learn(r Record) Primary {
	if r.Epoch != p.Epoch || r.Revision <= p.Known.Revision {
		return p
	}
	p.Known, p.Asked = r, nil
	kept := make([]Peer, 0, len(p.Peers))
	for _, peer := range p.Peers {
		if !r.Marked(peer.Member) || slices.Contains(r.InSync, peer.Member) {
			kept = append(kept, peer)
		}
	}
	p.Peers = kept
	return p
}

func (p *Primary) peer(m Member) int {
	return slices.IndexFunc(p.Peers, func(peer Peer) bool { return peer.Member == m })
}

// eachAwaited calls f for every member that the primary waits for, itself left out. One that it hasn't heard is all zero.
func (p *Primary) eachAwaited(f func(Peer)) {
	call := func(m Member) {
		if i := p.peer(m); i >= 0 {
			f(p.Peers[i])
		} else {
			f(Peer{Member: m})
		}
	}
	for _, m := range p.Known.InSync {
		if m != p.Self {
			call(m)
		}
	}
	for _, a := range p.Asked {
		call(a.Member)
	}
}
