package lua

import "cmp"

// resultList collects a function's results when their number isn't known in advance. They are stored on the thread's
// stack, so that heap walks count their memory while the list grows.
type resultList struct {
	call  *Call
	from  int // stack index of the first
	count int
	err   error
}

func (c *Call) resultList() resultList { return resultList{call: c, from: c.thread.frame.top} }

func (r *resultList) push(v Value) {
	t := r.call.thread
	if r.err == nil {
		r.err = t.ensureStack(r.from + r.count + 1)
	}
	if r.err != nil {
		return
	}
	t.stack[r.from+r.count] = v
	r.count++
	t.frame.top = r.from + r.count
}

func (r *resultList) pushString(text string) {
	v, err := r.call.newString(text)
	if err != nil && r.err == nil {
		r.err = err
	}
	r.push(v)
}

// last returns the last value, or Nil where there is none.
func (r *resultList) last() Value {
	if r.count == 0 {
		return Nil
	}
	return r.call.thread.stack[r.from+r.count-1]
}

func (r *resultList) pop() Value {
	v := r.last()
	r.count--
	r.call.thread.frame.top--
	return v
}

// returnAll makes the collected values the function's results.
func (r *resultList) returnAll() error {
	c := r.call
	if err := cmp.Or(c.ChargeSteps(1), r.err, c.err); err != nil {
		return err
	}
	copy(c.thread.stack[c.base-1:], c.thread.stack[r.from:r.from+r.count])
	c.results = r.count
	return nil
}
