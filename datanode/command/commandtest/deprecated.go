package commandtest

import "testing"

// VisitOf is the former name of LocalPrimarySession.
//
// Deprecated: Use LocalPrimarySession.
//
//go:fix inline
type VisitOf = LocalPrimarySession

// NewStanding is the former name of NewFrozen.
//
// Deprecated: Use NewFrozen.
//
//go:fix inline
func NewStanding(tb testing.TB) *Bench { return NewFrozen(tb) }
