package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Index rows and the limit on bytes.
//
// A command's estimate leaves out the rows of search indexes, which may be many times as large as their document. Their size is
// only known once the command has run. So a batch whose indexes have grown extends its reservation after each write. If the
// quota doesn't cover that, the batch is discarded, and the command runs again as a measured command (eviction_wait.go), which
// evicts or is refused by its real growth.
//
// A command that isn't meant to add data may still add index rows, as when HDEL makes a field missing. It may use the margin.

// reserveForIndexes extends the batch's reservation to its real growth if that includes index rows. It reports whether the
// limit on bytes allows that.
func (sc *scratch) reserveForIndexes(r *restrictions) bool {
	if r == nil || r.limits.Bytes.Hard == 0 || sc.ctx.Tx == nil || store.Indexes(&sc.tx, sc.ctx.DB).Growth() <= 0 {
		return true
	}
	more := sc.tx.CounterGrowth().Bytes - sc.reserved.bytes
	if more <= 0 {
		return true
	}
	sc.reserved.stats = r.shard
	sc.reserved.add(0, more)
	reserved := r.shard.reservedBytes.Load() // Before the counters, as in restrictions.reserve.
	return r.checkByteLimit(sc.ctx.NS.Counters(), reserved) == noRefusal
}

// checkCommandGrowth is called after each command outside MULTI in a namespace with limits. After an error the batch must not be
// committed. others is true if the batch also has commands of other sessions.
func (sc *scratch) checkCommandGrowth(s *Session, p *planned, others bool) error {
	switch {
	case p.flags&family.FlagWrite == 0 || sc.reserveForIndexes(s.ns.restrictions):
	case others:
		return errSplit
	case sc.tx.Importing(): // An import evicts nothing.
		return family.ErrLimitBytes
	case !s.room.measure:
		s.room.reserved.release()
		s.room = roomState{active: true, measure: true, refusal: s.room.refusal, declined: s.room.declined}
		s.stopAttempt(waitRoom)
		return errRestartBatch
	default:
		if sc.reserved.overdrawn = true; !p.cmd.addsData() {
			sc.margin.allow()
			defer func() { sc.margin = marginUndecided }()
		}
	}
	if !s.room.measure {
		return nil
	}
	return sc.checkFinalQuota(s)
}

// checkTransactionGrowth is called after the last of a session's commands in a batch.
func (sc *scratch) checkTransactionGrowth(part *batchPart) error {
	if part.isMulti && !sc.reserved.overdrawn && !sc.reserveForIndexes(part.session.ns.restrictions) {
		if sc.ctx.shared {
			return errRestartBatch
		}
		sc.reserved.overdrawn = true
		sc.margin.allow() // None of the commands is meant to add data, or overdrawn would have been set.
	}
	return sc.checkFinalQuota(part.session)
}

// HasRoomForBackfill reports whether a namespace is within its limit on bytes, so that one more batch of its existing keys may be
// indexed. A cache may exceed its limit by its spare room, which the eviction worker frees every second. v may be nil.
func HasRoomForBackfill(v *tenant.View, data *store.Namespace) bool {
	if v == nil {
		return false
	}
	ns := v.Namespace(data.ID())
	if ns == nil || ns.Limits == nil {
		return true
	}
	limit := eviction.LimitsOf(ns.Limits, hashslot.All()).Max().Bytes
	if eviction.Enabled(ns) {
		limit += limit / eviction.SpareShare
	}
	return data.Counters().Bytes <= limit
}
