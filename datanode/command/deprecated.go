package command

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
