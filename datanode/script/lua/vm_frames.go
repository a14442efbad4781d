package lua

// executeCall executes a call instruction. For a Lua function it only pushes the frame; a Go function runs to completion.
func (t *thread) executeCall(f *frame, i instruction) error {
	slot := f.base + i.a()
	args := i.b() - 1
	if args < 0 {
		args = t.top - slot - 1
	}
	fn := t.stack[slot]
	if fn.bits != tagClosure && fn.bits != tagGo {
		if err := t.resolveCallable(slot, args, &i); err != nil {
			return err
		}
		fn, args = t.stack[slot], args+1
	}
	if fn.bits == tagGo {
		return t.callNative(fn.function(), slot, args, i.c()-1)
	}
	if i.op() == opCall {
		_, err := t.enterFunction(fn.closure(), slot, args, i.c()-1)
		return err
	}
	// A tail call reuses its caller's frame, so tail recursion needs constant stack space.
	t.closeUpvalues(f.slot)
	copy(t.stack[f.slot:], t.stack[slot:slot+1+args])
	t.popFrame()
	tails, want, entered := f.tails, f.want, f.entered
	next, err := t.enterFunction(fn.closure(), f.slot, args, want)
	if err != nil {
		return err
	}
	next.tails, next.entered = tails+1, entered
	return nil
}

// executeReturn executes a return instruction: it copies the results to the caller and pops the frame.
func (t *thread) executeReturn(f *frame, i instruction) {
	from := f.base + i.a()
	n := i.b() - 1
	if n < 0 {
		n = t.top - from
	}
	if t.open != nil {
		t.closeUpvalues(f.slot)
	}
	if n == 1 && f.want == 1 {
		t.stack[f.slot] = t.stack[from]
		t.top = f.slot + 1
	} else {
		if f.want >= 0 {
			n = min(n, f.want)
		}
		copy(t.stack[f.slot:], t.stack[from:from+n])
		t.adjustResults(f.slot, n, f.want)
	}
	t.popFrame()
}

// resolveCallable prepares to call a value that isn't a function. It puts the value's __call metamethod into the slot, and
// inserts the value as the first argument.
func (t *thread) resolveCallable(slot, args int, i *instruction) error {
	v := t.stack[slot]
	fn := t.state.metamethod(v, eventCall)
	if fn.bits != tagClosure && fn.bits != tagGo {
		if i == nil {
			return t.runtimeError("attempt to call a %s value", v.Kind())
		}
		return t.operandError("call", v, i.a())
	}
	if err := t.ensureStack(slot + 2 + args); err != nil {
		return err
	}
	copy(t.stack[slot+1:], t.stack[slot:slot+1+args])
	t.stack[slot] = fn
	return nil
}

func (t *thread) newClosure(f *frame, p *Proto) Value {
	s := t.state
	s.ids++
	_ = s.ChargeAlloc(closureBytes + 8*len(p.captures)) // The next check reports a failure.
	c := &closure{proto: p, id: s.ids}
	if len(p.captures) > 0 {
		if c.upvalues = c.few[:]; len(p.captures) > len(c.few) {
			c.upvalues = make([]*upvalue, len(p.captures))
		}
		c.upvalues = c.upvalues[:len(p.captures)]
		for i, from := range p.captures {
			if from.local {
				c.upvalues[i] = t.findUpvalue(f.base + from.index)
			} else {
				c.upvalues[i] = f.closure.upvalues[from.index]
			}
		}
	}
	return c.value()
}

func (t *thread) loadVarargs(f *frame, i instruction) error {
	at, n := f.base+i.a(), i.b()-1
	if n < 0 {
		n = f.varargs
		if err := t.ensureStack(at + n); err != nil {
			return err
		}
		t.state.steps -= n
		t.top = at + n
	}
	got := min(n, f.varargs)
	copy(t.stack[at:at+got], t.stack[f.base-f.varargs:])
	clear(t.stack[at+got : at+n])
	return nil
}

func (t *thread) storeList(f *frame, i instruction) error {
	at := f.base + i.a()
	n := i.b() - 1
	if n < 0 {
		n = t.top - at - 1
	}
	h := t.stack[at].table()
	if last := i.c() + n; last > len(h.array) {
		if err := h.resize(last, len(h.nodes)); err != nil {
			return err
		}
	}
	t.state.steps -= n
	copy(h.array[i.c():], t.stack[at+1:at+1+n])
	return nil
}

func (t *thread) prepareNumericFor(start, limit, step *Value) error {
	for _, part := range [...]struct {
		v    *Value
		name string
	}{{start, "initial value"}, {limit, "limit"}, {step, "step"}} {
		if part.v.isNumber() {
			continue
		}
		f, ok := t.state.toNumber(*part.v)
		if !ok {
			return t.runtimeError("'for' %s must be a number", part.name)
		}
		*part.v = Number(f)
	}
	*start = number(start.float() - step.float())
	return nil
}

// stepGenericFor gets the next values of a for ... in loop, and goes back to its body unless the first is nil.
func (t *thread) stepGenericFor(f *frame, a, n int) error {
	at := f.base + a
	if fn := t.stack[at]; fn.bits == tagGo && fn.function().iterator != notIterator && t.stack[at+1].bits == tagTable {
		if err := t.stepTableIterator(t.stack[at:at+3+max(n, 2)], fn.function().iterator); err != nil {
			return err
		}
		clear(t.stack[at+5 : at+3+max(n, 2)])
	} else {
		copy(t.stack[at+3:at+6], t.stack[at:at+3])
		if err := t.state.callAt(at+3, 2, n); err != nil {
			return err
		}
	}
	key := t.stack[at+3]
	if key.bits != tagNil {
		t.stack[at+2] = key
	}
	f.branch(key.bits != tagNil)
	return nil
}

// stepTableIterator performs one step of a pairs() or ipairs() loop without a function call.
func (t *thread) stepTableIterator(loop []Value, iterator iterator) error {
	h, last := loop[1].table(), loop[2]
	if iterator == iteratorNext {
		var err error
		loop[3], loop[4], err = h.Next(last)
		return err
	}
	loop[3], loop[4] = Nil, h.GetInt(int(last.float())+1)
	if loop[4].bits != tagNil {
		loop[3] = number(last.float() + 1)
	}
	return nil
}
