package group

import "slices"

// Next returns what the primary asks of the metadata service now, if anything: one change, since a second one of the same revision would be refused. The Note
// of the state that it returns has to be on the disk before the change is sent.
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

// awaitCaughtUp begins to wait for each follower that has all that the group may have promised to keep: what the set has written, acknowledged or not, and
// what this process began with, since it can't know what was acknowledged before.
//
// The simple way would be to ask for a follower once it has fsynced the whole log. Under load that moment never comes, as the log runs on. So
// the primary waits for the follower first, from which moment the follower has each new entry that is acknowledged, and asks once that has fsynced the
// entries of before.
func (p *Primary) awaitCaughtUp() {
	p.Asked = slices.DeleteFunc(p.Asked, func(a Ask) bool { // nobody has been asked for it, so it can't be in the set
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

// removable returns a silent member that the primary would rather not wait for. One that was asked for may be in the set by now, or come into it when
// a late request arrives: only a record of a later revision without it ends the waiting.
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
