package lua

import "errors"

// status is the state of a coroutine.
type status uint8

const (
	statusSuspended status = iota // not started yet, or has yielded
	statusRunning
	statusNormal // has resumed another coroutine
	statusDead
)

var statusTexts = [...]Value{Constant("suspended"), Constant("running"), Constant("normal"), Constant("dead")}

// errYield unwinds the interpreter loop like an error, but keeps the frames for the next resume.
var errYield = errors.New("attempt to yield from outside a coroutine")

var errOverflow = errors.New("C stack overflow") //nolint:staticcheck // C Lua's own words

func openCoroutine(s *State) error {
	_, err := s.registerLibrary("coroutine", map[string]Function{
		"create": coroutineCreate, "resume": coroutineResume, "running": coroutineRunning, "status": coroutineStatus,
		"wrap": coroutineWrap, "yield": coroutineYield,
	})
	return err
}

func (c *Call) newCoroutine() *thread {
	f := c.Arg(1)
	if f.bits != tagClosure {
		c.fail(c.ArgError(1, "Lua function expected"))
	}
	_ = c.ChargeAlloc(threadBytes + (firstStack+window)*valueBytes) // The next check reports a failure.
	c.steps -= firstStack + window
	co := newThread(c.State)
	co.stack[0] = f
	co.top = 1
	return co
}

func coroutineCreate(c *Call) error { return c.Return(c.newCoroutine().value()) }

func (c *Call) coroutineArg(i int) *thread {
	if v := c.Arg(i); v.bits == tagThread {
		return v.thread()
	}
	c.fail(c.ArgError(i, "coroutine expected"))
	return nil
}

func coroutineStatus(c *Call) error {
	co := c.coroutineArg(1)
	if c.err != nil {
		return c.err
	}
	return c.Return(statusTexts[co.status])
}

func coroutineRunning(c *Call) error {
	if c.thread == c.main {
		return c.Return(Nil)
	}
	return c.Return(c.thread.value())
}

func coroutineYield(c *Call) error {
	if c.natives > c.thread.natives || c.thread == c.main {
		return errors.New("attempt to yield across metamethod/C-call boundary")
	}
	return errYield
}

func coroutineResume(c *Call) error {
	co := c.coroutineArg(1)
	if c.err != nil {
		return c.err
	}
	results, err := c.resume(co, 2)
	if err != nil {
		v, ok := c.catchableValue(err)
		if !ok {
			return err
		}
		return c.Return(False, v)
	}
	at := c.base - 1
	if err := c.thread.ensureStack(at + 1 + len(results)); err != nil {
		return err
	}
	c.thread.stack[at] = True
	copy(c.thread.stack[at+1:], results)
	c.results = 1 + len(results)
	return nil
}

func coroutineWrap(c *Call) error {
	co := c.newCoroutine()
	return c.Return(c.NewFunction("wrap", func(c *Call) error {
		results, err := c.resume(co, 1)
		if err == nil {
			return c.Return(results...)
		}
		v, ok := c.catchableValue(err)
		if !ok {
			return err
		}
		if text, ok := ToString(v); ok {
			v = c.String(c.thread.positionPrefix(1) + text)
		}
		return c.Raise(v)
	}, co.value()))
}

// resume resumes a coroutine with the call's arguments from index from on. It returns the values that the coroutine
// yields or returns, as a slice of the coroutine's stack.
func (c *Call) resume(co *thread, from int) ([]Value, error) {
	s, args := c.State, c.thread.stack[c.base+from-1:c.base+c.count]
	if co.status != statusSuspended {
		text, _ := statusTexts[co.status].AsString()
		return nil, errors.New("cannot resume " + text + " coroutine")
	}
	if s.natives >= nativeCallsMax {
		return nil, errOverflow
	}
	s.natives++
	_ = s.EnterRecursion(s.natives * levelsPerNative) // The next check reports a failure.
	co.natives, co.resumer, co.status = s.natives, c.thread, statusRunning
	c.thread.status = statusNormal
	s.running = co
	err := co.resume(args)
	s.running = c.thread
	c.thread.status, co.resumer = statusRunning, nil
	s.natives = co.natives - 1
	switch {
	case err == nil:
		co.status = statusDead
		return co.stack[:co.top], nil
	case errors.Is(err, errYield):
		co.status = statusSuspended
		return co.stack[co.frame.base:co.frame.top], nil
	}
	co.status = statusDead
	co.closeUpvalues(0)
	co.stack, co.frame, co.top = nil, &co.root, 0
	return nil, err
}

// resume starts a coroutine, or makes its pending yield return the given results.
func (t *thread) resume(args []Value) error {
	slot, f := 0, t.frame
	if f != &t.root {
		slot = f.slot
	}
	if err := t.ensureStack(slot + 1 + len(args)); err != nil {
		return err
	}
	if f == &t.root {
		copy(t.stack[1:], args)
		return t.callInPlace(0, len(args), -1)
	}
	copy(t.stack[slot:], args)
	t.popFrame()
	t.adjustResults(slot, len(args), f.want)
	return t.run()
}
