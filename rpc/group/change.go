package group

import "slices"

// Next returns the change of the in-sync set that the primary should request from the metadata service now, if any. It
// returns at most one change, because a second change of the same revision would be refused. The caller must write the
// Note of the returned state to disk before it sends the change.
func (p Primary) Next() (next Primary, c Change, ask bool) {
	p.Asked = slices.Clone(p.Asked)
	p.awaitCaughtUp()
	if m, ok := p.removable(); ok {
		return p, Change{Kind: Remove, Revision: p.Known.Revision, Member: m}, true
	}
	for i, a := range p.Asked {
		if at := p.peer(a.Member); at >= 0 && p.Peers[at].Synced >= a.Needs {
			p.Asked[i].Sent = true
			return p, Change{Kind: Add, Revision: p.Known.Revision, Member: a.Member}, true
		}
	}
	return p, Change{}, false
}

// awaitCaughtUp starts waiting for each replica outside the in-sync set that has every entry that may have been
// acknowledged. These are the entries that the whole set has written, and the entries that this process started with,
// because it can't know which of those were acknowledged earlier.
//
// The simple way would be to add a replica once it has fsynced the whole log. Under load that never happens, because
// the log keeps growing. So the primary first starts waiting for the replica, which from then on has every newly
// acknowledged entry. It requests the addition once the replica has fsynced the earlier entries.
func (p *Primary) awaitCaughtUp() {
	// Stop waiting for silent members whose addition was never requested: they can't be in the set.
	p.Asked = slices.DeleteFunc(p.Asked, func(a Ask) bool {
		i := p.peer(a.Member)
		return !a.Sent && (i < 0 || p.Peers[i].Silent)
	})
	written, _ := p.Held()
	needs := max(written, p.Began)
	for _, peer := range p.Peers {
		if peer.Silent || peer.Confirmed == 0 || peer.Written < needs || p.waitsFor(peer.Member) || p.Known.Admits(peer.Member) != nil {
			continue
		}
		p.Asked = append(p.Asked, Ask{Member: peer.Member, Needs: needs})
	}
}

func (p *Primary) waitsFor(m Member) bool {
	return slices.Contains(p.Known.InSync, m) || slices.ContainsFunc(p.Asked, func(a Ask) bool { return a.Member == m })
}

// removable returns a silent member that the primary waits for and that the record allows to be removed. This includes
// a member whose addition was only requested. That request may be committed already or arrive late, so the primary may
// stop waiting only when it sees a later revision without the member.
func (p *Primary) removable() (Member, bool) {
	for _, peer := range p.Peers {
		if !peer.Silent || !p.waitsFor(peer.Member) {
			continue
		}
		if _, err := p.Known.without(peer.Member, false); err == nil {
			return peer.Member, true
		}
	}
	return Member{}, false
}
