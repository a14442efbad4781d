package lost

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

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

// Deprecated: Use SetState.
func (l *List) Set(i int, s State) { l.SetState(i, s) }

// Deprecated: Use HandleOperatorRequest.
func (m *Manager) Serve(ctx context.Context, r *atollpb.LostRequest) (*atollpb.LostResponse, error) {
	return m.HandleOperatorRequest(ctx, r)
}

// Deprecated: Use PreserveDivergedData.
func (m *Manager) Preserve(ctx context.Context, s *store.Store, d *atollpb.FollowDecision) error {
	return m.PreserveDivergedData(ctx, s, d)
}

// Deprecated: Use MakeRoomForFullSync.
func (m *Manager) FreeSpace(need uint64) (free uint64, enough bool) {
	return m.MakeRoomForFullSync(need)
}
