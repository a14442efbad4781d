package commandtest

import "testing"

// Deprecated: Use LocalPrimarySession.
//
//go:fix inline
type VisitOf = LocalPrimarySession

// Deprecated: Use NewFrozen.
//
//go:fix inline
func NewStanding(tb testing.TB) *Bench { return NewFrozen(tb) }
