package grouptest

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// kind is the type of a message.
type kind uint8

const (
	stream    kind = iota + 1 // From a primary: its log, its commit index and a lease request.
	ack                       // To a primary: the member's log position and the lease grant.
	askLease                  // To the metadata service: a lease request.
	lease                     // From the metadata service: a lease grant.
	askEnd                    // From the metadata leader: a request to fence off an epoch.
	promise                   // To the metadata leader: the member has fenced off the epoch, in reply to askEnd.
	askToJoin                 // To the metadata service: registers a node with its current disk and boot id.
)

// message is a message in flight. It can be delayed, duplicated or lost. The simulation is harsher than the real
// system, in which a log stream and its acknowledgements stay in order.
type message struct {
	kind     kind
	from, to int // Node indexes; the index after the last node is the metadata service.
	epoch    uint64
	member   group.Member // The sender's identity.
	asked    time.Duration
	starts   int // The value of World.starts when the message was sent.

	log             []entry // Set in stream messages.
	commit          uint64
	most            int    // The most entries that the receiver appends.
	unheard         bool   // The receiver's acknowledgement is lost.
	written, synced uint64 // Set in ack messages.
	known           uint64 // Set in askLease messages: the revision of the primary's record.
	promise         group.Promise
}

// linkBit returns the bit of World.cut for the connection between a and b.
func (w *World) linkBit(a, b int) uint32 {
	return 1 << (min(a, b)*(w.Nodes+1) + max(a, b))
}

// send queues a message, or delivers it at once if Setup.instant is set.
func (w *World) send(m message) {
	m.starts = w.starts
	if w.instant {
		w.deliver(m)
		return
	}
	const netMax = 24 // When the queue is full, the oldest message is dropped.
	if len(w.net) == netMax {
		w.net = slices.Delete(w.net, 0, 1)
	}
	w.net = append(w.net, m)
}

// deliver passes a message to its receiver. It returns false if the receiver is unreachable, down or paused.
func (w *World) deliver(m message) bool {
	if w.cut&w.linkBit(m.from, m.to) != 0 {
		return false
	}
	if m.to == w.Nodes {
		w.handleMetadataMessage(m)
		return true
	}
	n := &w.nodes[m.to]
	if !n.up || n.paused {
		return false
	}
	switch m.kind {
	case stream:
		w.handleStreamMessage(m)
	case ack:
		if n.leads() && n.lead.Epoch == m.epoch {
			p := n.lead.RecordAck(m.member, m.written, m.synced, m.asked)
			n.lead = &p
		}
	case lease:
		if n.leads() && n.lead.Epoch == m.epoch && m.member == n.Member {
			p := n.lead.RenewLease(m.asked)
			n.lead = &p
		}
	case askEnd:
		n.vote, n.synced = n.vote.Fence(m.epoch), len(n.log)
		n.recordLocalWrite()
		w.send(message{kind: promise, from: m.to, to: m.from, promise: group.Promise{
			Member: n.Member, Epoch: m.epoch, Log: n.logSummary(), Opened: n.lead != nil && n.lead.Epoch == m.epoch && n.lead.NoteEarlierLeasesExpired(n.clock).Settled,
			Restarted: !w.EarlierRelease && !n.process.IsVerified(m.epoch),
		}})
	}
	return true
}

// handleMetadataMessage handles a message to the metadata service.
func (w *World) handleMetadataMessage(m message) {
	switch m.kind {
	case askLease:
		next, ok := w.watch.GrantLease(w.record, m.epoch, w.clock)
		if w.watch = next; ok {
			w.watch = w.watch.RecordKnownRevision(w.record, m.known, w.clock)
			w.send(message{kind: lease, from: m.to, to: m.from, epoch: m.epoch, member: m.member, asked: m.asked})
		}
	case promise:
		w.watch = w.watch.RecordPromise(m.promise)
	case askToJoin:
		n := &w.nodes[m.from]
		if m.member == n.Member { // Ignore requests from an earlier boot or disk of the node.
			w.commitRecord(w.record.Register(group.Node{Member: m.member, Standby: w.isStandby(n.Node)}, w.revision+1))
			if n.up && !n.process.Joined {
				n.process.Joined = true
				n.process.JoinEpoch = w.record.Epoch
			}
		}
	}
}

// handleStreamMessage handles a primary's stream message on a member, which aligns its log with the primary's, appends entries and
// acknowledges them.
func (w *World) handleStreamMessage(m message) {
	n := &w.nodes[m.to]
	if !n.vote.AcceptsEpoch(m.epoch) || n.lead != nil && n.lead.Epoch >= m.epoch {
		return
	}
	if n.vote.Followed != m.epoch {
		n.alignLogWithPrimary(m)
	} else if take := min(m.most, len(m.log)-len(n.log)); take > 0 {
		n.append(m.log[len(n.log) : len(n.log)+take]...)
	}
	if len(n.log) >= len(m.log) && m.starts >= n.started { // A real stream doesn't outlive its process.
		n.process.CaughtUp = m.epoch
	}
	applied := int(min(m.commit, uint64(len(n.log))))
	n.rows = max(n.rows, applied)
	for i, e := range n.log[:applied] {
		w.markEntryRequired(i, e, n)
	}
	n.given = n.given.RecordLease(m.epoch, n.clock)
	if !m.unheard {
		w.send(w.buildAck(m.to, m.from, m.asked))
	}
}

func (w *World) buildAck(from, to int, asked time.Duration) message {
	n := &w.nodes[from]
	return message{
		kind: ack, from: from, to: to, epoch: n.vote.Followed, member: n.Member, asked: asked, written: uint64(len(n.log)), synced: uint64(n.synced),
	}
}

// alignLogWithPrimary makes the node's log a prefix of the primary's log.
func (n *node) alignLogWithPrimary(m message) {
	n.lead = nil
	switch how, after := group.Joins(n.logSummary(), summary(m.log), uint64(n.rows)); how {
	case group.Cut:
		n.log = n.log[:after]
		n.synced = min(n.synced, len(n.log))
	case group.Sync: // A full sync is modelled as instant, because a syncing member behaves like a silent one.
		n.log = m.log
		n.rows, n.synced = len(n.log), len(n.log)
	}
	n.vote = n.vote.WithFollowedSource(m.epoch, m.member)
}

// stepNetwork executes a network step: it toggles a link, or delivers, duplicates or drops a message.
func (w *World) stepNetwork(s Step) bool {
	if s.op == link {
		b := min(int(s.b), w.Nodes)
		if int(s.a) == b {
			return false
		}
		w.cut ^= w.linkBit(int(s.a), b)
		return true
	}
	i := w.messageIndex(s)
	if i < 0 {
		return false
	}
	m := w.net[i]
	if s.op == repeat {
		return w.deliver(m)
	}
	w.net = slices.Delete(w.net, i, i+1)
	if s.op == deliver {
		w.deliver(m)
	}
	return true
}

// messageIndex returns the index in w.net of the message that a step refers to: the n-th message from a to b. Counting per link
// keeps the meaning of most steps stable when a schedule is shrunk.
func (w *World) messageIndex(s Step) int {
	n := int(s.n)
	for i, m := range w.net {
		if m.from != int(s.a) || m.to != int(s.b) {
			continue
		}
		if n == 0 {
			return i
		}
		n--
	}
	return -1
}

// stepArgsForMessage is the inverse of find.
func (w *World) stepArgsForMessage(i int) (a, b uint8, n uint16) {
	m := w.net[i]
	for _, other := range w.net[:i] {
		if other.from == m.from && other.to == m.to {
			n++
		}
	}
	return uint8(m.from), uint8(m.to), n
}
