package lua

import "math"

// Call is one call of a Go function from Lua. It provides the arguments, and the methods to return results, raise
// errors and call Lua functions. It is valid until the function returns.
//
// The typed argument accessors (NumberArg, StringArg, TableArg) record the first error and return a zero value. A function can
// therefore read all its arguments and check Err once, before it has any effect. Return checks Err too.
type Call struct {
	*State
	thread  *thread
	base    int // stack index of the first argument
	count   int // of arguments
	results int // number of results that Return stored, starting at the function's slot
	err     error
}

// ArgCount returns the number of arguments.
func (c *Call) ArgCount() int { return c.count }

// ResultsIgnored reports whether the call is a statement, whose results the script drops.
func (c *Call) ResultsIgnored() bool { return c.thread.frame.want == 0 }

// Arg returns an argument, or Nil if it is missing. Arguments are numbered from 1.
func (c *Call) Arg(i int) Value {
	if uint(i-1) < uint(c.count) {
		return c.thread.stack[c.base+i-1]
	}
	return Nil
}

// FirstArgError returns the error for the first argument that had the wrong type.
func (c *Call) FirstArgError() error { return c.err }

// AnyArg returns a required argument of any type, including nil.
func (c *Call) AnyArg(i int) Value {
	if i > c.count {
		c.fail(c.ArgError(i, "value expected"))
	}
	return c.Arg(i)
}

// NumberArg returns an argument that is a number or a string that converts to one.
func (c *Call) NumberArg(i int) float64 {
	v := c.Arg(i)
	if v.isNumber() {
		return v.float()
	}
	f, ok := c.toNumber(v)
	if !ok {
		c.fail(c.typeError(i, "number"))
	}
	return f
}

// IntArg is Number without its fraction, as C casts it.
func (c *Call) IntArg(i int) int { return ToInt(c.NumberArg(i)) }

// IntArgOr is IntArg, or other where the argument is nil or missing.
func (c *Call) IntArgOr(i, other int) int {
	if c.Arg(i).IsNil() {
		return other
	}
	return c.IntArg(i)
}

// Int32Arg is like IntArg, but truncates to 32 bits as luaL_checkint does.
func (c *Call) Int32Arg(i int) int { return int(int32(c.IntArg(i))) }

// Int32ArgOr is Int32Arg, or other where the argument is nil or missing.
func (c *Call) Int32ArgOr(i, other int) int {
	if c.Arg(i).IsNil() {
		return other
	}
	return c.Int32Arg(i)
}

// StringArg returns the text of an argument that is a string or a number.
func (c *Call) StringArg(i int) string {
	v := c.Arg(i)
	if v.bits == tagString {
		return v.text()
	}
	text, ok := ToString(v)
	if !ok {
		c.fail(c.typeError(i, "string"))
	}
	return text
}

// StringArgOr is StringArg, or other where the argument is nil or missing.
func (c *Call) StringArgOr(i int, other string) string {
	if c.Arg(i).IsNil() {
		return other
	}
	return c.StringArg(i)
}

// TableArg returns an argument that is a table. For any other type it returns an empty table and sets FirstArgError.
func (c *Call) TableArg(i int) *Table {
	if t := c.Arg(i).AsTable(); t != nil {
		return t
	}
	c.fail(c.typeError(i, "table"))
	return &Table{state: c.State, readonly: true}
}

func (c *Call) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// ArgError returns the error for a bad argument, as C Lua words it: "bad argument #1 to 'insert' (...)".
func (c *Call) ArgError(i int, why string) error {
	kind, name := c.thread.calledName(c.thread.frame)
	if kind == "method" {
		if i--; i == 0 {
			return c.Errorf("calling '%s' on bad self (%s)", name, why)
		}
	}
	if name == "" {
		name = "?"
	}
	return c.Errorf("bad argument #%d to '%s' (%s)", i, name, why)
}

func (c *Call) typeError(i int, want string) error {
	got := "no value"
	if i <= c.count {
		got = c.Arg(i).Kind().String()
	}
	return c.ArgError(i, want+" expected, got "+got)
}

// Errorf returns an error whose text begins with the position of the caller, as luaL_error does.
func (c *Call) Errorf(format string, args ...any) error {
	return c.Raise(c.formatError(c.thread.positionPrefix(1), format, args...))
}

// Raise returns an error with any value, which pcall returns as it is.
func (c *Call) Raise(v Value) error { return &Error{Value: v} }

// Return sets the function's results, and must be its last action: return c.Return(v). If an argument was invalid, it
// returns that error instead.
func (c *Call) Return(results ...Value) error {
	if c.err != nil {
		return c.err
	}
	at := c.base - 1
	if err := c.thread.ensureStack(at + len(results)); err != nil {
		return err
	}
	stack := c.thread.stack[at : at+len(results)]
	for i := range results { //nolint:staticcheck // there is nearly always one, for which copy takes longer
		stack[i] = results[i]
	}
	c.results = len(results)
	return nil
}

// returnOrError returns v to the script, unless err is set.
func (c *Call) returnOrError(v Value, err error) error {
	if err != nil {
		return err
	}
	return c.Return(v)
}

// Call calls a function, or a value with a __call metamethod. The results are valid until the next call.
func (c *Call) Call(f Value, args ...Value) ([]Value, error) {
	return c.State.call(f, args, -1)
}

// Call1 calls a function for its first result, or Nil.
func (c *Call) Call1(f Value, args ...Value) (Value, error) {
	return c.thread.call1(f, args...)
}

// ToInt truncates as C does on x86: a value outside the range of int64 becomes math.MinInt64.
func ToInt(f float64) int {
	if f >= math.MinInt64 && f < math.MaxInt64 {
		return int(f)
	}
	return math.MinInt64
}
