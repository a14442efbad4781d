package save

import "github.com/atolldb/atoll/internal/cluster/placement"

// These methods were released through aliases of their types in other packages.

// Deprecated: Use RevisionUpperBound.
func (s *Saved) Floor() uint64 { return s.RevisionUpperBound() }

// Deprecated: Use HistoryID.
func (s *Saved) History() string { return s.HistoryID() }

// Deprecated: Use NamespaceCopyState.
func (s *Saved) Copy(namespace uint64) placement.Copy { return s.NamespaceCopyState(namespace) }

// Deprecated: Use UnknownNamespaces.
func (s *Saved) Unknown() []uint64 { return s.UnknownNamespaces() }

// Deprecated: Use CheckDiskSpace.
func (p *PointInTime) Room(bytes uint64) error { return p.CheckDiskSpace(bytes) }

// Deprecated: Use ReplayProgress.
func (p *PointInTime) Replayed() (done, total uint64) { return p.ReplayProgress() }
