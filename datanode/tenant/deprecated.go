package tenant

import (
	"time"

	"github.com/atolldb/atoll/rpc/guess"
)

// Deprecated: Use guess.Guard.
type Guard = guess.Guard

// Deprecated: Use guess.NewGuard.
func NewGuard() *Guard { return guess.NewGuard() }

// Deprecated: Use guess.Source.
func Source(remote string) string { return guess.Source(remote) }

// Heard returns when a metadata node was last heard, or when the views were opened.
//
// Deprecated: Use Silence, which doesn't depend on the wall clock.
func (s *Views) Heard() time.Time { return time.Now().Add(-s.Silence()) }
