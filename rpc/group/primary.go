package group

import (
	"slices"
	"time"
)

// Peer is a replica's progress as the primary knows it in the current epoch.
type Peer struct {
	Member Member
	// Written and Synced are the last entries that the replica has reported as written and as fsynced. They only rise.
	// For the previous primary they may start at Primary.Heir, without any report.
	Written uint64
	Synced  uint64
	// Confirmed is when the primary sent the newest lease request that the replica has granted, on the primary's clock,
	// or 0. The lease counts from the request and not from the answer, because the answer may have been delayed for any
	// time.
	Confirmed time.Duration
	// Silent means that the replica has not acknowledged anything for a while, or its connection has ended. Its next
	// acknowledgement clears the flag.
	//
	// Neither Silent nor Lagging ends the wait for a member of the in-sync set. They make the primary request its removal.
	// Until the removal is committed, the member could still become the primary. A silent member also doesn't count for
	// HasWriteQuorum.
	Silent  bool
	Lagging bool // The replica answers, but is too slow for the in-sync set.
}

func (p Peer) keepsUp() bool { return !p.Silent && !p.Lagging }

// Ask is a pending addition to the in-sync set. The primary already waits for the member, because the addition may be
// committed before the primary learns of it.
type Ask struct {
	Member Member
	Needs  uint64 // Log index that the member must fsync before the primary requests the addition.
	Sent   bool   // The request may have been sent.
}

// Primary is the protocol state of the node that is the primary of an epoch. It is a value: a method returns the next
// state, and leaves the old one intact. The caller can therefore store the next state on disk before it adopts it.
type Primary struct {
	Self  Member
	Epoch uint64
	// Known is the newest record of the group that the primary has seen. The metadata service may already have a newer
	// one. That is safe if the newer in-sync set is smaller, because the primary then waits for more members than it
	// must. Asked covers the case that it is larger.
	Known  Record
	Last   uint64 // Index of the last entry in the primary's log.
	Synced uint64 // Index of the last entry that the primary has fsynced.
	// Began is the value of Last when this process started leading the epoch. The process doesn't know which of the
	// entries up to it were acknowledged to clients, so it must assume that all were. A replica needs them all to join
	// the in-sync set.
	Began uint64
	Peers []Peer // The replicas that the primary knows of, whether or not they are in the in-sync set.
	// Asked lists the replicas that are being added to the in-sync set. The primary waits for them as for members, both
	// for commits and for its lease.
	//
	// An element whose request was sent stays until the primary sees a newer record. That record either has the member,
	// or proves by its revision that the request can no longer be committed. The list is stored in the Note before a
	// request is sent, so that a restarted process waits too.
	Asked  []Ask
	Leased time.Duration // When the primary requested the last lease that the metadata leader granted, or 0.
	// Opens is the time before which the primary must not answer clients, because an earlier primary may still hold a
	// lease. Begin computes it from the leases that this node has granted. It is 0 if no wait is needed.
	Opens time.Duration
	// Settled means that Opens has passed, so the primary may have served clients. Opens is a reading of this process's
	// clock and can't be stored. Settled is stored instead, and spares a restarted process a second wait.
	Settled bool
	// Heir is the last entry that this node had when it took over from the previous primary, or 0 if it was not that
	// primary's replica in the previous epoch.
	//
	// The previous primary had every entry that it sent, so Begin counts it as having acknowledged the log up to here.
	// That matters if it is down and min_insync keeps it in the in-sync set: the last writes could otherwise not be
	// read until it returns.
	Heir uint64
	// ResumedAt is the end of the log when the epoch was first resumed without the metadata service, or zero. The disk
	// may be an older copy, so entries after this position may reuse indexes that other nodes have with other content.
	// See ResumeUnconfirmed.
	ResumedAt Position
}

// Note is the part of a primary's state that is stored on disk, so that a restarted process can continue the epoch. After a
// power cut the node has a new boot id, which ends the epoch, and only ResumedAt still matters.
type Note struct {
	Self     Member
	Epoch    uint64
	Revision uint64 // Revision of the group's configuration on which the pending in-sync additions (Asked) are based.
	Asked    []Ask
	Settled  bool
	Heir     uint64

	ResumedAt Position `json:",omitzero"` // Earlier releases ignore it.
}

// PersistentState returns the state that must be written to disk before the node acts on p.
func (p Primary) PersistentState() Note {
	return Note{p.Self, p.Epoch, p.Known.Revision, p.Asked, p.Settled, p.Heir, p.ResumedAt}
}

// Begin returns the initial protocol state of a node that the group's record names as primary.
//
// ok is false if the node may not lead. Either the record names another node, disk or boot, or the node has already promised to
// stop leading this epoch. note is the state that the node last stored as primary, which lets a restarted process
// continue its epoch. given holds the leases that the node granted as a replica. It may serve only after they have
// expired.
func Begin(self Member, record Record, own Log, synced uint64, vote Vote, note Note, given Given) (p Primary, ok bool) {
	if record.Primary != self || !vote.AcceptsEpoch(record.Epoch) {
		return Primary{}, false
	}
	p = Primary{Self: self, Epoch: record.Epoch, Known: record, Last: own.Last, Synced: synced, Began: own.Last, Opens: given.earliestServingTime(record)}
	before := record.Before
	ledBefore := note.Self == before.Primary && note.Epoch == before.Epoch && before.Primary.Node == self.Node
	followedBefore := vote.Followed == before.Epoch && vote.Source == before.Primary && before.Primary != self
	switch {
	case note.Self == self && note.Epoch == record.Epoch: // A restarted process continues its epoch.
		if note.Revision == record.Revision {
			p.Asked = note.Asked
		}
		if note.Settled {
			p.Opens = 0
			p.Settled = true
		}
		p.Heir = note.Heir
	case ledBefore:
		// This node was already serving in the previous epoch, so all older leases have expired. That epoch's own lease remains
		// unless it has ended, because this process may run on a copy of the disk.
		if note.Settled && before.Ended {
			p.Opens = 0
			p.Settled = true
		}
	case followedBefore:
		p.Heir = own.Last
	}
	// Count the previous primary as having acknowledged the entries that this node received from it. Otherwise a group
	// of two nodes whose primary has died could not serve reads of the last writes.
	if p.Heir > 0 {
		p.Peers = []Peer{{Member: before.Primary, Written: p.Heir, Synced: p.Heir}}
	}
	return p, true
}

// RecordLocalWrite records the last written and the last fsynced index of the primary's own log.
func (p Primary) RecordLocalWrite(last, synced uint64) Primary {
	p.Last = last
	p.Synced = synced
	return p
}

// NoteEarlierLeasesExpired records whether the leases of all earlier primaries have expired (the time Opens has passed), so that a
// restarted process need not wait for them again.
func (p Primary) NoteEarlierLeasesExpired(now time.Duration) Primary {
	p.Settled = now >= p.Opens
	return p
}

// RecordAck records a replica's acknowledgement in this epoch. asked is when the primary sent the message that the replica
// is answering.
func (p Primary) RecordAck(m Member, written, synced uint64, asked time.Duration) Primary {
	p.Peers = slices.Clone(p.Peers)
	i := p.peerIndex(m)
	if i < 0 {
		i = len(p.Peers)
		p.Peers = append(p.Peers, Peer{Member: m})
	}
	peer := &p.Peers[i]
	// Acknowledgements may arrive out of order.
	peer.Written = max(peer.Written, written)
	peer.Synced = max(peer.Synced, synced)
	peer.Confirmed = max(peer.Confirmed, asked)
	peer.Silent = false
	return p
}

// MarkUnresponsive records that a member has stopped responding.
func (p Primary) MarkUnresponsive(m Member) Primary {
	p.Peers = slices.Clone(p.Peers)
	if i := p.peerIndex(m); i >= 0 {
		p.Peers[i].Silent = true
	} else {
		p.Peers = append(p.Peers, Peer{Member: m, Silent: true})
	}
	return p
}

// SetLagging records whether a replica is too slow for the in-sync set. Unlike a silent one, it counts for HasWriteQuorum.
func (p Primary) SetLagging(m Member, lagging bool) Primary {
	i := p.peerIndex(m)
	if i >= 0 && p.Peers[i].Lagging != lagging {
		p.Peers = slices.Clone(p.Peers)
		p.Peers[i].Lagging = lagging
	}
	return p
}

// UpdateRecord installs a newer configuration of the group, if it has the same epoch, and ignores any other. Requests to
// change the in-sync set use compare-and-set on the revision, so no earlier request can be committed any more. The
// primary therefore stops waiting for replicas whose addition was pending and that r doesn't list as in sync.
func (p Primary) UpdateRecord(r Record) Primary {
	if r.Epoch != p.Epoch || r.Revision <= p.Known.Revision {
		return p
	}
	p.Known = r
	p.Asked = nil
	kept := make([]Peer, 0, len(p.Peers))
	for _, peer := range p.Peers {
		if !r.IsStale(peer.Member) || slices.Contains(r.InSync, peer.Member) {
			kept = append(kept, peer)
		}
	}
	p.Peers = kept
	return p
}

func (p *Primary) peerIndex(m Member) int {
	return slices.IndexFunc(p.Peers, func(peer Peer) bool { return peer.Member == m })
}

// forEachAwaitedMember calls f for each other member that the primary waits for: the in-sync set and the pending additions. A
// member that has not been heard from is passed with zero progress.
func (p *Primary) forEachAwaitedMember(f func(Peer)) {
	call := func(m Member) {
		if i := p.peerIndex(m); i >= 0 {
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
