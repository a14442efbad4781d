package lua

// openString makes the table "string", which strings have as their __index: ("x"):rep(3).
func openString(s *State) error {
	t, err := s.registerLibrary("string", map[string]Function{
		"byte": stringByte, "char": stringChar, "dump": stringDump, "find": stringFind, "format": stringFormat, "gfind": stringGmatch,
		"gmatch": stringGmatch, "gsub": stringGsub, "len": stringLen, "lower": stringLower, "match": stringMatch, "rep": stringRep,
		"reverse": stringReverse, "sub": stringSub, "upper": stringUpper,
	})
	if err != nil {
		return err
	}
	s.stringMeta = s.NewTable(0, 1)
	return s.stringMeta.Set(eventNames[eventIndex], t.Value())
}

// allocString allocates a string of n bytes, and returns it with its bytes for the caller to fill. It fails if a limit is
// exceeded.
func (c *Call) allocString(n int) (Value, []byte, error) {
	if n > StringMax {
		return Nil, nil, c.kill(ErrMemory)
	}
	if err := c.ChargeAlloc(strHead + n); err != nil {
		return Nil, nil, err
	}
	if err := c.ChargeSteps(1 + n>>6); err != nil {
		return Nil, nil, err
	}
	v, text := allocString(n)
	return v, text, nil
}

// newString returns a string with a copy of text, which may be long.
func (c *Call) newString(text string) (Value, error) {
	if len(text) <= 1 {
		return shortText(text), nil
	}
	v, to, err := c.allocString(len(text))
	if err != nil {
		return Nil, err
	}
	copyText(to, text)
	return v, nil
}

func (c *Call) returnText(text string) error {
	if c.err != nil {
		return c.err
	}
	return c.returnOrError(c.newString(text))
}

// position converts an index into a string of n bytes, which counts from the end if negative, to an index from the
// start.
func position(i, n int) int {
	if i < 0 {
		i += n + 1
	}
	return max(i, 0)
}

func stringLen(c *Call) error { return c.Return(number(float64(len(c.StringArg(1))))) }

func stringSub(c *Call) error {
	text := c.StringArg(1)
	from, to := max(position(c.IntArg(2), len(text)), 1), min(position(c.IntArgOr(3, -1), len(text)), len(text))
	if from > to {
		return c.returnText("")
	}
	return c.returnText(text[from-1 : to])
}

func stringByte(c *Call) error {
	text := c.StringArg(1)
	from := position(c.IntArgOr(2, 1), len(text))
	to := min(position(c.IntArgOr(3, from), len(text)), len(text))
	from = max(from, 1)
	if c.err != nil || from > to {
		return c.Return()
	}
	n := to - from + 1
	if n+c.count > resultsMax {
		return c.Errorf("stack overflow (string slice too long)")
	}
	at := c.base - 1
	if err := c.thread.ensureStack(at + n); err != nil {
		return err
	}
	for i := range n {
		c.thread.stack[at+i] = number(float64(text[from-1+i]))
	}
	c.results = n
	return c.ChargeSteps(n >> 2)
}

func stringChar(c *Call) error {
	v, text, err := c.allocString(c.count)
	if err != nil {
		return err
	}
	for i := range text {
		n := c.Int32Arg(i + 1)
		if c.err != nil {
			return c.err
		}
		if n != n&0xff {
			return c.ArgError(i+1, "invalid value")
		}
		text[i] = byte(n)
	}
	return c.Return(v)
}

func stringDump(c *Call) error {
	if c.functionArg(1); c.err != nil {
		return c.err
	}
	return c.Errorf("unable to dump given function")
}

// stringMap returns the argument with each byte replaced.
func stringMap(c *Call, replace func(to []byte, text string)) error {
	text := c.StringArg(1)
	if c.err != nil {
		return c.err
	}
	c.steps -= len(text) >> 3
	v, to, err := c.allocString(len(text))
	if err != nil {
		return err
	}
	replace(to, text)
	return c.Return(v)
}

func stringLower(c *Call) error {
	return stringMap(c, func(to []byte, text string) {
		for i := range to {
			b := text[i]
			if b-'A' < 26 {
				b += 'a' - 'A'
			}
			to[i] = b
		}
	})
}

func stringUpper(c *Call) error {
	return stringMap(c, func(to []byte, text string) {
		for i := range to {
			b := text[i]
			if b-'a' < 26 {
				b -= 'a' - 'A'
			}
			to[i] = b
		}
	})
}

func stringReverse(c *Call) error {
	return stringMap(c, func(to []byte, text string) {
		for i := range to {
			to[i] = text[len(text)-1-i]
		}
	})
}

func stringRep(c *Call) error {
	text, n := c.StringArg(1), max(c.Int32Arg(2), 0)
	if c.err != nil {
		return c.err
	}
	v, to, err := c.allocString(len(text) * n)
	if err != nil {
		return err
	}
	copyText(to, text)
	for at := len(text); at < len(to) && at > 0; at *= 2 {
		copyText(to[at:], viewBytes(to[:min(at, len(to)-at)]))
	}
	return c.Return(v)
}
