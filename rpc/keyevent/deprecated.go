package keyevent

// Deprecated: Use ZeroIfDisabled.
func (c Classes) Told() Classes { return c.ZeroIfDisabled() }

// Deprecated: Use Includes.
func (c Classes) Tells(event string) bool { return c.Includes(event) }
