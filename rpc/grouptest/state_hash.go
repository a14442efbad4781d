package grouptest

import (
	"hash/maphash"
	"math/bits"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// stateHasher hashes a World so that equivalent worlds have the same hash. Members are interchangeable, so it takes the
// smallest hash over all permutations of their names. Revisions and boot numbers are hashed by rank, not by value;
// otherwise no state would recur once the group's record has changed.
type stateHasher struct {
	seed      maphash.Seed
	names     [][]byte // All permutations of the members.
	revisions uint64   // Bit set of the revisions that occur in the world.
	boots     [5]uint64
	likes     [5]uint64
	name      []byte
	buf       []byte
}

func newStateHasher(nodes int) *stateHasher {
	k := &stateHasher{seed: maphash.MakeSeed()}
	k.permute(nil, nodes)
	return k
}

func (k *stateHasher) permute(names []byte, nodes int) {
	if len(names) == nodes {
		k.names = append(k.names, slices.Clone(names))
		return
	}
	for i := range byte(nodes) {
		if !slices.Contains(names, i) {
			k.permute(append(names, i), nodes)
		}
	}
}

func (k *stateHasher) key(w *World) uint64 {
	k.collect(w)
	for i := range w.nodes {
		k.likes[i] = k.like(w, &w.nodes[i])
	}
	least := ^uint64(0)
	for _, name := range k.names {
		if !k.sorted(name) {
			continue
		}
		k.name, k.buf = name, k.buf[:0]
		k.world(w)
		least = min(least, maphash.Bytes(k.seed, k.buf))
	}
	return least
}

// like returns a fingerprint that is equal for members that may be interchangeable. Only permutations that sort the
// members by fingerprint are hashed, and usually there is just one.
func (k *stateHasher) like(w *World, n *node) uint64 {
	h := uint64(len(n.log)<<24 | n.synced<<16 | n.rows<<8 | bits.OnesCount64(k.boots[n.Node[0]-'A']&(1<<n.boot-1)))
	mix := func(b uint64) { h = (h ^ b) * 0x9e3779b97f4a7c15; h ^= h >> 29 }
	for _, f := range [...]bool{n.up, n.lead != nil, w.record.Primary.Node == n.Node, w.inSet(n.Node).Node != ""} {
		if f {
			h++
		}
		h <<= 1
	}
	mix(uint64(bits.OnesCount64(k.revisions & (1<<n.vote.Promised - 1))))
	mix(uint64(bits.OnesCount64(k.revisions & (1<<n.vote.Followed - 1))))
	for _, e := range n.log {
		mix(uint64(bits.OnesCount64(k.revisions&(1<<e.epoch-1)))<<8 | uint64(e.kind))
	}
	return h
}

func (k *stateHasher) sorted(name []byte) bool {
	var by [5]uint64
	for i, n := range name {
		by[n] = k.likes[i]
	}
	return slices.IsSorted(by[:len(name)])
}

// collect records which revisions and boot numbers occur in the world, so that they can be hashed by rank.
func (k *stateHasher) collect(w *World) {
	k.revisions, k.boots = 0, [5]uint64{}
	k.see(&w.record)
	for _, c := range w.pending {
		k.revisions |= 1 << c.Revision
		k.seeMember(c.Member)
	}
	for _, p := range w.watch.Promises {
		k.seeMember(p.Member)
	}
	for _, e := range w.required {
		k.revisions |= 1 << e.epoch
	}
	for i := range w.nodes {
		n := &w.nodes[i]
		if n.view.Primary == n.Member {
			k.see(n.view)
		}
		k.seeMember(n.Member)
		k.seeMember(n.vote.Source)
		if w.FailoverAfter > 0 {
			k.seeMember(n.note.Self)
		}
		k.revisions |= 1<<n.vote.Followed | 1<<n.note.Epoch | 1<<n.note.Revision | 1<<n.given.Epoch
		for _, e := range n.log {
			k.revisions |= 1 << e.epoch
		}
		if n.lead != nil {
			k.see(&n.lead.Known)
			for _, p := range n.lead.Peers {
				k.seeMember(p.Member)
			}
		}
	}
}

func (k *stateHasher) see(r *group.Record) {
	k.revisions |= 1<<r.Revision | 1<<r.Epoch | 1<<r.Before.Epoch
	k.seeMember(r.Primary)
	k.seeMember(r.Before.Primary)
	for _, m := range r.InSync {
		k.seeMember(m)
	}
	for _, n := range r.Nodes {
		k.seeMember(n.Member)
	}
}

func (k *stateHasher) seeMember(m group.Member) {
	if m.Node != "" {
		k.boots[m.Node[0]-'A'] |= 1 << (m.Boot[0] - '0')
	}
}

func (k *stateHasher) put(b ...byte) { k.buf = append(k.buf, b...) }

func (k *stateHasher) flags(all ...bool) {
	b := byte(0)
	for _, f := range all {
		b <<= 1
		if f {
			b |= 1
		}
	}
	k.put(b)
}

// order hashes the rank of a revision among the revisions that occur in the world.
func (k *stateHasher) order(revision uint64) {
	k.put(byte(bits.OnesCount64(k.revisions & (1<<revision - 1))))
}

func (k *stateHasher) member(m group.Member) {
	if m.Node == "" {
		k.put(0xff)
		return
	}
	i := m.Node[0] - 'A'
	k.put(k.name[i]<<4 | byte(bits.OnesCount64(k.boots[i]&(1<<(m.Boot[0]-'0')-1))))
}

// set hashes a list of members, ordered by their names under the current permutation.
func (k *stateHasher) set(members []group.Member) {
	for name := range byte(len(k.name)) {
		for _, m := range members {
			if k.name[m.Node[0]-'A'] == name {
				k.member(m)
			}
		}
	}
	k.put(0xfe)
}

func (k *stateHasher) record(r *group.Record) {
	k.order(r.Revision)
	k.order(r.Epoch)
	k.order(r.Before.Epoch)
	k.member(r.Primary)
	k.member(r.Before.Primary)
	k.set(r.InSync)
	k.put(byte(r.MinInSync))
	for name := range byte(len(k.name)) {
		for _, n := range r.Nodes {
			if k.name[n.Node[0]-'A'] == name {
				k.member(n.Member)
			}
		}
	}
}

// age hashes the time since an event. It is capped at FailoverAfter, beyond which the age makes no difference.
func (k *stateHasher) age(w *World, now, then time.Duration) {
	switch {
	case w.FailoverAfter == 0:
	case then == 0:
		k.put(0xff)
	default:
		k.put(byte(min(now-then, w.record.FailoverAfter) / time.Millisecond))
	}
}

func (k *stateHasher) world(w *World) {
	k.record(&w.record)
	for _, c := range w.pending {
		k.put(byte(c.Kind))
		k.order(c.Revision)
		k.member(c.Member)
		k.flags(c.Ended, c.Opened)
	}
	if w.FailoverAfter > 0 {
		k.flags(w.watch.Gone, w.watch.Proposed, w.record.Before.Ended, w.record.Before.Opened)
	}
	k.age(w, w.clock, w.watch.Leased)
	for name := range byte(len(k.name)) {
		for _, p := range w.watch.Promises {
			if k.name[p.Member.Node[0]-'A'] == name {
				k.member(p.Member)
				k.put(byte(p.Log.Last))
				k.flags(p.Opened)
			}
		}
	}
	k.put(byte(w.elections), byte(w.faults), byte(w.operations), byte(w.terms))
	k.order(w.since)
	for _, e := range w.required {
		k.entry(e.entry)
		k.flags(e.acknowledged)
	}
	for name := range byte(len(k.name)) {
		for i := range w.nodes {
			if k.name[i] == name {
				k.node(w, &w.nodes[i])
			}
		}
	}
}

func (k *stateHasher) entry(e entry) {
	k.order(e.epoch)
	k.put(e.boot<<4 | byte(e.kind))
}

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
	k.asked(n.note.Asked)
}

func (k *stateHasher) asked(list []group.Ask) {
	for _, a := range list {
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
	k.asked(p.Asked)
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
