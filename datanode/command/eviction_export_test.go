package command

// EvictionBytes returns the memory that the node's trackers hold.
func (e *Executor) EvictionBytes() int64 { return e.eviction.pool.Used() }

// StallEviction keeps everybody from evicting in the session's namespace until resume is called.
func (s *Session) StallEviction() (resume func()) {
	c := s.ns.state.cache.Load()
	c.turn <- struct{}{}
	return func() { <-c.turn }
}
