package lua

// Deprecated: Use RecountLiveBytes.
func (s *State) Live() int { return s.RecountLiveBytes() }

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

// Deprecated: Use ArgCount.
func (c *Call) Len() int { return c.ArgCount() }

// Deprecated: Use AnyArg.
func (c *Call) Any(i int) Value { return c.AnyArg(i) }

// Deprecated: Use NumberArg.
func (c *Call) Number(i int) float64 { return c.NumberArg(i) }

// Deprecated: Use IntArg.
func (c *Call) Int(i int) int { return c.IntArg(i) }

// Deprecated: Use IntArgOr.
func (c *Call) IntOr(i, other int) int { return c.IntArgOr(i, other) }

// Deprecated: Use Int32Arg.
func (c *Call) Int32(i int) int { return c.Int32Arg(i) }

// Deprecated: Use Int32ArgOr.
func (c *Call) Int32Or(i, other int) int { return c.Int32ArgOr(i, other) }

// Deprecated: Use StringArg.
func (c *Call) Str(i int) string { return c.StringArg(i) }

// Deprecated: Use StringArgOr.
func (c *Call) StrOr(i int, other string) string { return c.StringArgOr(i, other) }

// Deprecated: Use TableArg.
func (c *Call) Table(i int) *Table { return c.TableArg(i) }

// Deprecated: Use ChargeAlloc.
func (s *State) Alloc(n int) error { return s.ChargeAlloc(n) }

// Deprecated: Use SetGlobalArray.
func (s *State) SetList(name Value, texts [][]byte) error { return s.SetGlobalArray(name, texts) }

// Deprecated: Use GetField.
func (t *Table) GetName(key string) Value { return t.GetField(key) }

// Deprecated: Use SetField.
func (t *Table) SetName(key string, value Value) error { return t.SetField(key, value) }
