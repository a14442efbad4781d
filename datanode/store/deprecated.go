package store

// Keeper is the former name of [CommitWaiter].
//
// Deprecated: Use CommitWaiter.
//
//go:fix inline
type Keeper = CommitWaiter

// ErrUnheard is the former name of [ErrPrimaryUnconfirmed].
//
// Deprecated: Use ErrPrimaryUnconfirmed.
var ErrUnheard = ErrPrimaryUnconfirmed

// Moment is the former name of [FreezePoint].
//
// Deprecated: Use FreezePoint.
//
//go:fix inline
type Moment = FreezePoint
