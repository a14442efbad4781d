package lua

// Deprecated: Use LiveBytes.
func (s *State) Live() int { return s.LiveBytes() }

// Deprecated: Use ChargeSteps.
func (s *State) Steps(n int) error { return s.ChargeSteps(n) }

// Deprecated: Use ChargeTemporary.
func (s *State) Hold(n int) error { return s.ChargeTemporary(n) }

// Deprecated: Use EnterRecursion.
func (s *State) Nest(depth int) error { return s.EnterRecursion(depth) }

// Deprecated: Use IsTruthy.
func (v Value) Truth() bool { return v.IsTruthy() }

// Deprecated: Use AppendByte.
func (b *Buffer) Byte(c byte) { b.AppendByte(c) }

// Deprecated: Use AppendString.
func (b *Buffer) Text(text string) { b.AppendString(text) }

// Deprecated: Use AppendRune.
func (b *Buffer) Rune(r rune) { b.AppendRune(r) }

// Deprecated: Use AppendValue.
func (b *Buffer) Value(v Value) bool { return b.AppendValue(v) }

// Deprecated: Use SetBytes.
func (b *Buffer) Take(bytes []byte) { b.SetBytes(bytes) }

// Deprecated: Use PinValue.
func (s *State) Anchor(v Value) { s.PinValue(v) }

// Deprecated: Use UnpinValue.
func (s *State) Unanchor() { s.UnpinValue() }

// Deprecated: Use FinishSetup.
func (s *State) Seal(given ...Value) { s.FinishSetup(given...) }

// Deprecated: Use StringFromBytes.
func (s *State) Bytes(text []byte) Value { return s.StringFromBytes(text) }

// Deprecated: Use NewClosure.
func (s *State) Function(p *Proto) Value { return s.NewClosure(p) }

// Deprecated: Use NewBuffer.
func (s *State) Buffer() Buffer { return s.NewBuffer() }

// Deprecated: Use FirstArgError.
func (c *Call) Err() error { return c.FirstArgError() }
