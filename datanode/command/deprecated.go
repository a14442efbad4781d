package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
)

// Joint is the former name of Batcher.
//
// Deprecated: Use Batcher.
//
//go:fix inline
type Joint = Batcher

// JointRun is the former name of BatchResult.
//
// Deprecated: Use BatchResult.
//
//go:fix inline
type JointRun = BatchResult

// JointScratch is the former name of BatchScratch.
//
// Deprecated: Use BatchScratch.
//
//go:fix inline
type JointScratch = BatchScratch

// Lease is the former name of StoreHandle.
//
// Deprecated: Use StoreHandle.
//
//go:fix inline
type Lease = StoreHandle

// Visit is the former name of PrimarySession.
//
// Deprecated: Use PrimarySession.
//
//go:fix inline
type Visit = PrimarySession

// VisitOptions is the former name of PrimaryCallOptions.
//
// Deprecated: Use PrimaryCallOptions.
//
//go:fix inline
type VisitOptions = PrimaryCallOptions

// ErrNoVisits is the former name of ErrSessionsUnsupported.
//
// Deprecated: Use ErrSessionsUnsupported.
var ErrNoVisits = ErrSessionsUnsupported

// Guest is the former name of ForwardedSession.
//
// Deprecated: Use ForwardedSession.
//
//go:fix inline
type Guest = ForwardedSession

// ForwardSession is the former name of ForwardOrigin.
//
// Deprecated: Use ForwardOrigin.
//
//go:fix inline
type ForwardSession = ForwardOrigin

// Unsettled is the former name of PendingCommit.
//
// Deprecated: Use PendingCommit.
//
//go:fix inline
type Unsettled = PendingCommit

// Survive is the former name of SurviveEpochChange.
//
// Deprecated: Use SurviveEpochChange.
//
//go:fix inline
func Survive(all []*PendingCommit) bool { return SurviveEpochChange(all) }

// HandOver is the former name of Switchover.
//
// Deprecated: Use Switchover.
//
//go:fix inline
type HandOver = Switchover

// Scene is the former name of MetricsSource.
//
// Deprecated: Use MetricsSource.
//
//go:fix inline
type Scene = MetricsSource

// Edge is the former name of ConnLimits.
//
// Deprecated: Use ConnLimits.
//
//go:fix inline
type Edge = ConnLimits

// SinkFacts is the former name of FollowerFacts.
//
// Deprecated: Use FollowerFacts.
//
//go:fix inline
type SinkFacts = FollowerFacts

// Unsynced is the former name of PendingCommit.
//
// Deprecated: Use PendingCommit.
//
//go:fix inline
type Unsynced = PendingCommit

// Spec is the former name of family.Spec.
//
// Deprecated: Use family.Spec.
//
//go:fix inline
type Spec = family.Spec

// KeySpec is the former name of family.Keys.
//
// Deprecated: Use family.Keys.
//
//go:fix inline
type KeySpec = family.Keys

// Flags is the former name of family.Flags.
//
// Deprecated: Use family.Flags.
//
//go:fix inline
type Flags = family.Flags

// Scope is the former name of family.Scope.
//
// Deprecated: Use family.Scope.
//
//go:fix inline
type Scope = family.Scope

// FamilyEnv is the former name of family.Env.
//
// Deprecated: Use family.Env.
//
//go:fix inline
type FamilyEnv = family.Env

// NewReply is the former name of family.NewReply.
//
// Deprecated: Use family.NewReply.
//
//go:fix inline
func NewReply(limit int) *family.Reply { return family.NewReply(limit) }

// AppendDouble is the former name of family.AppendDouble.
//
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
