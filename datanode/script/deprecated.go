package script

// Deprecated: Use GetOrCompile.
func (c *Cache) Take(source []byte) (*Script, error) { return c.GetOrCompile(source) }

// Deprecated: Use GetOrCompileLibrary.
func (c *Cache) TakeLibrary(sum SHA, code func() []byte) (*Script, error) {
	return c.GetOrCompileLibrary(sum, code)
}

// Deprecated: Use EvictHalf.
func (c *Cache) Halve() { c.EvictHalf() }

// Deprecated: Use ExcludeFromSharedBatches.
func (s *Script) SetAlone() { s.ExcludeFromSharedBatches() }

// Deprecated: Use ConsumeBatchExclusion.
func (s *Script) Alone() bool { return s.ConsumeBatchExclusion() }

// Deprecated: Use ReservedBytes.
func (e *Engine) Held() int { return e.ReservedBytes() }
