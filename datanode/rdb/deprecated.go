package rdb

// Deprecated: Use HasPlausibleSize.
func (s EncodedString) Plausible(limit int) bool { return s.HasPlausibleSize(limit) }
