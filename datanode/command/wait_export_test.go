package command

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// WaitReasons names the reasons to wait. WaitRules is the number of rows that they have in the table.
var WaitReasons = map[string]stopReason{
	"pause": waitPause, "script": waitScript, "subscribers": waitSubscribers, "redirect": waitRedirect, "primary": waitPrimary,
	"seal": waitSeal, "arrival": waitArrival, "room": waitRoom, "own write": waitOwnWrite, "export": waitExport, "keys": waitKeys, "execution": waitExecution,
	"promotion": waitPromotion, "replicas": waitReplicas, "primary call": waitPrimaryCall, "next epoch": waitNextEpoch, "forwarded": waitForwarded,
	"shard": waitShard, "backfill": waitBackfill, "share": waitShare, "log": waitLog, "changes": waitChanges,
}

const WaitRules = int(stopReasons - waitPause)

// SetOpenRoute replaces Config.OpenRoute.
func (e *Executor) SetOpenRoute(open OpenRoute) { e.routes.open = open }

// FillExports takes all slots of the pool of exports, until release is called.
func (e *Executor) FillExports(t *testing.T) (release func()) {
	var slots []*fairshare.Slot[uint64]
	for i := range uint64(fairshare.Exports.Limits().Slots) {
		slot, err := e.exports.Acquire(t.Context(), 1000+i)
		if err != nil {
			t.Fatal(err)
		}
		slots = append(slots, slot)
	}
	return func() {
		for _, slot := range slots {
			slot.Release()
		}
	}
}

// HasWait reports whether one of the executor's sessions waits for the named reason.
func (e *Executor) HasWait(name string) bool {
	return slices.ContainsFunc(append(e.sessions.All(), e.forwardedSessions.all()...), func(s *Session) bool {
		w := s.conn.wait.Load()
		return w != nil && w.reason == WaitReasons[name]
	})
}

// SetYield replaces Config.Yield for commands.
func (e *Executor) SetYield(yield func()) { e.yield = yield }
