package command

import "slices"

// WaitReasons names the reasons to wait. WaitRules is the number of rows that they have in the table.
var WaitReasons = map[string]stopReason{
	"pause": waitPause, "script": waitScript, "subscribers": waitSubscribers, "redirect": waitRedirect, "primary": waitPrimary,
	"seal": waitSeal, "arrival": waitArrival, "room": waitRoom, "own write": waitOwnWrite, "keys": waitKeys, "execution": waitExecution,
	"promotion": waitPromotion, "replicas": waitReplicas, "primary call": waitPrimaryCall, "next epoch": waitNextEpoch, "forwarded": waitForwarded,
	"shard": waitShard, "backfill": waitBackfill, "share": waitShare, "log": waitLog, "changes": waitChanges,
}

const WaitRules = int(stopReasons - waitPause)

// SetOpenRoute replaces Config.OpenRoute.
func (e *Executor) SetOpenRoute(open OpenRoute) { e.routes.open = open }

// HasWait reports whether one of the executor's sessions waits for the named reason.
func (e *Executor) HasWait(name string) bool {
	return slices.ContainsFunc(append(e.sessions.All(), e.forwardedSessions.all()...), func(s *Session) bool {
		w := s.conn.wait.Load()
		return w != nil && w.reason == WaitReasons[name]
	})
}
