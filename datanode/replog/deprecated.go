package replog

// Turn is the former name of EpochStart.
//
// Deprecated: Use EpochStart.
//
//go:fix inline
type Turn = EpochStart
