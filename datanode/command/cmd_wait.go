package command

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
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
		{Name: "wait", Arity: 3, Kind: family.KindWait, Flags: flags, Scope: family.ScopeTenant, Group: "generic", Since: "3.0.0",
			Summary: "Waits until replicas have written the session's last write.", Run: onSession(wait)},
		{Name: "waitaof", Arity: 4, Kind: family.KindWaitAOF, Flags: flags, Scope: family.ScopeTenant, Group: "generic", Since: "7.2.0",
			Summary: "Waits until this node and replicas have fsynced the session's last write.", Run: onSession(waitAOF)},
	}
}

func (c *Ctx) awaitedWrites() readbarrier.Writes {
	s := c.Session
	return readbarrier.Writes{Namespace: s.auth.grant.NamespaceID, Index: s.writes.last.Index, FormerIndex: s.writes.formerIndex}
}

// currentAcks counts the replicas that have the session's writes, and whose reads can't miss them.
func (c *Ctx) currentAcks() Acks { return c.ex.visibleAcks(c.awaitedWrites(), false) }

// wait implements WAIT. It replies with the number of replicas that have written the session's last write, as soon as
// that number reaches the requested one or the timeout expires.
func wait(c *Ctx) {
	acks := c.currentAcks()
	if !acks.Primary {
		c.retryWaitOrFail(errWait)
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
	if acks, ok = c.awaitAcks(acks, ms, func(a *Acks) bool { return int64(a.Written) >= replicas }); !ok {
		return
	}
	c.Out.Int(int64(acks.Written))
}

// retryWaitOrFail handles WAIT or WAITAOF on a node that is not acting as the primary. A newly chosen primary appears
// in the view shortly before it starts counting acknowledgements. So if write forwarding is enabled, the command is
// retried. Otherwise the reply is refusal.
func (c *Ctx) retryWaitOrFail(refusal Error) {
	s := c.Session
	if s.multi.running || !c.ex.canFollowNextPrimary(s) || !c.ex.scheduleRetry(s, s.group()) {
		c.Fail(refusal)
		return
	}
	s.conn.sleep(c.ctx, retryBackoffMin) // Always back off. If the store already accepts writes, awaitPrimary would retry at once.
}

// awaitAcks waits until enough returns true, for at most ms milliseconds (0 means no timeout). The caller must hold no
// lock. The wait also ends when the connection closes or the node stops, and inside a transaction there is no wait. ok
// is false if the client was unblocked with an error or this node is no longer the primary. In that case await has
// written the error reply or scheduled a retry.
//
// awaitAcks doesn't use Store.WaitDurable, which waits until a write reaches a durability level and otherwise fails with an
// unknown outcome. WAIT guarantees nothing: after a timeout or CLIENT UNBLOCK it simply replies with the count so far.
// Only the local fsync of WAITAOF is a guarantee, and waitAOF uses Settled for it.
func (c *Ctx) awaitAcks(acks Acks, ms int64, enough func(*Acks) bool) (_ Acks, ok bool) {
	s := c.Session
	if s.multi.running || enough(&acks) {
		return acks, true
	}
	left := noDeadline
	if blocked := s.request.blockedFor(c.Env.Clock()); ms > 0 {
		left = time.Duration(nanoseconds(ms, time.Millisecond)) - blocked
	}
	err := c.ex.wait(c.ctx, s, waitReplicas, 0, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, left)
		defer cancel()
		for {
			acks = c.ex.visibleAcks(c.awaitedWrites(), true)
			if !acks.Primary || enough(&acks) {
				return nil
			}
			if err := sleep(ctx, noDeadline, acks.Changed, nil); err != nil {
				return err
			}
		}
	})
	acks = c.currentAcks()
	switch by, _ := errors.AsType[*unblocked](err); {
	case by != nil && by.refusal != noRefusal:
		c.Fail(by.refusal)
	case !acks.Primary && c.ex.canFollowNextPrimary(s):
		s.stopAttempt(waitPrimary) // The command is retried on the next primary.
	case !acks.Primary:
		c.Fail(errUnblocked)
	default:
		return acks, true
	}
	return acks, false
}

// waitAOF implements WAITAOF. It replies with two numbers: 1 or 0 for whether this node has fsynced the session's last
// write, and the number of replicas that have.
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
	acks := c.currentAcks()
	if !acks.Primary {
		c.retryWaitOrFail(errWaitAOF)
		return
	}
	if local == 1 && !acks.LocalSynced && !c.Session.multi.running { // A transaction holds locks, so it must not wait.
		if err := c.ex.node.Settled(c.Session.writes.last.Index, store.Local); err != nil {
			c.Fail(err)
			return
		}
		acks = c.currentAcks()
	}
	if acks, ok = c.awaitAcks(acks, ms, func(a *Acks) bool { return (local == 0 || a.LocalSynced) && int64(a.Synced) >= replicas }); !ok {
		return
	}
	c.Out.Array(2)
	c.Out.Int(bit(acks.LocalSynced))
	c.Out.Int(int64(acks.Synced))
}

// nanoseconds converts n units to nanoseconds. On overflow it returns math.MaxInt64 - 1.
func nanoseconds(n int64, unit time.Duration) int64 {
	if n > (math.MaxInt64-1)/int64(unit) {
		return math.MaxInt64 - 1
	}
	return n * int64(unit)
}
