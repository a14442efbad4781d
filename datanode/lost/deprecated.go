package lost

import "time"

// Deprecated: Use Summary.
//
//go:fix inline
type About = Summary

// Deprecated: Use Position.
//
//go:fix inline
type Place = Position

// Deprecated: Use Change.
//
//go:fix inline
type What = Change

// Deprecated: Use Restored.
//
//go:fix inline
const Back = Restored

// Deprecated: Use KeyCount.
func (m *Manager) Keys() uint64 { return m.KeyCount() }

// Deprecated: Use RunMaintenance.
func (m *Manager) Tidy(now time.Time, short bool) { m.RunMaintenance(now, short) }

// Deprecated: Use UnchangedHashes.
func (l *List) Hashes() []uint64 { return l.UnchangedHashes() }

// Deprecated: Use MarkUnchangedKeys.
func (l *List) Mark(s State, in func(hash uint64) bool) { l.MarkUnchangedKeys(s, in) }
