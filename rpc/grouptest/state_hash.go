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
	k.addPermutations(nil, nodes)
	return k
}

func (k *stateHasher) addPermutations(names []byte, nodes int) {
	if len(names) == nodes {
		k.names = append(k.names, slices.Clone(names))
		return
	}
	for i := range byte(nodes) {
		if !slices.Contains(names, i) {
			k.addPermutations(append(names, i), nodes)
		}
	}
}

func (k *stateHasher) canonicalHash(w *World) uint64 {
	k.collectRevisionsAndBoots(w)
	for i := range w.nodes {
		k.likes[i] = k.nodeFingerprint(w, &w.nodes[i])
	}
	least := ^uint64(0)
	for _, name := range k.names {
		if !k.sortsByFingerprint(name) {
			continue
		}
		k.name, k.buf = name, k.buf[:0]
		k.hashWorld(w)
		least = min(least, maphash.Bytes(k.seed, k.buf))
	}
	return least
}

// nodeFingerprint returns a fingerprint that is equal for members that may be interchangeable. Only permutations that sort the
// members by fingerprint are hashed, and usually there is just one.
func (k *stateHasher) nodeFingerprint(w *World, n *node) uint64 {
	h := uint64(len(n.log)<<24 | n.synced<<16 | n.rows<<8 | bits.OnesCount64(k.boots[n.Node[0]-'A']&(1<<n.boot-1)))
	mix := func(b uint64) { h = (h ^ b) * 0x9e3779b97f4a7c15; h ^= h >> 29 }
	for _, f := range [...]bool{n.up, n.lead != nil, w.record.Primary.Node == n.Node, w.inSyncMember(n.Node).Node != ""} {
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

func (k *stateHasher) sortsByFingerprint(name []byte) bool {
	var by [5]uint64
	for i, n := range name {
		by[n] = k.likes[i]
	}
	return slices.IsSorted(by[:len(name)])
}

// collectRevisionsAndBoots records which revisions and boot numbers occur in the world, so that they can be hashed by rank.
func (k *stateHasher) collectRevisionsAndBoots(w *World) {
	k.revisions, k.boots = 0, [5]uint64{}
	k.collectFromRecord(&w.record)
	for _, c := range w.pending {
		k.revisions |= 1 << c.Revision
		k.collectFromMember(c.Member)
	}
	for _, p := range w.watch.Promises {
		k.collectFromMember(p.Member)
	}
	for _, e := range w.required {
		k.revisions |= 1 << e.epoch
	}
	for i := range w.nodes {
		n := &w.nodes[i]
		if n.view.Primary == n.Member {
			k.collectFromRecord(n.view)
		}
		k.collectFromMember(n.Member)
		k.collectFromMember(n.vote.Source)
		if w.FailoverAfter > 0 {
			k.collectFromMember(n.note.Self)
		}
		k.revisions |= 1<<n.vote.Followed | 1<<n.note.Epoch | 1<<n.note.Revision | 1<<n.given.Epoch
		for _, e := range n.log {
			k.revisions |= 1 << e.epoch
		}
		if n.lead != nil {
			k.collectFromRecord(&n.lead.Known)
			for _, p := range n.lead.Peers {
				k.collectFromMember(p.Member)
			}
		}
	}
}

func (k *stateHasher) collectFromRecord(r *group.Record) {
	k.revisions |= 1<<r.Revision | 1<<r.Epoch | 1<<r.Before.Epoch
	k.collectFromMember(r.Primary)
	k.collectFromMember(r.Before.Primary)
	for _, m := range r.InSync {
		k.collectFromMember(m)
	}
	for _, n := range r.Nodes {
		k.collectFromMember(n.Member)
	}
}

func (k *stateHasher) collectFromMember(m group.Member) {
	if m.Node != "" {
		k.boots[m.Node[0]-'A'] |= 1 << (m.Boot[0] - '0')
	}
}

func (k *stateHasher) hashBytes(b ...byte) { k.buf = append(k.buf, b...) }

func (k *stateHasher) hashFlags(all ...bool) {
	b := byte(0)
	for _, f := range all {
		b <<= 1
		if f {
			b |= 1
		}
	}
	k.hashBytes(b)
}

// hashRevisionRank hashes the rank of a revision among the revisions that occur in the world.
func (k *stateHasher) hashRevisionRank(revision uint64) {
	k.hashBytes(byte(bits.OnesCount64(k.revisions & (1<<revision - 1))))
}

func (k *stateHasher) hashMember(m group.Member) {
	if m.Node == "" {
		k.hashBytes(0xff)
		return
	}
	i := m.Node[0] - 'A'
	k.hashBytes(k.name[i]<<4 | byte(bits.OnesCount64(k.boots[i]&(1<<(m.Boot[0]-'0')-1))))
}

// hashMemberSet hashes a list of members, ordered by their names under the current permutation.
func (k *stateHasher) hashMemberSet(members []group.Member) {
	for name := range byte(len(k.name)) {
		for _, m := range members {
			if k.name[m.Node[0]-'A'] == name {
				k.hashMember(m)
			}
		}
	}
	k.hashBytes(0xfe)
}

func (k *stateHasher) hashRecord(r *group.Record) {
	k.hashRevisionRank(r.Revision)
	k.hashRevisionRank(r.Epoch)
	k.hashRevisionRank(r.Before.Epoch)
	k.hashMember(r.Primary)
	k.hashMember(r.Before.Primary)
	k.hashMemberSet(r.InSync)
	k.hashBytes(byte(r.MinInSync))
	for name := range byte(len(k.name)) {
		for _, n := range r.Nodes {
			if k.name[n.Node[0]-'A'] == name {
				k.hashMember(n.Member)
			}
		}
	}
}

// hashAge hashes the time since an event. It is capped at FailoverAfter, beyond which the age makes no difference.
func (k *stateHasher) hashAge(w *World, now, then time.Duration) {
	switch {
	case w.FailoverAfter == 0:
	case then == 0:
		k.hashBytes(0xff)
	default:
		k.hashBytes(byte(min(now-then, w.record.FailoverAfter) / time.Millisecond))
	}
}

func (k *stateHasher) hashWorld(w *World) {
	k.hashRecord(&w.record)
	for _, c := range w.pending {
		k.hashBytes(byte(c.Kind))
		k.hashRevisionRank(c.Revision)
		k.hashMember(c.Member)
		k.hashFlags(c.Ended, c.Opened)
	}
	if w.FailoverAfter > 0 {
		k.hashFlags(w.watch.Gone, w.watch.Proposed, w.record.Before.Ended, w.record.Before.Opened)
	}
	k.hashAge(w, w.clock, w.watch.Leased)
	for name := range byte(len(k.name)) {
		for _, p := range w.watch.Promises {
			if k.name[p.Member.Node[0]-'A'] == name {
				k.hashMember(p.Member)
				k.hashBytes(byte(p.Log.Last))
				k.hashFlags(p.Opened, p.Restarted)
			}
		}
	}
	k.hashBytes(byte(w.elections), byte(w.faults), byte(w.operations), byte(w.terms))
	k.hashRevisionRank(w.since)
	k.hashFlags(w.copied != nil, w.rolledBack)
	if w.rolledBack {
		k.hashMember(w.copied.Member)
	} else if w.copied != nil {
		k.hashNode(w, w.copied)
	}
	for _, e := range w.required {
		k.hashEntry(e.entry)
		k.hashFlags(e.acknowledged)
	}
	for name := range byte(len(k.name)) {
		for i := range w.nodes {
			if k.name[i] == name {
				k.hashNode(w, &w.nodes[i])
			}
		}
	}
}

func (k *stateHasher) hashEntry(e entry) {
	k.hashRevisionRank(e.epoch)
	k.hashBytes(e.boot<<4 | byte(e.kind))
}

// hashNode hashes the parts of a member's state that affect its future steps.
func (k *stateHasher) hashNode(w *World, n *node) {
	k.hashMember(n.Member)
	k.hashFlags(n.up, n.lead != nil, n.view.Primary == n.Member, n.view.Revision == w.record.Revision)
	if n.view.Primary == n.Member && n.view.Revision != w.record.Revision {
		k.hashRecord(n.view)
	}
	if !w.EarlierRelease {
		k.hashFlags(n.process.IsVerified(w.record.Epoch), n.process.JoinEpoch < w.record.Epoch)
	}
	k.hashBytes(byte(len(n.log)), byte(n.synced), byte(n.rows))
	for _, e := range n.log {
		k.hashEntry(e)
	}
	k.hashRevisionRank(n.vote.Promised)
	k.hashRevisionRank(n.vote.Followed)
	k.hashMember(n.vote.Source)
	if w.FailoverAfter > 0 {
		k.hashAge(w, n.clock, n.given.Last)
		k.hashAge(w, n.clock, n.given.Older)
		k.hashRevisionRank(n.given.Epoch)
		k.hashMember(n.note.Self)
		k.hashRevisionRank(n.note.Epoch)
		k.hashFlags(n.note.Settled)
	}
	if w.faults < w.Faults || !n.up {
		k.hashPersistedState(n)
	}
	if n.lead != nil {
		k.hashLeaderState(w, n)
	}
}

func (k *stateHasher) hashPersistedState(n *node) {
	// The primary state stored on disk (n.note) is stale, and can't affect later steps.
	if n.view.Primary != n.Member || n.note.Self != n.Member || n.note.Epoch < n.view.Epoch {
		return
	}
	k.hashRevisionRank(n.note.Epoch)
	k.hashRevisionRank(n.note.Revision)
	k.hashFlags(n.note.Settled)
	k.hashBytes(byte(n.note.Heir))
	k.hashAddRequests(n.note.Asked)
}

func (k *stateHasher) hashAddRequests(list []group.Ask) {
	for _, a := range list {
		k.hashMember(a.Member)
		k.hashBytes(byte(a.Needs))
		k.hashFlags(a.Sent)
	}
}

func (k *stateHasher) hashLeaderState(w *World, n *node) {
	p := n.lead
	k.hashRevisionRank(p.Epoch)
	k.hashRevisionRank(p.Known.Revision)
	k.hashBytes(byte(p.Began))
	k.hashAddRequests(p.Asked)
	k.hashAge(w, n.clock, p.Leased)
	if w.FailoverAfter > 0 {
		k.hashBytes(byte(max(0, p.Opens-n.clock) / time.Millisecond))
	}
	for name := range byte(len(k.name)) {
		for _, peer := range p.Peers {
			if k.name[peer.Member.Node[0]-'A'] != name {
				continue
			}
			k.hashMember(peer.Member)
			k.hashBytes(byte(peer.Written), byte(peer.Synced))
			k.hashFlags(peer.Silent, peer.Confirmed == 0)
			k.hashAge(w, n.clock, peer.Confirmed)
		}
	}
}
