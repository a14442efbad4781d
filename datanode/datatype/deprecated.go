package datatype

// Deprecated: Use Lookups.
//
//go:fix inline
type Looks = Lookups
