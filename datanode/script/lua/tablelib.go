package lua

func openTable(s *State) error {
	_, err := s.registerLibrary("table", map[string]Function{
		"concat": tableConcat, "foreach": tableForeach, "foreachi": tableForeachi, "getn": tableGetn, "insert": tableInsert,
		"maxn": tableMaxn, "remove": tableRemove, "setn": tableSetn, "sort": tableSort,
	})
	return err
}

func tableConcat(c *Call) error {
	t, separator := c.TableArg(1), c.StringArgOr(2, "")
	from, to := c.Int32ArgOr(3, 1), 0
	if c.Arg(4).IsNil() {
		to = t.Len()
	} else {
		to = c.Int32Arg(4)
	}
	if c.err != nil {
		return c.err
	}
	b := c.NewBuffer()
	defer b.Free()
	for i := from; i <= to; i++ {
		v := t.GetInt(i)
		if !b.AppendValue(v) {
			return c.Errorf("invalid value (%s) at index %d in table for 'concat'", v.Kind(), i)
		}
		if i < to {
			b.AppendString(separator)
		}
		if err := c.ChargeSteps(2 + len(separator)>>6); err != nil {
			return err
		}
		if b.Err() != nil {
			return b.Err()
		}
	}
	return c.returnOrError(b.String())
}

func tableForeach(c *Call) error {
	t, f := c.TableArg(1), c.functionArg(2)
	for key, value, err := t.Next(Nil); c.err == nil; key, value, err = t.Next(key) {
		if err != nil {
			return err
		}
		if key.bits == tagNil {
			return c.Return()
		}
		if v, err := c.Call1(f, key, value); err != nil || v.bits != tagNil {
			c.err = err
			return c.Return(v)
		}
	}
	return c.err
}

func tableForeachi(c *Call) error {
	t, f := c.TableArg(1), c.functionArg(2)
	if c.err != nil {
		return c.err
	}
	for i, n := 1, t.Len(); i <= n; i++ {
		if v, err := c.Call1(f, number(float64(i)), t.GetInt(i)); err != nil || v.bits != tagNil {
			c.err = err
			return c.Return(v)
		}
	}
	return c.Return()
}

// functionArg returns an argument that is a function.
func (c *Call) functionArg(i int) Value {
	if !c.Arg(i).callable() {
		c.fail(c.typeError(i, "function"))
	}
	return c.Arg(i)
}

func tableGetn(c *Call) error { return c.Return(number(float64(c.TableArg(1).Len()))) }

func tableSetn(c *Call) error {
	if c.TableArg(1); c.err != nil {
		return c.err
	}
	return c.Errorf("'setn' is obsolete")
}

func tableMaxn(c *Call) error {
	t, most := c.TableArg(1), 0.0
	for i := len(t.array); i > 0; i-- {
		if t.array[i-1].bits != tagNil {
			most = float64(i)
			break
		}
	}
	for i := range t.nodes {
		if n := &t.nodes[i]; n.value.bits != tagNil && n.key.isNumber() {
			most = max(most, n.key.float())
		}
	}
	c.steps -= len(t.array)>>2 + len(t.nodes)>>2
	return c.Return(Number(most))
}

func tableInsert(c *Call) error {
	t := c.TableArg(1)
	if c.err != nil {
		return c.err
	}
	end := t.Len() + 1
	at := end
	switch c.count {
	case 2:
	case 3:
		if at = c.Int32Arg(2); c.err != nil {
			return c.err
		}
		end = max(end, at)
	default:
		return c.Errorf("wrong number of arguments to 'insert'")
	}
	if err := c.ChargeSteps(1 + (end-at)>>2); err != nil {
		return err
	}
	for i := end; i > at; i-- {
		if err := t.SetInt(i, t.GetInt(i-1)); err != nil {
			return err
		}
		if i&0xffff == 0 {
			if err := c.ChargeSteps(1); err != nil {
				return err
			}
		}
	}
	return t.SetInt(at, c.Arg(c.count))
}

func tableRemove(c *Call) error {
	t := c.TableArg(1)
	end := t.Len()
	at := c.Int32ArgOr(2, end)
	if c.err != nil || at < 1 || at > end {
		return c.Return()
	}
	removed := t.GetInt(at)
	if err := c.ChargeSteps(1 + (end-at)>>2); err != nil {
		return err
	}
	for ; at < end; at++ {
		if err := t.SetInt(at, t.GetInt(at+1)); err != nil {
			return err
		}
	}
	if err := t.SetInt(end, Nil); err != nil {
		return err
	}
	return c.Return(removed)
}

func tableSort(c *Call) error {
	t := c.TableArg(1)
	s := sorter{call: c, table: t, order: c.Arg(2)}
	if s.order.bits != tagNil {
		c.functionArg(2)
	}
	if c.err != nil {
		return c.err
	}
	if err := s.sort(1, t.Len()); err != nil {
		return err
	}
	return c.Return()
}

// sorter is a quicksort that compares and swaps in the same order as C Lua's. Scripts can observe that order when
// elements are equal, or when their comparison function is inconsistent.
type sorter struct {
	call  *Call
	table *Table
	order Value
}

func (s *sorter) less(x, y Value) (bool, error) {
	if err := s.call.ChargeSteps(4); err != nil {
		return false, err
	}
	if s.order.bits == tagNil {
		return s.call.thread.less(x, y)
	}
	v, err := s.call.Call1(s.order, x, y)
	return v.IsTruthy(), err
}

// swapIfOutOfOrder swaps two elements where the second is less than the first.
func (s *sorter) swapIfOutOfOrder(i, j int) (bool, error) {
	x, y := s.table.GetInt(i), s.table.GetInt(j)
	less, err := s.less(y, x)
	if err != nil || !less {
		return false, err
	}
	return true, s.setPair(i, y, j, x)
}

func (s *sorter) setPair(i int, x Value, j int, y Value) error {
	if err := s.table.SetInt(i, x); err != nil {
		return err
	}
	return s.table.SetInt(j, y)
}

func (s *sorter) sort(low, high int) error {
	for low < high {
		if _, err := s.swapIfOutOfOrder(low, high); err != nil || high-low == 1 {
			return err
		}
		middle := (low + high) / 2
		swapped, err := s.swapIfOutOfOrder(low, middle)
		if err == nil && !swapped {
			_, err = s.swapIfOutOfOrder(middle, high)
		}
		if err != nil || high-low == 2 {
			return err
		}
		pivot := s.table.GetInt(middle)
		if err := s.setPair(middle, s.table.GetInt(high-1), high-1, pivot); err != nil {
			return err
		}
		at, err := s.partition(low, high, pivot)
		if err != nil {
			return err
		}
		// Recurse into the smaller part only, which keeps the depth logarithmic.
		from, to := at+1, high
		if at-low < high-at {
			from, to, low = low, at-1, at+1
		} else {
			high = at - 1
		}
		if err := s.sort(from, to); err != nil {
			return err
		}
	}
	return nil
}

// partition moves the elements less than the pivot before it, and returns the pivot's final index.
func (s *sorter) partition(low, high int, pivot Value) (int, error) {
	i, j := low, high-1
	for {
		for i++; ; i++ {
			if less, err := s.less(s.table.GetInt(i), pivot); err != nil {
				return 0, err
			} else if !less {
				break
			}
			if i > high {
				return 0, s.call.Errorf("invalid order function for sorting")
			}
		}
		for j--; ; j-- {
			if less, err := s.less(pivot, s.table.GetInt(j)); err != nil {
				return 0, err
			} else if !less {
				break
			}
			if j < low {
				return 0, s.call.Errorf("invalid order function for sorting")
			}
		}
		if j < i {
			return i, s.setPair(high-1, s.table.GetInt(i), i, s.table.GetInt(high-1))
		}
		if err := s.setPair(i, s.table.GetInt(j), j, s.table.GetInt(i)); err != nil {
			return 0, err
		}
	}
}
