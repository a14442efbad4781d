package datatype

import "github.com/atolldb/atoll/datanode/store"

// Deprecated: Use Lookups.
//
//go:fix inline
type Looks = Lookups

// Deprecated: Use store.Type.Name.
//
//go:fix inline
func TypeName(t store.Type) string { return t.Name() }
