package grouptest

import (
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// op is the kind of a Step. In the comments below, A, B and N are the step's fields a, b and n.
type op uint8

const (
	write      op = iota // Node A accepts a write of durability N.
	ship                 // Primary A sends up to N entries to B. The flag unheard in N drops B's acknowledgement.
	fsync                // A fsyncs its log.
	decide               // Primary A requests its next change of the group's record.
	miss                 // Primary A notices that B is silent.
	learn                // A receives the group's current record.
	ask                  // Primary A requests a lease from the metadata service.
	commit               // The metadata service commits the N-th pending request.
	end                  // The metadata leader asks A to fence off the current epoch.
	lost                 // The metadata leader notices that A is down.
	choose               // The metadata leader proposes a new primary.
	switchover           // The metadata leader proposes A as primary in a planned switchover.
	term                 // The metadata service elects a new Raft leader.
	kill                 // A's process is killed.
	power                // A loses power, and N of its unsynced entries survive.
	blackout             // All nodes lose power. N has two bits per node: its surviving unsynced entries.
	wipe                 // A loses its disk, provided that another member has all entries.
	start                // A's process starts.
	register             // A registers with the metadata service again.
	pass                 // N milliseconds pass.
	minimum              // An operator sets min_insync to N, and lengthens failover_after by A times 25%.
	takeOut              // An operator removes A from the in-sync set.
	forget               // An operator removes A from the group. A may join again.
	deliver              // The N-th message from A to B is delivered.
	repeat               // The N-th message from A to B is delivered, and a duplicate stays in flight.
	drop                 // The N-th message from A to B is lost.
	link                 // The link between A and B goes down, or comes up again.
	pause                // A's process is paused or resumed.
	copyDisk             // A's disk is copied.
	rollBack             // The copy replaces its node's disk. The node's identity stays the same.
	lag                  // Primary A changes its mind about whether B is lagging.
	depose               // The metadata leader deposes the primary.
	retime               // An operator sets failover_after to N milliseconds.
	shorten              // The metadata leader proposes to finish lowering failover_after.

	setStandbys  // The nodes in the bit set N become the standbys.
	awaitDistant // Primary A begins to wait for B, which may trail it.
	ops
)

var opNames = [ops]string{
	"%c takes a write, %s", "%c sends up to %d entries to %c", "%c fsyncs", "%c asks for what it wants", "%c finds %c silent", "%c gets the record", "%c asks for its lease",
	"request %d is committed", "the metadata leader asks %c to end the epoch", "the metadata leader finds %c gone",
	"the metadata leader proposes a primary", "the metadata leader proposes %c, as planned", "another metadata leader", "%c is killed",
	"%c loses its power, and keeps %d unsynced entries", "all lose their power", "%c gets an empty disk", "%c starts", "%c registers", "%d ms pass", "min_insync becomes %d",
	"an operator takes %c out of the set", "an operator removes %c from the group", "message %d of %c to %c arrives", "message %d of %c to %c arrives, and will again", "message %d of %c to %c is lost",
	"the link of %c and %c changes", "%c stops, or goes on",
	"the disk of %c is copied", "the copy is put back", "%c changes whether %c is lagging", "the metadata leader deposes the primary",
	"an operator sets failover_after to %d ms", "the metadata leader proposes the lower failover_after",
	"the standbys become %05b (EDCBA)", "%c waits for the distant %c",
}

// unheard is a flag in the n of a ship step. It means that the acknowledgement is lost.
const unheard = 1 << 15

// Step is one event of a schedule. A step that is impossible in the current state has no effect, so every subsequence
// of a schedule is a valid schedule.
type Step struct {
	op   op
	a, b uint8
	n    uint16
}

func (s Step) String() string {
	a, b := 'A'+rune(s.a), 'A'+rune(s.b)
	name := opNames[s.op]
	switch s.op {
	case write:
		return fmt.Sprintf(name, a, [...]string{"", "async", "replicated", "durable"}[s.n])
	case ship:
		return fmt.Sprintf(name, a, s.n&^unheard, b)
	case miss, link, lag, awaitDistant:
		return fmt.Sprintf(name, a, b)
	case power:
		return fmt.Sprintf(name, a, s.n)
	case deliver, repeat, drop:
		return fmt.Sprintf(name, s.n, a, b)
	case commit, pass, minimum, retime, setStandbys:
		return fmt.Sprintf(name, s.n)
	case choose, term, blackout, rollBack, depose, shorten:
		return name
	}
	return fmt.Sprintf(name, a)
}

// Do executes a step and reports whether it had an effect.
func (w *World) Do(s Step) bool {
	switch s.op {
	case write, ship, fsync, decide, miss, learn, ask, lag, awaitDistant:
		n := &w.nodes[s.a]
		return n.up && !n.paused && w.stepNode(s, n)
	case commit, end, lost, choose, switchover, term, minimum, takeOut, forget, retime, shorten:
		return w.stepMetadata(s)
	case kill, power, blackout, wipe, start, register, pause:
		return w.stepFault(s)
	case setStandbys:
		return w.setStandbys(s.n)
	case copyDisk:
		return w.copyDisk(&w.nodes[s.a])
	case rollBack:
		return w.rollBack()
	case depose:
		if w.watch.Deposed || w.epochLimitReached() {
			return false
		}
		w.watch.Deposed = true
		return true
	case pass:
		w.advanceClocks(time.Duration(s.n) * time.Millisecond)
		return true
	}
	return w.stepNetwork(s)
}

// advanceClocks advances all clocks by d, each with its own drift.
func (w *World) advanceClocks(d time.Duration) {
	w.clock += d
	for i := range w.nodes {
		w.nodes[i].clock += d + d*w.nodes[i].drift/100
	}
}

// stepNode executes a step of a running node.
func (w *World) stepNode(s Step, n *node) bool {
	switch s.op {
	case fsync:
		if n.synced == len(n.log) {
			return false
		}
		n.synced = len(n.log)
		n.recordLocalWrite()
		return true
	case learn:
		return w.deliverRecord(int(s.a))
	}
	if n.lead == nil {
		return false
	}
	if s.op == ship { // A fenced primary still sends the entries that it has.
		return s.a != s.b && w.sendLog(s)
	}
	if !n.leads() {
		return false
	}
	switch s.op {
	case write:
		k := durability(s.n)
		if len(n.log) >= w.Entries || n.clock < n.lead.Opens || k != async && !n.lead.HasWriteQuorum() {
			return false
		}
		n.append(entry{n.lead.Epoch, n.boot, k})
		n.rows = len(n.log)
		n.recordLocalWrite()
	case decide:
		return w.requestNextInSyncChange(n)
	case miss:
		return s.a != s.b && w.markUnresponsive(n, ids[s.b])
	case lag:
		return n.toggleLagging(w.nodes[s.b].Member)
	case awaitDistant:
		return n.awaitDistant(w.nodes[s.b].Member)
	case ask:
		w.send(message{kind: askLease, from: int(s.a), to: w.Nodes, epoch: n.lead.Epoch, member: n.Member, asked: n.clock, known: n.lead.Known.Revision})
	}
	return true
}

// markUnresponsive makes a primary notice that a node is silent, in every boot of that node that the primary tracks. In a search,
// the primary reacts at once and then clears the silent flag, so that the flag doesn't multiply the states.
func (w *World) markUnresponsive(n *node, id string) bool {
	p := *n.lead
	for _, peer := range n.lead.Peers {
		if peer.Member.Node == id {
			p = p.MarkUnresponsive(peer.Member)
		}
	}
	for _, m := range n.lead.Known.InSync {
		if m.Node == id {
			p = p.MarkUnresponsive(m)
		}
	}
	for _, a := range n.lead.Asked {
		if a.Member.Node == id {
			p = p.MarkUnresponsive(a.Member)
		}
	}
	n.lead = &p
	if !w.search {
		return true
	}
	changed := w.requestNextInSyncChange(n)
	p = *n.lead
	p.Peers = slices.Clone(p.Peers)
	for i := range p.Peers {
		p.Peers[i].Silent = false
	}
	n.lead = &p
	return changed
}

func (n *node) toggleLagging(m group.Member) bool {
	i := slices.IndexFunc(n.lead.Peers, func(peer group.Peer) bool { return peer.Member == m })
	if i < 0 {
		return false
	}
	p := n.lead.SetLagging(m, !n.lead.Peers[i].Lagging)
	n.lead = &p
	return true
}

// deliverRecord delivers the group's current record to a node, if the change concerns that node.
func (w *World) deliverRecord(i int) bool {
	n := &w.nodes[i]
	known := n.view.Revision == w.record.Revision && (n.lead != nil || n.view.Primary != n.Member)
	// Only the old and the new primary act on the group's configuration. Replicas just follow a primary.
	concerned := n.lead != nil || n.view.Primary == n.Member || w.record.Primary == n.Member
	if known || !concerned || w.cut&w.linkBit(i, w.Nodes) != 0 {
		return false
	}
	r := w.record
	n.view = &r
	w.applyRecord(n)
	return true
}

// applyRecord makes a node start, continue or stop leading, according to its stored copy of the group's record.
func (w *World) applyRecord(n *node) {
	r := *n.view
	if n.lead != nil && n.lead.Epoch == r.Epoch {
		p := n.lead.UpdateRecord(r)
		n.lead, n.note = &p, p.PersistentState()
		return
	}
	p, ok := group.Begin(n.Member, r, n.logSummary(), uint64(n.synced), n.vote, n.note, n.given)
	if ok && !w.mayLead(n) {
		ok = false
		if n.process.Joined {
			n.vote = n.vote.Fence(r.Epoch)
		}
	}
	if !ok {
		if n.lead != nil && r.Epoch > n.lead.Epoch {
			n.lead = nil
		}
		return
	}
	n.lead, n.note, n.rows = &p, p.PersistentState(), len(n.log)
	n.process.CaughtUp = r.Epoch
	if n.vote.Followed != r.Epoch {
		w.beginEpoch(n)
	}
}

// beginEpoch runs when a node first leads an epoch. A real primary writes an entry at this point, and so does the simulation
// if BeginEntries is set.
func (w *World) beginEpoch(n *node) {
	if last := n.view.Epochs[len(n.view.Epochs)-1]; last.Index != uint64(len(n.log)+1) {
		w.recordViolation("%s begins its epoch at %d, and the record has %d", n.Node, len(n.log)+1, last.Index)
	}
	if n.inherited = 0; n.vote.Followed == n.view.Before.Epoch && n.vote.Source == n.view.Before.Primary {
		n.inherited = len(n.log)
	}
	n.vote = n.vote.WithFollowedSource(n.view.Epoch, n.Member)
	if w.BeginEntries {
		n.append(entry{n.view.Epoch, n.boot, epochBegins})
		n.rows = len(n.log)
		n.recordLocalWrite()
	}
}

// sendLog sends the primary's whole log. The receiver appends the next entries that it lacks.
func (w *World) sendLog(s Step) bool {
	n := &w.nodes[s.a]
	w.send(message{
		kind: stream, from: int(s.a), to: int(s.b), epoch: n.lead.Epoch, member: n.Member, asked: n.clock, log: slices.Clip(n.log), commit: w.commitIndex(n),
		most: int(s.n &^ unheard), unheard: s.n&unheard != 0,
	})
	return true
}

// commitIndex returns the commit index that a primary sends to its replicas.
func (w *World) commitIndex(n *node) uint64 {
	written, synced := n.lead.ReplicatedIndexes()
	first := uint64(0)
	for i := int(synced); i < len(n.log) && first == 0; i++ {
		if n.log[i].kind == durable {
			first = uint64(i + 1)
		}
	}
	return group.Commits(written, synced, first)
}

// requestNextInSyncChange makes a primary request its next change of the group's record, if there is one.
func (w *World) requestNextInSyncChange(n *node) bool {
	p, c, ok := n.lead.NoteEarlierLeasesExpired(n.clock).NextInSyncChange()
	changed := !slices.Equal(p.Asked, n.lead.Asked) || w.FailoverAfter > 0 && p.Settled != n.lead.Settled
	n.lead, n.note = &p, p.PersistentState()
	if !ok || slices.ContainsFunc(w.pending, func(d group.Change) bool { return d.Kind == c.Kind && d.Revision == c.Revision && d.Member == c.Member }) {
		return changed
	}
	w.requestChange(c)
	return true
}

// pendingMax limits the requests in flight to the metadata service. Beyond it, the oldest request is dropped.
const pendingMax = 3

// requestChange sends a change to the metadata service.
func (w *World) requestChange(c group.Change) {
	pending := w.pending
	if len(pending) == pendingMax {
		pending = pending[1:]
	}
	w.pending = append(slices.Clip(pending), c)
}
