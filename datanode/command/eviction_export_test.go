package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/store"
)

// EvictionBytes returns the memory that the node's trackers hold.
func (e *Executor) EvictionBytes() int64 { return e.eviction.Pool().Used() }

// StallEviction keeps everybody from evicting in the session's namespace until resume is called.
func (s *Session) StallEviction() (resume func()) {
	c := s.ns.shard.cache.Load()
	_ = c.Lock(context.Background())
	return c.Unlock
}

// StaleBatch returns a function that opens the session's cache with today's view, as a delayed batch would.
func (e *Executor) StaleBatch(s *Session, data *store.Store) func() {
	st, ns := s.ns.shard, s.ns.shards.of
	return func() { e.eviction.GetOrCreateCache(&st.cache, data.Shard(st.ID), ns, st.Shard) }
}
