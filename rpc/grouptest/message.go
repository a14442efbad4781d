package grouptest

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// kind of a message.
type kind uint8

const (
	stream    kind = iota + 1 // from a primary: its log, its commit index, and a question for a lease
	ack                       // to a primary: how far a member has come, and the lease
	askLease                  // to the metadata service
	lease                     // from it
	askEnd                    // from the metadata leader: promise the end of an epoch
	promise                   // to it
	askToJoin                 // to the metadata service: a node's disk and boot
)

// message is on its way. It can be delivered late, twice, or never; only a stream and its answers stay in order in the product, so more goes wrong here.
type message struct {
	kind     kind
	from, to int // nodes; the metadata service is behind the last one
	epoch    uint64
	member   group.Member // of the sender
	asked    time.Duration

	log             []entry // stream
	commit          uint64
	most            int    // entries that the member takes
	unheard         bool   // the answer is lost
	written, synced uint64 // ack
	promise         group.Promise
}

// link is the bit of the connection between two places.
func (w *World) link(a, b int) uint32 {
	if a > b {
		a, b = b, a
	}
	return 1 << (a*(w.Nodes+1) + b)
}

// send puts a message on its way. An instant one arrives now.
func (w *World) send(m message) {
	if w.instant {
		w.deliver(m)
		return
	}
	const netMax = 24 // the oldest is lost
	if len(w.net) == netMax {
		w.net = slices.Delete(w.net, 0, 1)
	}
	w.net = append(w.net, m)
}

// deliver has the receiver handle a message. It reports whether anybody was there.
func (w *World) deliver(m message) bool {
	if w.cut&w.link(m.from, m.to) != 0 {
		return false
	}
	if m.to == w.Nodes {
		w.serve(m)
		return true
	}
	n := &w.nodes[m.to]
	if !n.up || n.paused {
		return false
	}
	switch m.kind {
	case stream:
		w.follow(m)
	case ack:
		if n.leads() && n.lead.Epoch == m.epoch {
			p := n.lead.Heard(m.member, m.written, m.synced, m.asked)
			n.lead = &p
		}
	case lease:
		if n.leads() && n.lead.Epoch == m.epoch && m.member == n.Member {
			p := n.lead.Lease(m.asked)
			n.lead = &p
		}
	case askEnd:
		n.vote, n.synced = n.vote.End(m.epoch), len(n.log)
		n.wrote()
		w.send(message{kind: promise, from: m.to, to: m.from, promise: group.Promise{
			Member: n.Member, Epoch: m.epoch, Log: n.summary(), Opened: n.lead != nil && n.lead.Epoch == m.epoch && n.lead.Settle(n.clock).Settled,
		}})
	}
	return true
}

// serve is the metadata service.
func (w *World) serve(m message) {
	switch m.kind {
	case askLease:
		next, ok := w.watch.Confirm(w.record, m.epoch, w.clock)
		if w.watch = next; ok {
			w.send(message{kind: lease, from: m.to, to: m.from, epoch: m.epoch, member: m.member, asked: m.asked})
		}
	case promise:
		w.watch = w.watch.Heard(m.promise)
	case askToJoin:
		n := &w.nodes[m.from]
		if m.member == n.Member { // a process that is no more asks for nothing
			w.commit(w.record.Register(group.Node{Member: m.member}, w.revision+1))
		}
	}
}

// follow is a member that hears from a primary: it makes its log the primary's, takes entries, and answers.
func (w *World) follow(m message) {
	n := &w.nodes[m.to]
	if !n.vote.Obeys(m.epoch) || n.lead != nil && n.lead.Epoch >= m.epoch {
		return
	}
	if n.vote.Followed != m.epoch {
		n.join(m)
	} else if take := min(m.most, len(m.log)-len(n.log)); take > 0 {
		n.append(m.log[len(n.log) : len(n.log)+take]...)
	}
	shown := int(min(m.commit, uint64(len(n.log))))
	n.rows = max(n.rows, shown)
	for i, e := range n.log[:shown] {
		w.require(i, e, n)
	}
	n.given = n.given.Give(m.epoch, n.clock)
	if !m.unheard {
		w.send(w.acknowledge(m.to, m.from, m.asked))
	}
}

func (w *World) acknowledge(from, to int, asked time.Duration) message {
	n := &w.nodes[from]
	return message{
		kind: ack, from: from, to: to, epoch: n.vote.Followed, member: n.Member, asked: asked, written: uint64(len(n.log)), synced: uint64(n.synced),
	}
}

// join makes the node's log the beginning of the primary's.
func (n *node) join(m message) {
	n.lead = nil
	switch how, after := group.Joins(n.summary(), summary(m.log), uint64(n.rows)); how {
	case group.Cut:
		n.log = n.log[:after]
		n.synced = min(n.synced, len(n.log))
	case group.Sync: // complete at once: until it is, the member is as good as silent
		n.log = m.log
		n.rows, n.synced = len(n.log), len(n.log)
	}
	n.vote = n.vote.Follow(m.epoch, m.member)
}
