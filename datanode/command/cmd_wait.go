package command

import (
	"math"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	errUnblocked = Error("UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)")
	errWait      = Error("ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is configured " +
		"to be writable (which is not the default) writes to replicas are just local and are not propagated.")
	errWaitAOF = Error("ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and " +
		"are not propagated.")
)

func waitSpecs() []family.Spec {
	const flags = family.FlagBlocking | family.FlagNetwork
	return []family.Spec{
		{Name: "wait", Arity: 3, Flags: flags, Scope: family.ScopeTenant, Group: "generic", Since: "3.0.0",
			Summary: "Waits until replicas have written the session's last write.", Run: onSession(wait)},
		{Name: "waitaof", Arity: 4, Flags: flags | family.FlagNoScript, Scope: family.ScopeTenant, Group: "generic", Since: "7.2.0",
			Summary: "Waits until this node and replicas have fsynced the session's last write.", Run: onSession(waitAOF)},
	}
}

// wait answers how many replicas have written the session's last write, once they are as many as asked for or
// the time is over.
func wait(c *Ctx) {
	acks := c.ex.node.Acks(c.Session.writes.last.index)
	if !acks.Primary {
		c.countsLater(errWait)
		return
	}
	replicas, ok := datatype.ParseInt(c.Args[1])
	if !ok {
		c.Fail(family.ErrNotInteger)
		return
	}
	ms, ok := parseTimeout(c, c.Args[2])
	if !ok {
		return
	}
	if acks, ok = c.await(acks, ms, func(a *Acks) bool { return int64(a.Written) >= replicas }); !ok {
		return
	}
	c.Out.Int(int64(acks.Written))
}

// countsLater holds a WAIT at a node that doesn't lead, where any node takes any command: the view that makes a node the primary comes before its replicas
// are counted. Otherwise it answers with the refusal.
func (c *Ctx) countsLater(refusal Error) {
	s := c.Session
	if s.multi.running || !s.isForwarded && !c.ex.limits.ForwardWrites || !c.ex.scheduleRetry(s, s.group()) {
		c.Fail(refusal)
		return
	}
	s.conn.sleep(c.ctx, retryBackoffMin) // the store may take writes already, and then nothing else would wait
}

// ackWait is a session's WAIT, which CLIENT UNBLOCK may end.
type ackWait struct {
	done    chan struct{}
	once    sync.Once
	refusal Error
}

func (w *ackWait) end(refusal Error) (ended bool) {
	w.once.Do(func() {
		w.refusal, ended = refusal, true
		close(w.done)
	})
	return ended
}

// await waits, under no lock, until enough says so, for at most ms milliseconds: 0 is without end. It ends too with the
// connection, with the node, and when this node is no primary any more, or else with what it has written as the reply. In a transaction
// nobody waits.
//
// It has a loop of its own beside Store.Settled, where replies wait for what their write was promised. That one ends when the promise is kept, or with an
// error, after which nobody knows. WAIT promises nothing: it counts, its time may run out, CLIENT UNBLOCK may end it, and what it has counted by
// then is the reply. Only the part of WAITAOF that is a promise, this node's own fsync, is asked for there.
func (c *Ctx) await(acks Acks, ms int64, enough func(*Acks) bool) (_ Acks, ok bool) {
	s := c.Session
	if s.multi.running || enough(&acks) {
		return acks, true
	}
	left := time.Duration(math.MaxInt64)
	if ms > 0 {
		left = time.Duration(nanoseconds(ms, time.Millisecond))
	}
	w := &ackWait{done: make(chan struct{})}
	s.block.acks.Store(w)
	defer s.block.acks.Store(nil)
	defer c.ex.countAsWaiting(s)()
	if by := s.block.unblocked.Load(); by != nil {
		w.end(*by)
	}
	began := s.retry.blockedSince
	if began.IsZero() {
		began = c.Env.Clock()
		s.retry.blockedSince = began
	}
	for acks.Primary && !enough(&acks) {
		over := left - c.Env.Clock().Sub(began)
		if over <= 0 || s.conn.hurried.Load() || c.ctx.Err() != nil {
			break
		}
		if s.conn.waitFor(c.ctx, over, acks.Changed, w.done); isClosed(w.done) {
			break
		}
		acks = c.ex.node.Acks(s.writes.last.index)
	}
	switch w.end(noRefusal); {
	case w.refusal != noRefusal:
		c.Fail(w.refusal)
	case !acks.Primary && (s.isForwarded || c.ex.limits.ForwardWrites):
		s.retry.pending = true // the next primary counts
	case !acks.Primary:
		c.Fail(errUnblocked)
	default:
		return acks, true
	}
	return acks, false
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// waitAOF answers whether this node has fsynced the session's last write, 1 or 0, and how many replicas have.
func waitAOF(c *Ctx) {
	local, ok := datatype.ParseInt(c.Args[1])
	switch {
	case !ok:
		c.Fail(family.ErrNotInteger)
		return
	case local < 0 || local > 1:
		c.Out.Error("ERR value is out of range, value must between 0 and 1")
		return
	}
	replicas, ok := datatype.ParseInt(c.Args[2])
	switch {
	case !ok:
		c.Fail(family.ErrNotInteger)
		return
	case replicas < 0:
		c.Out.Error("ERR value is out of range, must be positive")
		return
	}
	ms, ok := parseTimeout(c, c.Args[3])
	if !ok {
		return
	}
	acks := c.ex.node.Acks(c.Session.writes.last.index)
	if !acks.Primary {
		c.countsLater(errWaitAOF)
		return
	}
	if local == 1 && !acks.LocalSynced && !c.Session.multi.running { // which holds locks, and nobody waits there
		if err := c.ex.node.Settled(c.Session.writes.last.index, store.Local); err != nil {
			c.Fail(err)
			return
		}
		acks = c.ex.node.Acks(c.Session.writes.last.index)
	}
	if acks, ok = c.await(acks, ms, func(a *Acks) bool { return (local == 0 || a.LocalSynced) && int64(a.Synced) >= replicas }); !ok {
		return
	}
	c.Out.Array(2)
	c.Out.Int(int64(boolInt(acks.LocalSynced)))
	c.Out.Int(int64(acks.Synced))
}
