// Package lua runs Lua 5.1 as Redis' scripts know it, within bounds of steps and memory. It knows nothing of Redis, and imports only
// the standard library.
//
// # Running
//
// Compile makes a Proto of a source. It never changes, and any number of states run it at once. A State is a world of globals:
//
//	s, keys := lua.New(), lua.Constant("KEYS")
//	if err := s.OpenLibraries(); err != nil { ... }
//	s.Seal(keys)
//	p, err := lua.Compile("return 1 + 1", "@user_script")
//	err = s.SetList(keys, [][]byte{[]byte("a key")})
//	results, err := s.Run(p, lua.Limits{Steps: 1e9, Bytes: 64 << 20})
//	s.Reset()
//
// Seal makes all libraries read-only for scripts, and Reset brings a sealed state back to that moment at little cost, so states are
// pooled. Stop ends a running script from any goroutine.
//
// The embedding package adds its own functions before Seal, with NewTable, Register and SetGlobal, and what one script needs after each
// Reset, with SetGlobal, or SetList for texts. The names of these are given to Seal. An error of Run is an *Error that the script raised,
// with the place in it, or a *Killed.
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
//			if err := c.Steps(1 + len(text)>>6); err != nil {
//				return err
//			}
//			b.Text(text)
//		}
//		v, err := b.String()
//		if err != nil {
//			return err
//		}
//		return c.Return(v)
//	}
//
// What such a function must hold to:
//
//   - Lua functions are called with Call and Call1. Run is for the outside.
//   - A bad argument is remembered, and zero comes in its place. Look at Err before the first effect; Return looks at it by itself.
//   - Every loop whose length depends on arguments calls Steps, and returns its error: it is how a script is ended. A step is what
//     takes some nanoseconds, or 64 bytes that are copied or compared.
//   - Bytes are counted before they are allocated. String, NewTable, Table.Set and Buffer do it. What else may grow with the
//     arguments is announced with Hold, and given back. A table that is being filled, and that no script can reach yet, is given to Anchor.
//   - A recursion whose depth depends on arguments calls Nest at each level.
//   - Text that String gets is copied, so a short piece never keeps a long string alive. Text that Str and AsString return is the
//     value's own, and valid as long as somebody holds it.
//   - Values are compared with RawEqual. Tables are read and written raw, by Get and Set.
//   - An error made with Errorf begins with the caller's position, as luaL_error's do; any other becomes a Lua error with its text.
//     Errors that Call, Steps, Set and others return are returned as they are: a Killed must get through.
//
// Each library is a file or two of this package: an Open function that registers its table. See baselib.go, tablelib.go.
package lua
