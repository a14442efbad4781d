package command

// EvictionBytes returns the memory that the node's trackers hold.
func (e *Executor) EvictionBytes() int64 { return e.eviction.pool.Used() }

// StallEviction keeps everybody from evicting in the session's namespace until resume is called.
func (s *Session) StallEviction() (resume func()) {
	c := s.ns.state.cache.Load()
	c.evictLock <- struct{}{}
	return func() { <-c.evictLock }
}

// StaleBatch returns a function that opens the session's cache with today's view, as a delayed batch would.
func (e *Executor) StaleBatch(s *Session) func() {
	st, data, ns := s.ns.state, s.ns.state.cache.Load().data, s.ns.rules.of
	return func() { e.cacheOf(st, data, ns) }
}
