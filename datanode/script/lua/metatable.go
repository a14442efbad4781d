package lua

// event is an operation that a metatable can define.
type event uint8

const (
	eventIndex event = iota // Tables cache the absence of the first eight events, which are looked up often.
	eventNewIndex
	eventEqual
	eventLen
	eventCall
	eventMetatable
	eventTostring
	eventConcat
	eventLess
	eventLessEqual
	eventAdd // The arithmetic events are in the same order as their opcodes.
	eventSub
	eventMul
	eventDiv
	eventMod
	eventPow
	eventMinus
)

var eventNames = [...]Value{
	Constant("__index"), Constant("__newindex"), Constant("__eq"), Constant("__len"), Constant("__call"), Constant("__metatable"),
	Constant("__tostring"), Constant("__concat"), Constant("__lt"), Constant("__le"), Constant("__add"), Constant("__sub"),
	Constant("__mul"), Constant("__div"), Constant("__mod"), Constant("__pow"), Constant("__unm"),
}

var nameN = Constant("n")

const chainMax = 100 // Longest chain of __index or __newindex tables.

// metamethod returns the metatable's metamethod for an event, or Nil. The receiver may be nil.
func (t *Table) metamethod(e event) Value {
	if t == nil || e < 8 && t.absent&(1<<e) != 0 {
		return Nil
	}
	v := t.getString(eventNames[e].str())
	if v.bits == tagNil && e < 8 {
		t.absent |= 1 << e
	}
	return v
}

func (s *State) metatable(v Value) *Table {
	switch v.bits {
	case tagTable:
		return v.table().meta
	case tagString:
		return s.stringMeta
	case tagUserdata:
		return v.userdata().meta
	}
	return nil
}

func (s *State) metamethod(v Value, e event) Value { return s.metatable(v).metamethod(e) }

func (v Value) callable() bool { return v.bits == tagClosure || v.bits == tagGo }

// call1 calls a function for one result.
func (t *thread) call1(fn Value, args ...Value) (Value, error) {
	results, err := t.state.call(fn, args, 1)
	if err != nil {
		return Nil, err
	}
	return results[0], nil
}

// index is v[key] with metamethods.
func (t *thread) index(v, key Value) (Value, error) {
	for n := range chainMax {
		var next Value
		if v.bits == tagTable {
			h := v.table()
			if found := h.Get(key); found.bits != tagNil || h.meta == nil {
				return found, nil
			}
			if next = h.meta.metamethod(eventIndex); next.bits == tagNil {
				return Nil, nil
			}
		} else if next = t.state.metamethod(v, eventIndex); next.bits == tagNil {
			return Nil, t.indexError(v, n == 0)
		}
		if next.callable() {
			return t.call1(next, v, key)
		}
		v = next
	}
	return Nil, t.runtimeError("loop in gettable")
}

// setIndex is v[key] = value with metamethods.
func (t *thread) setIndex(v, key, value Value) error {
	for n := range chainMax {
		var next Value
		if v.bits == tagTable {
			h := v.table()
			if h.readonly {
				return t.withPosition(ErrReadonly)
			}
			if h.meta == nil {
				return t.withPosition(h.Set(key, value))
			}
			if next = h.meta.metamethod(eventNewIndex); next.bits == tagNil || h.Get(key).bits != tagNil {
				return t.withPosition(h.Set(key, value))
			}
		} else if next = t.state.metamethod(v, eventNewIndex); next.bits == tagNil {
			return t.indexError(v, n == 0)
		}
		if next.callable() {
			_, err := t.state.call(next, []Value{v, key, value}, 0)
			return err
		}
		v = next
	}
	return t.runtimeError("loop in settable")
}

// arithmetic is the slow path of arithmetic instructions: it handles numeric strings and metamethods.
func (t *thread) arithmetic(op operation, x, y Value) (Value, error) {
	if a, ok := t.state.toNumber(x); ok {
		if b, ok := t.state.toNumber(y); ok {
			if op == opMinus {
				return Number(-a), nil
			}
			return Number(compute(op, a, b)), nil
		}
	}
	e := eventAdd + event(op-opAdd)
	fn := t.state.metamethod(x, e)
	if fn.bits == tagNil {
		fn = t.state.metamethod(y, e)
	}
	if fn.bits == tagNil {
		return Nil, t.arithmeticError(x, y)
	}
	return t.call1(fn, x, y)
}

func (t *thread) compare(op operation, x, y Value) (bool, error) {
	switch op {
	case opEqual:
		return t.equal(x, y)
	case opLess:
		return t.less(x, y)
	}
	if x.bits == tagString && y.bits == tagString {
		t.state.steps -= int(min(x.str().len, y.str().len)) >> 6
		a, b := unlike(x.text(), y.text())
		return a <= b, nil
	}
	if x.isNumber() && y.isNumber() {
		return x.float() <= y.float(), nil
	}
	if holds, ok, err := t.callComparison(eventLessEqual, x, y); ok || err != nil {
		return holds, err
	}
	if holds, ok, err := t.callComparison(eventLess, y, x); ok || err != nil {
		return !holds, err
	}
	return false, t.compareError(x, y)
}

func (t *thread) less(x, y Value) (bool, error) {
	if x.isNumber() && y.isNumber() {
		return x.float() < y.float(), nil
	}
	if x.bits == tagString && y.bits == tagString {
		t.state.steps -= int(min(x.str().len, y.str().len)) >> 6
		a, b := unlike(x.text(), y.text())
		return a < b, nil
	}
	if holds, ok, err := t.callComparison(eventLess, x, y); ok || err != nil {
		return holds, err
	}
	return false, t.compareError(x, y)
}

// callComparison calls the comparison metamethod that both values share. ok is false if they share none.
func (t *thread) callComparison(e event, x, y Value) (holds, ok bool, err error) {
	if x.Kind() != y.Kind() {
		return false, false, nil
	}
	fn := t.state.metamethod(x, e)
	if fn.bits == tagNil || !RawEqual(fn, t.state.metamethod(y, e)) {
		return false, false, nil
	}
	v, err := t.call1(fn, x, y)
	return v.IsTruthy(), true, err
}

func (t *thread) equal(x, y Value) (bool, error) {
	if t.state.rawEqual(x, y) {
		return true, nil
	}
	if x.bits != y.bits || x.bits != tagTable && x.bits != tagUserdata {
		return false, nil
	}
	holds, _, err := t.callComparison(eventEqual, x, y)
	return holds, err
}

func (t *thread) length(v Value) (Value, error) {
	switch v.bits {
	case tagTable:
		return number(float64(v.table().Len())), nil
	case tagString:
		return number(float64(v.str().len)), nil
	}
	fn := t.state.metamethod(v, eventLen)
	if fn.bits == tagNil {
		return Nil, t.operandError("get length of", v, t.instruction().b())
	}
	return t.call1(fn, v)
}

// concat concatenates the values from stack index from to stack index to, inclusive. It may overwrite these slots.
func (t *thread) concat(from, to int) (Value, error) {
	parts := t.stack[from : to+1]
	if v, ok, err := t.state.concat(parts); ok || err != nil {
		return v, err
	}
	// Concatenate pairwise from the right, because a metamethod receives the result so far.
	for ; to > from; to-- {
		x, y := t.stack[to-1], t.stack[to]
		v, ok, err := t.state.concat(t.stack[to-1 : to+1])
		if err == nil && !ok {
			fn := t.state.metamethod(x, eventConcat)
			if fn.bits == tagNil {
				fn = t.state.metamethod(y, eventConcat)
			}
			if fn.bits == tagNil {
				return Nil, t.concatError(to - 1)
			}
			v, err = t.call1(fn, x, y)
		}
		if err != nil {
			return Nil, err
		}
		t.stack[to-1] = v
	}
	return t.stack[from], nil
}

// concat concatenates strings and numbers. ok is false if a part has any other type.
func (s *State) concat(parts []Value) (v Value, ok bool, err error) {
	const small = 512
	size := 0
	for i := range parts {
		switch {
		case parts[i].bits == tagString:
			size += int(parts[i].str().len)
		case parts[i].isNumber():
			size += numberTextMax
		default:
			return Nil, false, nil
		}
	}
	if size > StringMax {
		return Nil, false, s.kill(ErrMemory)
	}
	if size <= small {
		var buffer [small]byte
		text := buffer[:0]
		for i := range parts {
			if parts[i].bits == tagString {
				text = append(text, parts[i].text()...)
			} else {
				text = appendNumber(text, parts[i].float())
			}
		}
		return s.String(viewBytes(text)), true, nil
	}
	s.steps -= size >> 6
	b := s.NewBuffer()
	defer b.Free()
	b.Grow(size)
	for i := range parts {
		b.AppendValue(parts[i])
	}
	v, err = b.String()
	return v, err == nil, err
}
