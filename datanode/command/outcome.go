package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
)

// outcome says why the last attempt at a session's commands has stopped, and so what Execute does next. The command at
// which it has stopped has had no effect and has no reply.
type outcome struct {
	reason stopReason
	owner  *tenant.Grant // For handOff: the session goes to the owner of this grant's namespace.
}

// stopReason is the kind of an outcome.
type stopReason uint8

const (
	proceed stopReason = iota // Nothing stands in the way of the next command.
	replan                    // The command must be admitted and planned again.
	handOff                   // The session must continue on another node.

	waitPrimary // The group is changing its primary (primary_change_retry.go).
	waitSeal    // The namespace is sealed for a move (placement.go).
	waitArrival // The namespace's data has not arrived on this node (placement.go).
	waitRoom    // Keys must be evicted or expired first (eviction_wait.go).
	waitKeys    // The command is blocked on keys (blocking_wait.go).
)

// stop ends the current attempt.
func (s *Session) stop(reason stopReason) { s.outcome = outcome{reason: reason} }

// stopped reports whether the current attempt has stopped before a command.
func (s *Session) stopped() bool { return s.outcome.reason != proceed }

// handOffTo ends the current attempt, and sends the session to the owner of the namespace that g names.
func (s *Session) handOffTo(g tenant.Grant) { s.outcome = outcome{reason: handOff, owner: &g} }

// cancelStop withdraws the outcome if it has the given reason, and reports whether it had.
func (s *Session) cancelStop(reason stopReason) bool {
	if s.outcome.reason != reason {
		return false
	}
	s.stop(proceed)
	return true
}

// requestState is what a session remembers between attempts at one request: a command, a transaction or a script. It is
// reset when the request is answered.
type requestState struct {
	since     time.Time   // When the request was first refused or redirected.
	refusedBy primaryTerm // The primary that refused the last attempt.
	backoff   retry.Backoff
	held      bool  // The request has had to wait for a move.
	gaveUp    Error // The reply to the request, once it has waited for too long.

	// blockedSince is when a blocking command began to wait. args are its arguments, with XREAD's $ replaced by the ID
	// that it stood for at that time.
	blockedSince time.Time
	args         [][]byte

	// scriptFlags are the flags that a restarted script turned out to need. The cached Script records them too, but may
	// be evicted before the next attempt.
	scriptFlags family.Flags
	ownBatch    bool // The last batch was abandoned, so the next script must not share its batch.
	// lockFreed is set when a batch gives up waiting for a lock that a script holds. It is closed once the lock is free.
	lockFreed <-chan struct{}
}
