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
