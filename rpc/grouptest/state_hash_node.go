package grouptest

import "time"

// node hashes the parts of a member's state that affect its future steps.
func (k *stateHasher) node(w *World, n *node) {
	k.member(n.Member)
	k.flags(n.up, n.lead != nil, n.view.Primary == n.Member, n.view.Revision == w.record.Revision)
	if n.view.Primary == n.Member && n.view.Revision != w.record.Revision {
		k.record(n.view)
	}
	k.put(byte(len(n.log)), byte(n.synced), byte(n.rows))
	for _, e := range n.log {
		k.entry(e)
	}
	k.order(n.vote.Promised)
	k.order(n.vote.Followed)
	k.member(n.vote.Source)
	if w.FailoverAfter > 0 {
		k.age(w, n.clock, n.given.Last)
		k.age(w, n.clock, n.given.Older)
		k.order(n.given.Epoch)
		k.member(n.note.Self)
		k.order(n.note.Epoch)
		k.flags(n.note.Settled)
	}
	if w.faults < w.Faults || !n.up {
		k.note(n)
	}
	if n.lead != nil {
		k.lead(w, n)
	}
}

func (k *stateHasher) note(n *node) {
	// The primary state stored on disk (n.note) is stale, and can't affect later steps.
	if n.view.Primary != n.Member || n.note.Self != n.Member || n.note.Epoch < n.view.Epoch {
		return
	}
	k.order(n.note.Epoch)
	k.order(n.note.Revision)
	k.flags(n.note.Settled)
	k.put(byte(n.note.Heir))
	for _, a := range n.note.Asked {
		k.member(a.Member)
		k.put(byte(a.Needs))
		k.flags(a.Sent)
	}
}

func (k *stateHasher) lead(w *World, n *node) {
	p := n.lead
	k.order(p.Epoch)
	k.order(p.Known.Revision)
	k.put(byte(p.Began))
	for _, a := range p.Asked {
		k.member(a.Member)
		k.put(byte(a.Needs))
		k.flags(a.Sent)
	}
	k.age(w, n.clock, p.Leased)
	if w.FailoverAfter > 0 {
		k.put(byte(max(0, p.Opens-n.clock) / time.Millisecond))
	}
	for name := range byte(len(k.name)) {
		for _, peer := range p.Peers {
			if k.name[peer.Member.Node[0]-'A'] != name {
				continue
			}
			k.member(peer.Member)
			k.put(byte(peer.Written), byte(peer.Synced))
			k.flags(peer.Silent, peer.Confirmed == 0)
			k.age(w, n.clock, peer.Confirmed)
		}
	}
}
