package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// Deprecated: Use Batcher.
//
//go:fix inline
type Joint = Batcher

// Deprecated: Use BatchResult.
//
//go:fix inline
type JointRun = BatchResult

// Deprecated: Use BatchScratch.
//
//go:fix inline
type JointScratch = BatchScratch

// Deprecated: Use StoreHandle.
//
//go:fix inline
type Lease = StoreHandle

// Deprecated: Use PrimarySession.
//
//go:fix inline
type Visit = PrimarySession

// Deprecated: Use PrimaryCallOptions.
//
//go:fix inline
type VisitOptions = PrimaryCallOptions

// Deprecated: Use ErrSessionsUnsupported.
var ErrNoVisits = ErrSessionsUnsupported

// Deprecated: Use ForwardedSession.
//
//go:fix inline
type Guest = ForwardedSession

// Deprecated: Use ForwardOrigin.
//
//go:fix inline
type ForwardSession = ForwardOrigin

// Deprecated: Use PendingCommit.
//
//go:fix inline
type Unsettled = PendingCommit

// Deprecated: Use Switchover.
//
//go:fix inline
type HandOver = Switchover

// Deprecated: Use MetricsSource.
//
//go:fix inline
type Scene = MetricsSource

// Deprecated: Use ConnLimits.
//
//go:fix inline
type Edge = ConnLimits

// Deprecated: Use FollowerFacts.
//
//go:fix inline
type SinkFacts = FollowerFacts

// Deprecated: Use PendingCommit.
//
//go:fix inline
type Unsynced = PendingCommit

// Deprecated: Use family.Spec.
//
//go:fix inline
type Spec = family.Spec

// Deprecated: Use family.Keys.
//
//go:fix inline
type KeySpec = family.Keys

// Deprecated: Use family.Flags.
//
//go:fix inline
type Flags = family.Flags

// Deprecated: Use family.Scope.
//
//go:fix inline
type Scope = family.Scope

// Deprecated: Use family.Env.
//
//go:fix inline
type FamilyEnv = family.Env

// Deprecated: Use family.NewReply.
//
//go:fix inline
func NewReply(limit int) *family.Reply { return family.NewReply(limit) }

// Deprecated: Use family.AppendDouble.
//
//go:fix inline
func AppendDouble(dst []byte, f float64) []byte { return family.AppendDouble(dst, f) }

// The flags and scopes have moved to package family.
//
// Deprecated: Use the constants of the same names in package family.
//
//go:fix inline
const (
	FlagAdmin       = family.FlagAdmin
	FlagBlocking    = family.FlagBlocking
	FlagDenyOOM     = family.FlagDenyOOM
	FlagExclusive   = family.FlagExclusive
	FlagFast        = family.FlagFast
	FlagInMulti     = family.FlagInMulti
	FlagLoading     = family.FlagLoading
	FlagNetwork     = family.FlagNetwork
	FlagNoAuth      = family.FlagNoAuth
	FlagNoMulti     = family.FlagNoMulti
	FlagNoScript    = family.FlagNoScript
	FlagNotes       = family.FlagNotes
	FlagPaid        = family.FlagPaid
	FlagPubSub      = family.FlagPubSub
	FlagReadOnly    = family.FlagReadOnly
	FlagSession     = family.FlagSession
	FlagShared      = family.FlagShared
	FlagShort       = family.FlagShort
	FlagStale       = family.FlagStale
	FlagSubscribed  = family.FlagSubscribed
	FlagWatch       = family.FlagWatch
	FlagWrite       = family.FlagWrite
	ScopeAdmin      = family.ScopeAdmin
	ScopeConnection = family.ScopeConnection
	ScopeDeny       = family.ScopeDeny
	ScopeTenant     = family.ScopeTenant
)

// Add is like Offer, but never waits for a preload. It reports whether the commands were added.
//
// Deprecated: Use Offer.
func (b *Batcher) Add(s *Session, cmds []redcon.Command) bool {
	return b.offer(s, cmds, preloadRoundsMax) == Added
}
