package datatype

// Looks is the former name of Lookups.
//
// Deprecated: Use Lookups.
//
//go:fix inline
type Looks = Lookups
