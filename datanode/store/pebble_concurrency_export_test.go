package store

// SetProcessors makes the store see that many processors from its next measurement of the disk on.
func (s *Store) SetProcessors(n int) {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	s.lsm.compactions.processors = func() int { return n }
}

// CompactionRangeAt returns the range that Pebble would get if L0 had that many sublevels.
func (s *Store) CompactionRangeAt(sublevels int) (low, high int) {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	s.updateCompactionLimits(sublevels)
	return s.compactionConcurrency()
}
