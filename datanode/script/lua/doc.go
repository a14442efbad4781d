// Package lua is a Lua 5.1 interpreter that matches the Lua of Redis scripts, with limits on steps and memory. It has
// no Redis commands itself, and imports only the standard library.
//
// # Running
//
// Compile turns a source into a Proto, which is immutable, so any number of states can run it at once. A State is an
// interpreter with its own globals:
//
//	s, keys := lua.New(), lua.Constant("KEYS")
//	if err := s.OpenLibraries(); err != nil { ... }
//	s.FinishSetup(keys)
//	p, err := lua.Compile("return 1 + 1", "@user_script")
//	err = s.SetGlobalArray(keys, [][]byte{[]byte("a key")})
//	results, err := s.Run(p, lua.Limits{Steps: 1e9, Bytes: 64 << 20})
//	s.Reset()
//
// FinishSetup makes all libraries read-only for scripts, and Reset cheaply returns a sealed state to that point, so states can
// be pooled. Stop ends a running script from any goroutine.
//
// The embedding package adds its own functions before FinishSetup, with NewTable, Register and SetGlobal. After each Reset it
// sets the per-script globals with SetGlobal, or with SetGlobalArray for arrays of strings; their names are passed to FinishSetup.
// Run fails with an *Error that the script raised, which includes the position, or with a *Killed.
//
// # Functions in Go
//
// A Function reads its arguments from its Call, and ends with Return:
//
//	func repeat(c *lua.Call) error {
//		text, n := c.Str(1), c.Int(2)
//		if c.Err() != nil {
//			return c.Err()
//		}
//		b := c.Buffer()
//		defer b.Free()
//		for range n {
//			if err := c.ChargeSteps(1 + len(text)>>6); err != nil {
//				return err
//			}
//			b.AppendString(text)
//		}
//		v, err := b.String()
//		if err != nil {
//			return err
//		}
//		return c.Return(v)
//	}
//
// Such a function must follow these rules:
//
//   - Call Lua functions with Call and Call1. Run is only for starting a script.
//   - Reading an invalid argument records an error and returns a zero value. Check Err before the first side effect.
//     Return checks it too.
//   - Every loop whose length depends on the arguments must call ChargeSteps and return its error, because that is how a
//     script is stopped. A step is a few nanoseconds of work, or 64 bytes copied or compared.
//   - Charge memory before allocating it. String, NewTable, Table.Set and Buffer do so themselves. Charge any other
//     memory that grows with the arguments with ChargeTemporary, and release it afterwards. Pass a table to PinValue while it is
//     being filled and the script can't reach it yet.
//   - A recursion whose depth depends on the arguments must call EnterRecursion at each level.
//   - String copies its argument, so a short substring never keeps a long string alive. Str and AsString return the
//     value's own bytes, which stay valid as long as they are referenced.
//   - Compare values with RawEqual. Get and Set access tables without metamethods.
//   - An error from Errorf begins with the caller's position, as with luaL_error. Any other Go error becomes a Lua
//     error with the same text. Return errors from Call, ChargeSteps, Set and similar methods unchanged, so that a Killed
//     propagates.
//
// Each library takes one or two files, with an open function that registers its table. See baselib.go and tablelib.go.
package lua
