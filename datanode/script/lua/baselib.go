package lua

import (
	"fmt"
	"strings"
)

// OpenLibraries fills the globals with all libraries of this package.
func (s *State) OpenLibraries() error {
	for _, open := range []func(*State) error{openBase, openString, openTable, openMath, openCoroutine, openOS, openJSON, openPack, openStruct, openBit} {
		if err := open(s); err != nil {
			return err
		}
	}
	return nil
}

// registerLibrary registers functions as a global table, and returns it.
func (s *State) registerLibrary(name string, functions map[string]Function) (*Table, error) {
	t := s.NewTable(0, len(functions))
	if err := s.Register(t, functions); err != nil {
		return nil, err
	}
	return t, s.Globals.Set(Constant(name), t.Value())
}

func openBase(s *State) error {
	err := s.Register(s.Globals, map[string]Function{
		"assert": baseAssert, "collectgarbage": baseCollect, "error": baseError, "gcinfo": baseGCInfo, "getmetatable": baseGetMetatable,
		"ipairs": baseIpairs, "load": baseLoad, "loadstring": baseLoadString, "next": baseNext, "pairs": basePairs,
		"pcall": basePcall, "rawequal": baseRawEqual, "rawget": baseRawGet, "rawset": baseRawSet, "select": baseSelect,
		"setmetatable": baseSetMetatable, "tonumber": baseToNumber, "tostring": baseToString, "type": baseType,
		"unpack": baseUnpack, "xpcall": baseXpcall,
	})
	if err != nil {
		return err
	}
	s.next = s.Globals.GetField("next")
	s.next.function().iterator = iteratorNext
	s.ipairs = s.NewFunction("ipairs' iterator", ipairsNext)
	s.ipairs.function().iterator = iteratorIpairs
	if err := s.Globals.Set(Constant("_G"), s.Globals.Value()); err != nil {
		return err
	}
	return s.Globals.Set(Constant("_VERSION"), Constant("Lua 5.1"))
}

func baseAssert(c *Call) error {
	if c.AnyArg(1).IsTruthy() {
		return c.returnArguments(1)
	}
	message := c.StringArgOr(2, "assertion failed!")
	if c.err != nil {
		return c.err
	}
	return c.Errorf("%s", message)
}

// returnArguments returns the arguments from index i on.
func (c *Call) returnArguments(i int) error {
	if i > c.count {
		return c.Return()
	}
	return c.Return(c.thread.stack[c.base+i-1 : c.base+c.count]...)
}

func baseCollect(c *Call) error {
	option := c.StringArgOr(1, "collect")
	c.IntArgOr(2, 0)
	switch option {
	case "count":
		return c.Return(Number(float64(c.RecountLiveBytes()) / 1024))
	case "step":
		return c.Return(False) // no collection cycle has finished
	case "collect", "stop", "restart":
		return c.Return(number(0))
	case "setpause", "setstepmul":
		return c.Return(number(200))
	}
	if c.err != nil {
		return c.err
	}
	return c.ArgError(1, "invalid option '"+option+"'")
}

func baseGCInfo(c *Call) error { return c.Return(number(float64(c.RecountLiveBytes() / 1024))) }

func baseError(c *Call) error {
	v, level := c.Arg(1), c.Int32ArgOr(2, 1)
	if c.err != nil {
		return c.err
	}
	if text, ok := ToString(v); ok && level > 0 {
		v = c.formatError(c.thread.positionPrefix(level), "%s", text)
	}
	return c.Raise(v)
}

func baseGetMetatable(c *Call) error {
	meta := c.metatable(c.AnyArg(1))
	if meta == nil {
		return c.Return(Nil)
	}
	if v := meta.metamethod(eventMetatable); v.bits != tagNil {
		return c.Return(v)
	}
	return c.Return(meta.Value())
}

func baseSetMetatable(c *Call) error {
	t, meta := c.TableArg(1), c.Arg(2)
	if c.err != nil {
		return c.err
	}
	if c.count < 2 || meta.bits != tagNil && meta.bits != tagTable {
		return c.ArgError(2, "nil or table expected")
	}
	if t.meta.metamethod(eventMetatable).bits != tagNil {
		return c.Errorf("cannot change a protected metatable")
	}
	if err := t.SetMetatable(meta.AsTable()); err != nil {
		return err
	}
	return c.Return(c.Arg(1))
}

func baseRawEqual(c *Call) error { return c.Return(Bool(c.rawEqual(c.AnyArg(1), c.AnyArg(2)))) }

func baseRawGet(c *Call) error { return c.Return(c.TableArg(1).Get(c.AnyArg(2))) }

func baseRawSet(c *Call) error {
	t, key, value := c.TableArg(1), c.AnyArg(2), c.AnyArg(3)
	if c.err != nil {
		return c.err
	}
	if err := t.Set(key, value); err != nil {
		return err
	}
	return c.Return(c.Arg(1))
}

func baseNext(c *Call) error {
	t := c.TableArg(1)
	if c.err != nil {
		return c.err
	}
	key, value, err := t.Next(c.Arg(2))
	if err != nil {
		return err
	}
	if key.bits == tagNil {
		return c.Return(Nil)
	}
	return c.Return(key, value)
}

func basePairs(c *Call) error {
	c.TableArg(1)
	return c.Return(c.next, c.Arg(1), Nil)
}

func baseIpairs(c *Call) error {
	c.TableArg(1)
	return c.Return(c.ipairs, c.Arg(1), number(0))
}

func ipairsNext(c *Call) error {
	i := c.Int32Arg(2) + 1
	v := c.TableArg(1).GetInt(i)
	if c.err == nil && v.bits == tagNil {
		return c.Return()
	}
	return c.Return(number(float64(i)), v)
}

func baseLoadString(c *Call) error {
	source := c.StringArg(1)
	name := c.StringArgOr(2, source)
	if c.err != nil {
		return c.err
	}
	return c.loadChunk(source, name)
}

func baseLoad(c *Call) error {
	name, reader := c.StringArgOr(2, "=(load)"), c.functionArg(1)
	if c.err != nil {
		return c.err
	}
	b := c.NewBuffer()
	defer b.Free()
	for {
		piece, err := c.Call1(reader)
		if err != nil {
			return c.returnLoadError(err)
		}
		if text, ok := piece.AsString(); piece.bits == tagNil || ok && text == "" {
			break
		}
		if !b.AppendValue(piece) {
			return c.returnLoadError(c.Errorf("reader function must return a string"))
		}
		if b.Err() != nil {
			return b.Err()
		}
	}
	source, err := b.String()
	if err != nil {
		return err
	}
	c.PinValue(source)
	defer c.UnpinValue()
	return c.loadChunk(source.text(), name)
}

// returnLoadError returns nil and the error message to the script, if the error is one that scripts can catch.
func (c *Call) returnLoadError(err error) error {
	v, ok := c.catchableValue(err)
	if !ok {
		return err
	}
	return c.Return(Nil, v)
}

// stepsPerToken is the approximate cost of compiling one token.
const stepsPerToken = 20

func (c *Call) loadChunk(source, name string) error {
	if err := c.ChargeSteps(len(source) >> 2); err != nil {
		return err
	}
	if err := c.ChargeAlloc(len(name)); err != nil {
		return err
	}
	held := 0 // The function isn't reachable yet, so a heap walk wouldn't count it.
	p, err := compile(source, cloneText(name), c.natives, func(tokens, bytes int) error {
		if err := c.ChargeTemporary(bytes); err != nil {
			return err
		}
		held += bytes
		return c.ChargeSteps(tokens * stepsPerToken)
	})
	_ = c.ChargeTemporary(-held) // Releasing memory never fails.
	if err != nil {
		return c.returnLoadError(err)
	}
	p.chargeToState()
	p.loaded += len(name)
	if err := c.ChargeAlloc(p.Size() + len(name)); err != nil {
		return err
	}
	return c.Return(c.NewClosure(p))
}

func baseToNumber(c *Call) error {
	base := c.Int32ArgOr(2, 10)
	if base == 10 {
		if f, ok := c.toNumber(c.AnyArg(1)); ok {
			return c.Return(Number(f))
		}
		return c.Return(Nil)
	}
	text := c.StringArg(1)
	c.steps -= len(text) >> 2
	if c.err != nil {
		return c.err
	}
	if base < 2 || base > 36 {
		return c.ArgError(2, "base out of range")
	}
	if n, ok := parseInteger(text, uint64(base)); ok {
		return c.Return(Number(float64(n)))
	}
	return c.Return(Nil)
}

func baseToString(c *Call) error {
	return c.returnOrError(c.ToText(c.AnyArg(1)))
}

// ToText implements tostring. It returns the result of __tostring, which need not be a string, or else the value's
// default text.
func (s *State) ToText(v Value) (Value, error) {
	if fn := s.metamethod(v, eventTostring); fn.bits != tagNil {
		return s.running.call1(fn, v)
	}
	switch v.bits {
	case tagString:
		return v, nil
	case tagNil:
		return textNil, nil
	case tagTrue:
		return textTrue, nil
	case tagFalse:
		return textFalse, nil
	case tagUserdata:
		return s.String("userdata: " + v.userdata().Name), nil
	}
	if text, ok := ToString(v); ok {
		return s.String(text), nil
	}
	return s.String(fmt.Sprintf("%s: 0x%012x", v.Kind(), uint64(v.id())<<4)), nil
}

var textNil, textTrue, textFalse = Constant("nil"), Constant("true"), Constant("false")

// id returns a number that identifies an object within its state.
func (v Value) id() uint32 {
	switch v.bits {
	case tagTable:
		return v.table().id
	case tagClosure:
		return v.closure().id
	case tagGo:
		return v.function().id
	case tagUserdata:
		return v.userdata().id
	}
	return v.thread().id
}

var kindTexts = [...]Value{
	textNil, Constant("boolean"), Constant("number"), Constant("string"), Constant("table"), Constant("function"),
	Constant("userdata"), Constant("thread"),
}

func baseType(c *Call) error { return c.Return(kindTexts[c.AnyArg(1).Kind()]) }

const resultsMax = 8000 // Most results of a Go function, as in C Lua.

func baseUnpack(c *Call) error {
	t := c.TableArg(1)
	from, to := c.Int32ArgOr(2, 1), 0
	if c.Arg(3).IsNil() {
		to = t.Len()
	} else {
		to = c.Int32Arg(3)
	}
	if c.err != nil || from > to {
		return c.Return()
	}
	n := to - from + 1
	if n+c.count > resultsMax {
		return c.Errorf("too many results to unpack")
	}
	at := c.base - 1
	if err := c.thread.ensureStack(at + n); err != nil {
		return err
	}
	for i := range n {
		c.thread.stack[at+i] = t.GetInt(from + i)
	}
	c.results = n
	return c.ChargeSteps(n)
}

func baseSelect(c *Call) error {
	if text, ok := c.Arg(1).AsString(); ok && strings.HasPrefix(text, "#") {
		return c.Return(number(float64(c.count - 1)))
	}
	i := c.Int32Arg(1)
	if c.err != nil {
		return c.err
	}
	if i < 0 {
		i += c.count
	} else {
		i = min(i, c.count)
	}
	if i < 1 {
		return c.ArgError(1, "index out of range")
	}
	return c.returnArguments(i + 1)
}

func basePcall(c *Call) error {
	if c.AnyArg(1); c.err != nil {
		return c.err
	}
	t, level := c.thread, c.saveCallStack()
	if err := c.callAt(c.base, c.count-1, -1); err != nil {
		return c.returnCaughtError(level, err)
	}
	t.stack[c.base-1] = True // right before the results
	c.results = 1 + t.top - c.base
	return nil
}

// returnCaughtError returns false and the error value to the script, if the error is one that scripts can catch.
func (c *Call) returnCaughtError(l level, err error) error {
	v, ok := c.catchableValue(err)
	if !ok {
		return err
	}
	c.unwind(l)
	if c.Caught != nil {
		return c.Return(append([]Value{False}, c.Caught(v)...)...)
	}
	return c.Return(False, v)
}

func baseXpcall(c *Call) error {
	if c.AnyArg(2); c.err != nil {
		return c.err
	}
	level := c.saveCallStack()
	results, err := c.Call(c.Arg(1))
	if err == nil {
		return c.Return(append([]Value{True}, results...)...)
	}
	// The handler runs before the stack is unwound. If the handler itself fails, it is called again with the new error.
	handler := c.Arg(2)
	for tries := c.natives; tries < nativeCallsMax; tries++ {
		v, ok := c.catchableValue(err)
		if !ok {
			return err
		}
		if v, err = c.Call1(handler, v); err == nil {
			c.unwind(level)
			return c.Return(False, v)
		}
	}
	return c.returnCaughtError(level, errHandling)
}
