package command

import "github.com/atolldb/atoll/datanode/internal/limit/attempt"

// A script whose writes don't fit is discarded even if it runs alone (eviction_wait.go). In a full cache, an outcome that adds data
// would become too rare, because the next attempt reads the clock again. The script's attempt.PastCalls therefore records the room that
// it has lacked, and later calls make that room before they read a volatile input.

// roomAheadShare limits that room to a tenth of the namespace's limits, because the call may not use it.
const roomAheadShare = 10

func (r *restrictions) mayMakeRoomAhead(need usage) bool {
	limit := r.hard.Max()
	return need.Keys <= limit.Keys/roomAheadShare && need.Bytes <= limit.Bytes/roomAheadShare
}

// noteShortage records the room that a discarded attempt has lacked, and reports whether later calls will make more room than it did.
func (sc *scratch) noteShortage(s *Session, pastCalls *attempt.PastCalls) bool {
	need := s.room.need
	if sc.ctx.shared { // Only an attempt in a batch of its own measures the whole request.
		need = sc.reserved.refused
	}
	return s.ns.restrictions.mayMakeRoomAhead(need) && pastCalls.NoteShortage(need.Keys, need.Bytes)
}

// requireRoom returns an error that restarts the script, if keys must be evicted or expired before it reads a volatile input.
func (h *scriptCall) requireRoom() error {
	sc, s := h.outer.scratch, h.outer.Session
	r := s.ns.restrictions
	if r == nil || !r.counted || r.readOnly || !h.writes || s.room.active {
		return nil
	}
	var need usage
	need.Keys, need.Bytes = h.script.History.Shortage()
	if need == (usage{}) || !r.mayMakeRoomAhead(need) || !sc.lacksRoom(r, need) {
		return nil
	}
	if sc.tx.Importing() || !r.evicts && !sc.tx.CountersMayIncludeExpired() {
		return nil
	}
	if err := h.requireAlone(); err != nil {
		return err
	}
	if r.evicts {
		h.restart = sc.requestEviction(s, need) == noRefusal
	} else {
		h.restart = sc.requestExpiredKeyDeletion(s, need)
	}
	if h.restart {
		return errRestartBatch
	}
	return nil
}

// lacksRoom reports whether the batch would exceed a limit by adding need.
func (sc *scratch) lacksRoom(r *restrictions, need usage) bool {
	total := r.shard.reservedQuota().Plus(need) // Before the counters, as in restrictions.reserve.
	now := sc.ctx.NS.Counters()
	if !r.hard.LacksRoom(now, need, total) {
		return false
	}
	grown := sc.tx.CounterGrowth() // The batch may have used less than it has reserved.
	total = total.Plus(usage{Keys: grown.Keys - sc.reserved.keys, Bytes: grown.Bytes - sc.reserved.bytes})
	return r.hard.LacksRoom(now, need, total)
}
