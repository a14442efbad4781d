package lua

// thread is a coroutine, or the main program: a stack of values, and the frames of the functions that run on it.
type thread struct {
	state   *State
	stack   []Value
	frame   *frame // the running function's frame
	root    frame  // sentinel below the first frame
	open    *upvalue
	top     int  // end of the results of the last call that returned a variable number
	used    int  // high-water mark of the stack, which always has window more slots
	depth   int  // frames in use
	limit   int  // limit of depth
	full    bool // a stack overflow error is being handled; its handlers may exceed limit
	natives int  // nested calls through Go when it was resumed
	status  status
	resumer *thread
	id      uint32
	mark    uint32
}

// frame is the call frame of a running function. Frames form a linked list and are reused, so pointers to them stay
// valid.
type frame struct {
	prev, next *frame
	closure    *closure // nil for a function in Go
	slot       int      // stack index of the function, where its results go
	base       int      // stack index of its first register or argument
	top        int      // end of the stack slots that it uses
	pc         int      // next instruction
	want       int      // results that the caller takes, or -1 for all
	tails      int      // number of frames that tail calls have replaced
	varargs    int      // arguments beyond the named ones, below base
	entered    bool     // called from Go, so the interpreter loop returns when this frame does
}

type closure struct {
	proto    *Proto
	upvalues []*upvalue
	few      [2]*upvalue // inline storage for up to two upvalues, which saves an allocation
	id       uint32
	mark     uint32
}

// upvalue is a variable that a closure has captured. It is open (points into the stack) while the variable is in scope,
// and closed (holds the value itself) afterwards.
type upvalue struct {
	value  *Value
	closed Value
	thread *thread // While open, the thread whose stack it points into and keeps alive; nil once closed.
	next   *upvalue
	index  int32 // in the stack
	mark   uint32
}

const (
	window      = 256 // Registers that the interpreter loop can address above a frame's base, used or not.
	firstStack  = 64
	frameBytes  = 112
	threadBytes = 256
)

func newThread(s *State) *thread {
	s.ids++
	t := &thread{state: s, id: s.ids, limit: callsFirst, stack: make([]Value, firstStack+window)}
	t.frame = &t.root
	return t
}

// ensureStack grows the stack to hold the values below index end, plus window more slots.
func (t *thread) ensureStack(end int) error {
	if end <= t.used {
		return nil
	}
	if end+window > len(t.stack) {
		size := max(2*len(t.stack), end+2*window)
		if err := t.state.ChargeAlloc(size * valueBytes); err != nil {
			return err
		}
		t.state.bytes -= len(t.stack) * valueBytes
		stack := make([]Value, size)
		copyValues(stack, t.stack)
		t.stack = stack
		for u := t.open; u != nil; u = u.next {
			u.value = &stack[u.index]
		}
	}
	t.used = end
	return nil
}

// pushFrame adds a frame for a function whose slot and arguments are in the stack.
func (t *thread) pushFrame() (*frame, error) {
	if t.depth >= t.limit {
		if t.depth >= 2*t.limit {
			return nil, errHandling
		}
		if !t.full {
			t.full = true
			return nil, t.runtimeError("stack overflow")
		}
	}
	f := t.frame.next
	if f == nil {
		if err := t.state.ChargeAlloc(frameBytes); err != nil {
			return nil, err
		}
		f = &frame{prev: t.frame}
		t.frame.next = f
	}
	t.depth++
	t.frame = f
	return f, nil
}

func (t *thread) popFrame() {
	t.depth--
	t.frame = t.frame.prev
}

// enterFunction begins a Lua function whose slot and arguments are in the stack.
func (t *thread) enterFunction(c *closure, slot, args, want int) (*frame, error) {
	p := c.proto
	base := slot + 1
	if p.vararg {
		base += args
	}
	if base+p.registers > t.used {
		if err := t.ensureStack(base + p.registers); err != nil {
			return nil, err
		}
	}
	f, err := t.pushFrame()
	if err != nil {
		return nil, err
	}
	named := min(args, p.params)
	f.varargs = 0
	if p.vararg {
		// Move the named arguments above the varargs.
		copy(t.stack[base:], t.stack[slot+1:slot+1+named])
		clear(t.stack[slot+1 : slot+1+named])
		f.varargs = args - named
	}
	clear(t.stack[base+named : base+p.registers])
	f.closure, f.slot, f.base, f.top = c, slot, base, base+p.registers
	f.pc, f.want, f.tails, f.entered = 0, want, 0, false
	if p.needsArg {
		return f, t.makeArgTable(f)
	}
	return f, nil
}

// makeArgTable creates the table "arg" for a vararg function that doesn't use "...".
func (t *thread) makeArgTable(f *frame) error {
	arg := t.state.NewTable(f.varargs, 1)
	for i := range f.varargs {
		if err := arg.SetInt(i+1, t.stack[f.base-f.varargs+i]); err != nil {
			return err
		}
	}
	t.stack[f.base+f.closure.proto.params] = arg.Value()
	return arg.Set(nameN, number(float64(f.varargs)))
}

// callNative calls a Go function. Afterwards its results start at slot, padded to want values, and t.top is their end.
func (t *thread) callNative(fn *function, slot, args, want int) error {
	f, err := t.pushFrame()
	if err != nil {
		return err
	}
	f.closure, f.slot, f.base, f.top = nil, slot, slot+1, slot+1+args
	f.want, f.tails, f.entered = want, 0, false
	s := t.state
	if s.callDepth == len(s.calls) {
		s.calls = append(s.calls, &Call{State: s})
	}
	c := s.calls[s.callDepth]
	c.thread, c.base, c.count, c.results, c.err = t, slot+1, args, 0, nil
	s.callDepth++
	err = fn.call(c)
	s.callDepth--
	if err == nil {
		err = c.err
	}
	if err != nil {
		return err // Keep the frame, so that error handlers can find the position.
	}
	t.popFrame()
	t.adjustResults(slot, c.results, want)
	return nil
}

// adjustResults pads the results at slot with nil up to want values, and sets t.top.
func (t *thread) adjustResults(slot, got, want int) {
	for ; got < want; got++ {
		t.stack[slot+got] = Nil
	}
	t.top = slot + got
}

// call calls any value from Go.
func (s *State) call(f Value, args []Value, want int) ([]Value, error) {
	t := s.running
	slot := t.frame.top
	if err := t.ensureStack(slot + 2 + len(args)); err != nil {
		return nil, err
	}
	t.stack[slot] = f
	copy(t.stack[slot+1:], args)
	if err := s.callAt(slot, len(args), want); err != nil {
		return nil, err
	}
	return t.stack[slot:t.top], nil
}

// callAt calls, from Go, the function at a stack slot with the arguments that follow it.
func (s *State) callAt(slot, args, want int) error {
	t := s.running
	s.natives++
	err := s.EnterRecursion(s.natives * levelsPerNative)
	switch {
	case err != nil:
	case s.natives >= nativeCallsMax+nativeCallsMax/8:
		err = errHandling
	case s.natives == nativeCallsMax: // Deeper calls are allowed so that handlers of this error can run.
		err = t.runtimeError("C stack overflow")
	default:
		err = t.callInPlace(slot, args, want)
	}
	s.natives--
	return err
}

func (t *thread) callInPlace(slot, args, want int) error {
	fn := t.stack[slot]
	if fn.bits != tagClosure && fn.bits != tagGo {
		if err := t.resolveCallable(slot, args, nil); err != nil {
			return err
		}
		fn, args = t.stack[slot], args+1
	}
	if fn.bits == tagGo {
		return t.callNative(fn.function(), slot, args, want)
	}
	frame, err := t.enterFunction(fn.closure(), slot, args, want)
	if err != nil {
		return err
	}
	frame.entered = true
	return t.run()
}

// closeUpvalues closes the open upvalues at or above a stack index, by copying their values out of the stack.
func (t *thread) closeUpvalues(from int) {
	for u := t.open; u != nil && int(u.index) >= from; u = t.open {
		u.closed = *u.value
		u.value, u.thread = &u.closed, nil
		t.open = u.next
		u.next = nil
	}
}

// findUpvalue returns the open upvalue for a stack index, and creates it if necessary.
func (t *thread) findUpvalue(index int) *upvalue {
	at := &t.open
	for *at != nil && int((*at).index) > index {
		at = &(*at).next
	}
	if *at != nil && int((*at).index) == index {
		return *at
	}
	u := &upvalue{value: &t.stack[index], thread: t, index: int32(index), next: *at}
	*at = u
	return u
}
