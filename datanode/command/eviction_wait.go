package command

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// This file has the path of a write that finds its cache full. The comment of package eviction gives the overview.
//
// The batch ends before the command, and commits the earlier ones. The session then releases its locks and its store
// handle, reserves the quota that the command needs, and evicts until the reservation fits. Since other writes can't
// take reserved room, the second attempt is not refused for lack of room, and small writes can't starve a large one.
// A writer never evicts for the reservation of a running batch, which is only an estimate. It waits for that batch.
//
// A MULTI or a script can't stop halfway, and what it needs is only known at its end. So it runs on beyond the limit,
// is discarded if its writes don't fit, and runs again once there is room for all of them. In a batch of its own, it
// reserves no quota before that.
//
// A single command with a large estimate is measured in the same way, because the estimate is a worst case: ZRANGESTORE
// may copy ten members or the whole source. It is retried as the first command of a batch on its session's goroutine,
// so that discarding it affects no other command. A command whose estimate exceeds the whole cache is not run.

// errOOM is Redis' error for a write that eviction can't make room for.
const errOOM = Error("OOM command not allowed when used memory > 'maxmemory'.")

// releaseWait is how long a writer waits for reserved quota to be released before it also evicts for the reservations
// of other waiting writers. These may be estimates too, so evicting for them at once would empty a small cache.
const releaseWait = 10 * time.Millisecond

// roomState is the state of a session whose next command has found the cache full.
type roomState struct {
	active   bool // The command has been tried before. All other fields are zero otherwise.
	need     usage
	reserved quotaReservation // Set if evictUntilFits has made room.
	refusal  Error            // Set if evictUntilFits has failed.
	measure  bool             // The command runs beyond the limit, and checkFinalQuota then checks its real growth.
	expiry   bool             // The session only deletes expired keys (eviction_expired.go).
	declined bool             // makeRoom has already found once that the namespace doesn't evict.
}

// growthUnknown reports whether the command has yet to run once, so that its growth can be measured.
func (r *roomState) growthUnknown() bool { return r.measure && r.need == usage{} }

// releaseRoom releases the room after the command was answered or abandoned.
func (r *roomState) releaseRoom() {
	if r.active {
		r.reserved.release()
		*r = roomState{}
	}
}

// isQuotaError reports whether a refusal is that of the limit on keys or on bytes.
func isQuotaError(refusal Error) bool {
	return refusal == errLimitKeys || refusal == family.ErrLimitBytes
}

// handleQuotaShortage decides about a command for which there is too little quota. It returns noRefusal if the command may run,
// or if keys must be evicted or expired first, which s.outcome then says. Imports and UNFLUSH evict nothing, because
// their users expect all of the data to be there afterwards.
func (sc *scratch) handleQuotaShortage(s *Session, cmd *command, refusal Error) Error {
	switch {
	case sc.tx.Importing():
		return refusal
	case !s.multi.running && (!s.ns.restrictions.evicts || cmd.Exchange != nil) && sc.requestExpiredKeyDeletion(s, sc.reserved.refused):
		return noRefusal
	case cmd.Exchange != nil && !(s.multi.running && sc.tx.CountersMayIncludeExpired()):
		return refusal
	case s.multi.running, s.room.measure && s.room.refusal == noRefusal: // multi.running covers scripts too.
		sc.reserved.overdrawn = true
		return noRefusal
	case !s.ns.restrictions.evicts:
		return refusal
	case s.room.reserved.stats == nil:
		refusal = sc.requestEviction(s, sc.reserved.refused)
		if refusal == noRefusal && s.room.need.Bytes > s.ns.restrictions.hard.SpareRoomMax().Bytes {
			s.room.measure, s.room.need = true, usage{}
		}
		return refusal
	}
	sc.reserved.add(sc.reserved.refused.Keys, sc.reserved.refused.Bytes)
	return noRefusal
}

// requestEviction makes the session evict before it tries its command again, or returns the reason why that wouldn't help.
func (sc *scratch) requestEviction(s *Session, need usage) Error {
	if refusal := sc.checkFitsIfAllEvicted(s, need); refusal != noRefusal {
		return refusal
	}
	if s.room.refusal != noRefusal {
		return s.room.refusal
	}
	s.room = roomState{active: true, need: need, measure: s.room.measure, declined: s.room.declined}
	s.stopAttempt(waitRoom)
	return noRefusal
}

// checkFitsIfAllEvicted returns an error if a write wouldn't fit even if all keys were evicted.
func (sc *scratch) checkFitsIfAllEvicted(s *Session, need usage) Error {
	const format = "OOM the write needs %d %s, and the namespace's limit on %[2]s leaves room for at most %d; nothing was written or evicted"
	limit := s.ns.restrictions.hard.Max()
	if need.Keys > limit.Keys {
		return Error(fmt.Sprintf(format, need.Keys, "keys", limit.Keys))
	}
	if room := limit.Bytes - sc.ctx.NS.FunctionBytes(); need.Bytes > room {
		return Error(fmt.Sprintf(format, need.Bytes, "bytes", max(room, 0)))
	}
	return noRefusal
}

// checkFinalQuota is called at the end of a MULTI, a script or a measured command. If their writes don't fit, it returns
// errRestartBatch or the error for the client.
func (sc *scratch) checkFinalQuota(s *Session) error {
	if !sc.reserved.overdrawn {
		return nil
	}
	sc.reserved.overdrawn = false
	st, grown := s.ns.state, sc.tx.CounterGrowth()
	need := usage{Keys: max(grown.Keys, 0), Bytes: max(grown.Bytes, 0)}
	sc.reserved.add(max(need.Keys-sc.reserved.keys, 0), max(need.Bytes-sc.reserved.bytes, 0))
	others := s.ns.shard.reservedQuota().Plus(usage{Keys: -sc.reserved.keys, Bytes: -sc.reserved.bytes})
	refusal := noRefusal
	switch {
	case !s.ns.restrictions.hard.LacksRoom(sc.ctx.NS.Counters(), need, others.Plus(need)):
	case sc.ctx.shared && !s.room.measure: // The growth includes other commands' writes, so run the script by itself first.
		return errRestartBatch
	case sc.reserved.optional > 0 && !s.ns.restrictions.evicts:
		s.request.keepsPacked = true
		return errRestartBatch
	case !s.ns.restrictions.evicts, sc.reserved.exchanged: // UNFLUSH evicts nothing, as in handleQuotaShortage.
		if sc.requestExpiredKeyDeletion(s, need) {
			return errRestartBatch
		}
		refusal = family.ErrLimitBytes
		if s.ns.restrictions.hard.LacksRoom(sc.ctx.NS.Counters(), usage{Keys: need.Keys}, others.Plus(need)) {
			refusal = errLimitKeys
		}
	case s.room.reserved.stats != nil: // The second attempt may need a little more, which the worker then evicts.
		refusal = sc.checkFitsIfAllEvicted(s, need)
	default:
		if refusal = sc.requestEviction(s, need); refusal == noRefusal {
			return errRestartBatch
		}
	}
	if refusal != noRefusal && !sc.fitsMargin(s, need, others.Plus(need)) {
		st.counters.AddQuotaRefusals(1)
		return s.ns.shard.explainRefusal(refusal)
	}
	s.room.reserved.release() // The batch's reservation replaces it. Otherwise other writers would evict for both.
	return nil
}

// evictInEventLoop is called between two cross-connection batches if a session has found its cache full. That happens again
// and again under a heavy load, and each writer would leave the event loop, which halves the throughput. So the loop
// makes room itself, and keeps the session if that has worked. busy reports that another goroutine is evicting, so that
// the batch's other sessions need not try.
func (sc *scratch) evictInEventLoop(s *Session, handle StoreHandle) (busy bool) {
	c, need := s.ns.shard.cache.Load(), s.room.need
	if c == nil || s.room.measure || s.room.expiry {
		return false
	}
	ok, busy := c.EvictInLoop(handle, need, sc.onWait)
	if ok && !s.ns.restrictions.hard.LacksRoom(c.Counters(), need, s.ns.shard.reservedQuota().Plus(need)) {
		s.stopAttempt(proceed)
	}
	return busy
}

// reservedQuota returns the quota that batches and waiting writers have reserved.
func (st *shardState) reservedQuota() usage {
	return usage{Keys: st.reservedKeys.Load(), Bytes: st.reservedBytes.Load()}
}

// evictUntilFits deletes keys until the session's next command fits. The next attempt at the command finds the result in
// s.room. If the namespace or the node's role has changed, there is no result, and that attempt takes the new path. If
// that attempt comes here again, as an admin's write to a suspended namespace does, the command gets OOM. The caller must
// hold no lock and no store handle.
func (e *Executor) evictUntilFits(ctx context.Context, s *Session) {
	var err error
	if c := s.ns.shard.cache.Load(); s.room.expiry {
		var progress atomic.Int64
		err = e.waitWhileFreeing(ctx, s, &progress, func(ctx context.Context) error { return e.expireUntilFits(ctx, s, &progress) })
	} else if c != nil && !s.room.growthUnknown() {
		err = e.waitWhileFreeing(ctx, s, &c.Progress, func(ctx context.Context) error { return e.evictUntilReserved(ctx, s, c) })
	}
	if err == nil || s.conn.drop {
		return
	}
	s.room.reserved.release()
	switch {
	case errors.Is(err, eviction.ErrNotEvicting) && !s.room.declined:
		s.room.declined = true
	case isPrimaryChange(err) && e.scheduleRetry(s, s.group()):
	case errors.Is(err, placement.ErrSealed) || errors.Is(err, placement.ErrNotArrived):
		s.holdForMove(err)
	case errors.Is(err, store.ErrNoVictim) || errors.Is(err, eviction.ErrNotEvicting):
		s.room.refusal = errOOM
	case errors.Is(err, errWaitTimeout) || errors.Is(err, errShutdown):
		s.room.refusal = waitRules[waitRoom].refusal(err)
	default:
		s.room.refusal = Error(ErrorText(err))
	}
}

// waitWhileFreeing waits for free, and again after each timeout as long as progress has advanced meanwhile. Other writers get
// their turn between two calls.
func (e *Executor) waitWhileFreeing(ctx context.Context, s *Session, progress *atomic.Int64, free func(context.Context) error) error {
	for {
		before := progress.Load()
		if err := e.wait(ctx, s, waitRoom, 0, free); !errors.Is(err, errWaitTimeout) || progress.Load() == before {
			return err
		}
	}
}

// evictUntilReserved reserves the room that a session needs, and evicts until the reservation fits.
func (e *Executor) evictUntilReserved(ctx context.Context, s *Session, c *eviction.Cache) error {
	if err := c.Lock(ctx); err != nil {
		return err
	}
	defer c.Unlock()
	st, need := s.ns.shard.shardState, s.room.need
	if s.room.reserved.stats == nil {
		s.room.reserved.stats, s.room.reserved.waiting = st, true
		s.room.reserved.add(need.Keys, need.Bytes)
	}
	// After a limit was lowered, the worker may need minutes to reach it. Until then a write evicts only as much as
	// it adds.
	lowered := s.ns.restrictions.hard.WouldExceed(c.Counters(), usage{})
	var freed usage
	for forOthers := false; ctx.Err() == nil; {
		select {
		case <-c.QuotaReleased(): // An earlier release is part of what is read next, and must not end the wait below.
		default:
		}
		reserved := st.reservedQuota()
		if !c.Limits().LacksRoom(c.Counters(), need, reserved) || lowered && freed.Keys >= need.Keys && freed.Bytes >= need.Bytes {
			return nil
		}
		more := need
		if forOthers {
			more = usage{Keys: st.waitingKeys.Load(), Bytes: st.waitingBytes.Load()}
		}
		c.MarkIfFull(need, more)
		step, needed, err := c.EvictBatch(more)
		freed = freed.Plus(step)
		switch {
		case err == nil && needed:
			continue
		case err == nil, errors.Is(err, store.ErrLocked):
		case errors.Is(err, store.ErrNoVictim) && reserved != need && !forOthers: // Other writes may bring victims.
		case errors.Is(err, eviction.ErrNotEvicting) && e.WritesPaused(s.ns.state.id) && !e.pauses.Applies(s.auth.scopeID(), e.env.NowMS()):
			// CLIENT PAUSE stops eviction but not an admin's session, so the write waits here for the pause to end.
		default:
			return err
		}
		forOthers = !awaitSignal(ctx, c.QuotaReleased(), releaseWait) || forOthers
	}
	return ctx.Err()
}

// awaitSignal waits for a signal for at most d, and reports whether it came.
func awaitSignal(ctx context.Context, c <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-c:
		return true
	case <-t.C:
	case <-ctx.Done():
	}
	return false
}
