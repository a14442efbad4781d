package group

import "slices"

// NextInSyncChange returns the change of the in-sync set that the primary should now request from the metadata service, if any. It
// returns at most one change, because changes use compare-and-set on the group's revision and a second change would
// fail. The caller must write next.PersistentState(), the primary's persistent state, to disk before it sends the request.
func (p Primary) NextInSyncChange() (next Primary, c Change, ask bool) {
	p.Asked = slices.Clone(p.Asked)
	p.beginAddingReplicas()
	if m, ok := p.removableMember(); ok {
		return p, Change{Kind: Remove, Revision: p.Known.Revision, Member: m}, true
	}
	for i, a := range p.Asked {
		at := p.peerIndex(a.Member)
		if at >= 0 && p.Peers[at].Synced >= a.Needs {
			p.Asked[i].Sent = true
			return p, Change{Kind: Add, Revision: p.Known.Revision, Member: a.Member}, true
		}
	}
	return p, Change{}, false
}

// beginAddingReplicas takes the first step of adding replicas to the in-sync set: the primary starts to wait for their
// acknowledgements. A replica qualifies once it has every entry that may have been acknowledged to a client. That means
// the entries that the whole set has written, and all entries that this process found at startup.
//
// The simple way would be to add a replica once it has fsynced the whole log. Under load that never happens, because
// the log keeps growing. So the primary first starts waiting for the replica, which from then on has every newly
// acknowledged entry. It requests the addition once the replica has fsynced the earlier entries.
func (p *Primary) beginAddingReplicas() {
	// Stop waiting for a silent or lagging replica if the request to add it was never sent. Such a replica can't be in the
	// in-sync set.
	p.Asked = slices.DeleteFunc(p.Asked, func(a Ask) bool {
		i := p.peerIndex(a.Member)
		return !a.Sent && (i < 0 || !p.Peers[i].keepsUp())
	})
	written, _ := p.ReplicatedIndexes()
	needs := max(written, p.Began)
	for _, a := range p.Asked { // After AwaitDistant, written may be below entries that were acknowledged.
		needs = max(needs, a.Needs)
	}
	for _, peer := range p.Peers {
		if peer.Written >= needs && p.mayAdd(peer) {
			p.Asked = append(p.Asked, Ask{Member: peer.Member, Needs: needs})
		}
	}
}

// mayAdd reports whether a replica may be added to the in-sync set, apart from the length of its log. It must keep up,
// and must have granted a lease, because the primary's lease will depend on it.
func (p *Primary) mayAdd(peer Peer) bool {
	if !peer.keepsUp() || peer.Confirmed == 0 {
		return false
	}
	return !p.needsAcksFrom(peer.Member) && p.Known.CheckJoin(peer.Member) == nil
}

// AwaitDistant begins to add a replica that trails the in-sync set. Under load, a replica in another region always does so by a round
// trip. Replies wait until it has closed the gap, so the caller must know that the gap is short.
func (p Primary) AwaitDistant(peer Peer) Primary {
	if peer.Written >= p.Began && p.mayAdd(peer) {
		p.Asked = append(slices.Clone(p.Asked), Ask{Member: peer.Member, Needs: p.Last})
	}
	return p
}

// needsAcksFrom reports whether m is in the in-sync set, or is being added to it.
func (p *Primary) needsAcksFrom(m Member) bool {
	return slices.Contains(p.Known.InSync, m) || slices.ContainsFunc(p.Asked, func(a Ask) bool { return a.Member == m })
}

// removableMember returns a silent member, or else a lagging one, that may be removed from the in-sync set. A member whose addition was only
// requested needs a removal too. That request may already be committed, or may arrive late. So the primary must keep
// waiting for the member until it sees a later revision of the set without that member.
func (p *Primary) removableMember() (member Member, found bool) {
	for _, peer := range p.Peers {
		if peer.keepsUp() || !p.needsAcksFrom(peer.Member) {
			continue
		}
		if _, err := p.Known.inSyncWithout(peer.Member, false); err != nil {
			continue
		}
		if peer.Silent {
			return peer.Member, true
		}
		member, found = peer.Member, true
	}
	return member, found
}
