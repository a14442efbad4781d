package replog

// Deprecated: Use EpochStart.
//
//go:fix inline
type Turn = EpochStart
