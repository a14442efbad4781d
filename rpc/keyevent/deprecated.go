package keyevent

// Deprecated: Use Effective.
func (c Classes) Told() Classes { return c.ZeroIfDisabled() }

// Deprecated: Use Includes.
func (c Classes) Tells(event string) bool { return c.Includes(event) }
