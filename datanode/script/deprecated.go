package script

// Deprecated: Use GetOrCompile.
func (c *Cache) Take(source []byte) (*Script, error) { return c.GetOrCompile(source) }

// Deprecated: Use GetOrCompileLibrary.
func (c *Cache) TakeLibrary(sum SHA, code func() []byte) (*Script, error) {
	return c.GetOrCompileLibrary(sum, code)
}

// Deprecated: Use EvictHalf.
func (c *Cache) Halve() { c.EvictHalf() }

// Deprecated: Atoll measures each call instead (Execution.Work).
func (s *Script) ExcludeFromSharedBatches() { s.alone.Store(100) }

// Deprecated: Atoll measures each call instead (Execution.Work).
func (s *Script) ConsumeBatchExclusion() bool { return s.alone.Load() > 0 && s.alone.Add(-1) >= 0 }

// Deprecated: Atoll measures each call instead (Execution.Work).
func (s *Script) SetAlone() { s.ExcludeFromSharedBatches() }

// Deprecated: Atoll measures each call instead (Execution.Work).
func (s *Script) Alone() bool { return s.ConsumeBatchExclusion() }

// Deprecated: Use ReservedBytes.
func (e *Engine) Held() int { return e.ReservedBytes() }
