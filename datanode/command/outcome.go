package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/outage"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
)

// outcome says why the last attempt at a session's commands has stopped, and so what Execute does next. The command at
// which it has stopped has no reply. It has had no effect either, except that after waitShard or waitForwarded it has been sent.
type outcome struct {
	reason stopReason
	// until ends a wait that admission has asked for, as Executor.wait describes. waited is the part of the wait's timeout
	// that has passed.
	until  func(context.Context) error
	waited time.Duration
	owner  *tenant.Grant // For handOff: the session goes to the owner of this grant's namespace.
}

// stopReason is the kind of an outcome. Each reason to wait has a row in waitRules.
type stopReason uint8

const (
	proceed      stopReason = iota // Nothing stands in the way of the next command.
	replan                         // The command must be admitted and planned again.
	overBudget                     // The request has used up its budget of work, and must run again without one.
	nextStep                       // The command has done a part of its work, and goes on in the next batch (search.go).
	abandonSteps                   // Such a command can't go on here, and must fail.
	sendReplies                    // The client must get its earlier replies first.
	handOff                        // The session must continue on another node.

	waitPause       // CLIENT PAUSE is in effect (cmd_client_pause.go).
	waitScript      // A long script holds a lock that the command needs (script_busy.go).
	waitSubscribers // A PUBLISH must not overtake other clients' SUBSCRIBE commands (pubsub.go).
	waitRedirect    // The node is about to become the primary, so MOVED would be wrong (admission.go).
	waitPrimary     // The group is changing its primary (primary_change_retry.go).
	waitSeal        // The namespace is sealed for a move (placement.go).
	waitArrival     // The namespace's data or scripts have not arrived on this node (placement.go).
	waitRoom        // Keys must be evicted or expired first (eviction_wait.go).
	waitOwnWrite    // This replica has not applied a write that it has forwarded, or that WAIT has counted (session_last_write.go).
	waitExecution   // The namespace has passed its limit on execution time (execution_time.go).
	waitShare       // The namespace's other requests are using its share of the processors (execution_time.go).
	waitKeys        // The command is blocked on keys (blocking_wait.go).
	waitBackfill    // The query's index is still being built (search.go).
	waitShard       // The command has been routed to other shards, or will be again (shard_route.go).
	waitForwarded   // An event loop has forwarded the command (batcher_forward.go), or the primary may delay it (execution_time.go).

	// The remaining waits are never an outcome.

	waitPrimaryRole // A forwarded command has reached a primary that accepts no writes yet (primary_change_retry.go).
	waitReplicas    // WAIT or WAITAOF counts acknowledgements (cmd_wait.go).
	waitPrimaryCall // The command is blocked on the primary (forward_session.go).
	waitNextEpoch   // The epoch has ended before the write was confirmed (primary_change_unconfirmed_writes.go).
	waitExport      // SYNC or PSYNC waits for a slot in the node's pool of exports (cmd_sync.go).
	waitLog         // CHANGES waits for a commit, or for its turn to read the log (cmd_changes.go).
	waitChanges     // CHANGES READ has the option BLOCK (cmd_changes.go).

	stopReasons
)

func (r stopReason) isWait() bool { return r >= waitPause }

// leavesWaitToReplica reports whether a primary refuses a forwarded command for this reason, and leaves the waiting to the
// client's replica.
func (r stopReason) leavesWaitToReplica() bool {
	return r == waitPrimary || r == waitSeal || r == waitArrival
}

// stopAttempt ends the current attempt.
func (s *Session) stopAttempt(reason stopReason) { s.outcome = outcome{reason: reason} }

// stopAttemptUntil ends the current attempt, and makes the session wait until changed is closed, for at most d.
func (s *Session) stopAttemptUntil(reason stopReason, changed <-chan struct{}, d, waited time.Duration) {
	s.outcome = outcome{reason: reason, waited: waited, until: func(ctx context.Context) error { return sleep(ctx, d, changed, nil) }}
}

// attemptStopped reports whether the current attempt has stopped before a command.
func (s *Session) attemptStopped() bool { return s.outcome.reason != proceed }

// handOffTo ends the current attempt, and sends the session to the owner of the namespace that g names.
func (s *Session) handOffTo(g tenant.Grant) { s.outcome = outcome{reason: handOff, owner: &g} }

// cancelAttemptStop withdraws the outcome if it has the given reason, and reports whether it had.
func (s *Session) cancelAttemptStop(reason stopReason) bool {
	if s.outcome.reason != reason {
		return false
	}
	s.stopAttempt(proceed)
	return true
}

// requestState is what a session remembers between attempts at one request: a command, a transaction or a script. It is
// reset when the request is answered.
type requestState struct {
	since     time.Time   // When the request was first refused or redirected.
	refusedBy outage.Term // The primary that refused the last attempt.
	retriedAt time.Time   // When the last wait for a primary ended.
	backoff   retry.Backoff
	mayBlock  bool  // The request is a command such as BLPOP. It is set before each wait.
	held      bool  // The request has had to wait for a move.
	delayed   bool  // The limit on execution time has delayed the request.
	gaveUp    Error // The reply to the request, once it has waited for too long.

	long         bool // The request runs without a budget of work.
	keepsPacked  bool // An earlier attempt has exceeded the quota after spreading a collection that could have stayed packed.
	ratesCharged bool // An earlier attempt has been charged to the rate limits.

	steps    searchcmd.Steps
	counters *info.Counters // For INFO in a sharded namespace, once the Router has collected them.

	// blockedSince is when a blocking command began to wait. args are its arguments, with XREAD's $ replaced by the ID
	// that it stood for at that time.
	blockedSince time.Time
	args         [][]byte

	// scriptFlags are the flags that a restarted script turned out to need. The cached Script records them too, but may
	// be evicted before the next attempt.
	scriptFlags family.Flags
	ownBatch    bool // The request must be tried again by itself: off the event loop and, if it is a script, in a batch of its own.
	exclusive   bool // A command has met store.ErrLockTaken, so the next batch locks the whole shard.
	// lockFreed is set when a batch gives up waiting for a lock that a script holds. It is closed once the lock is free.
	lockFreed <-chan struct{}
}

// waited returns the time since the request was first refused or redirected, which is now if this is the first time.
func (r *requestState) waited(now time.Time) time.Duration {
	if r.since.IsZero() {
		r.since = now
	}
	return now.Sub(r.since)
}

// blockedFor is like waited, for a command such as BLPOP or WAIT, whose own timeout goes on across attempts.
func (r *requestState) blockedFor(now time.Time) time.Duration {
	if r.blockedSince.IsZero() {
		r.blockedSince = now
	}
	return now.Sub(r.blockedSince)
}
