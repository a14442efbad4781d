package keytype

// Type was released as store.Type, with this method.

// Deprecated: Use MinFormatVersion.
func (t Type) Format() uint64 { return t.MinFormatVersion() }
