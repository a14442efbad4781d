package command

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/store"
)

// Expired keys count towards the quota until they are deleted. A write that may have been refused because of them takes
// the path of eviction_wait.go, also in a namespace without a policy: it leaves its batch, deletes expired keys, and is
// tried again. It reserves no quota for that, so each attempt passes the ordinary check. It is refused once it has found
// that it doesn't fit although no expired key is left.

// requestExpiredKeyDeletion makes the session delete expired keys before it tries its command again, and reports whether that may help.
func (sc *scratch) requestExpiredKeyDeletion(s *Session, need usage) bool {
	if s.room.refusal != noRefusal || !sc.tx.CountersMayIncludeExpired() || sc.checkFitsIfAllEvicted(s, need) != noRefusal {
		return false
	}
	s.room.reserved.release()
	s.room = roomState{active: true, expiry: true, need: need, declined: s.room.declined}
	s.stopAttempt(waitRoom)
	return true
}

// expireUntilFits deletes expired keys until the session's next command fits. It returns store.ErrNoVictim if they are too few.
func (e *Executor) expireUntilFits(ctx context.Context, s *Session, progress *atomic.Int64) error {
	for ctx.Err() == nil {
		fits, more, err := e.deleteExpiredBatch(s, progress)
		switch {
		case fits:
			return nil
		case errors.Is(err, store.ErrLocked):
			awaitSignal(ctx, nil, releaseWait)
		case err != nil:
			return err
		case !more:
			return store.ErrNoVictim
		}
	}
	return ctx.Err()
}

// deleteExpiredBatch deletes one batch of expired keys. more reports whether any may be left.
func (e *Executor) deleteExpiredBatch(s *Session, progress *atomic.Int64) (fits, more bool, err error) {
	st := s.ns.shard
	handle, err := e.node.Acquire(st.Namespace)
	if err != nil {
		return false, false, eviction.ErrNotEvicting
	}
	defer handle.Release()
	if !handle.Primary() {
		return false, false, eviction.ErrNotEvicting
	}
	data := handle.Store().Shard(st.ID)
	freed, more, err := data.DeleteExpired(nil)
	if freed.Keys > 0 || freed.Bytes > 0 {
		progress.Add(1)
	}
	total := st.reservedQuota().Plus(s.room.need) // Before the counters, as in restrictions.reserve.
	return !s.ns.restrictions.hard.LacksRoom(data.Counters(), s.room.need, total), more, err
}
