package lua

import "strings"

// begin prepares a match.
func (m *matcher) begin(c *Call, text, pattern string) {
	c.steps -= len(pattern) >> 6
	m.call, m.text, m.pattern = c, text, beforeZero(pattern)
}

// beforeZero truncates text at its first zero byte, as if it were a C string.
func beforeZero(text string) string {
	if end := indexByte(text, 0); end >= 0 {
		return text[:end]
	}
	return text
}

// find returns the first match at or after position s. An anchored pattern is tried only at s.
func (m *matcher) find(s int) (start, end int) {
	if m.peek(0) == '^' {
		return s, m.match(s, 1, 0)
	}
	return m.findUnanchored(s)
}

// findUnanchored is find for a pattern in which "^" is no anchor.
func (m *matcher) findUnanchored(s int) (start, end int) {
	for literal := m.firstLiteral(0); s <= len(m.text); s++ {
		if literal != 0 { // A match can begin only at this byte, so skip to it.
			at := indexByte(m.text[s:], literal)
			if at < 0 {
				m.chargeSteps((len(m.text) - s) >> 6)
				return s, noMatch
			}
			m.call.steps -= at >> 6
			s += at
		}
		m.level = 0
		if e := m.match(s, 0, 0); e >= 0 || m.err != nil {
			return s, e
		}
	}
	return s, noMatch
}

// captureValue returns capture i, or the whole match where the pattern has no captures.
func (m *matcher) captureValue(i, start, end int) (Value, error) {
	if i >= m.level {
		if i > 0 {
			return Nil, m.call.Errorf("invalid capture index")
		}
		return m.call.newString(m.text[start:end])
	}
	switch m.captures[i].size {
	case sizeOpen:
		return Nil, m.call.Errorf("unfinished capture")
	case sizePosition:
		return number(float64(m.captures[i].start + 1)), nil
	}
	return m.call.newString(m.captured(i))
}

// writeCaptures writes all captures, or the whole match, and returns how many there are.
func (m *matcher) writeCaptures(to *[groupsMax]Value, start, end int) (int, error) {
	n := max(m.level, 1)
	held := 0 // The values aren't reachable yet, so a heap walk wouldn't count them.
	for i := range n {
		v, err := m.captureValue(i, start, end)
		if err == nil && i < m.level {
			size := int(max(m.captures[i].size, 0))
			held += size
			err = m.call.ChargeTemporary(size)
		}
		if err != nil {
			return 0, err
		}
		to[i] = v
	}
	return n, m.call.ChargeTemporary(-held)
}

func (m *matcher) returnCaptures(start, end int) error {
	if m.level <= 1 {
		return m.call.returnOrError(m.captureValue(0, start, end))
	}
	var values [groupsMax]Value
	n, err := m.writeCaptures(&values, start, end)
	if err != nil {
		return err
	}
	return m.call.Return(values[:n]...)
}

func (c *Call) patternSearchArgs() (text, pattern string, from int) {
	text, pattern = c.StringArg(1), c.StringArg(2)
	c.steps -= len(pattern) >> 3
	return text, pattern, min(max(position(c.IntArgOr(3, 1), len(text))-1, 0), len(text))
}

func stringFind(c *Call) error {
	text, pattern, from := c.patternSearchArgs()
	if c.err != nil {
		return c.err
	}
	if c.Arg(4).IsTruthy() || !strings.ContainsAny(beforeZero(pattern), "^$*+?.([%-") {
		if err := c.ChargeSteps(len(text) >> 5); err != nil {
			return err
		}
		at := index(text[from:], pattern)
		if at < 0 {
			return c.Return(Nil)
		}
		return c.Return(number(float64(from+at+1)), number(float64(from+at+len(pattern))))
	}
	var m matcher
	m.begin(c, text, pattern)
	start, end := m.find(from)
	if m.err != nil {
		return m.err
	}
	if end < 0 {
		return c.Return(Nil)
	}
	first, last := number(float64(start+1)), number(float64(end))
	if m.level == 0 {
		return c.Return(first, last)
	}
	var values [2 + groupsMax]Value
	values[0], values[1] = first, last
	n, err := m.writeCaptures((*[groupsMax]Value)(values[2:]), start, end)
	if err != nil {
		return err
	}
	return c.Return(values[:2+n]...)
}

func stringMatch(c *Call) error {
	text, pattern, from := c.patternSearchArgs()
	if c.err != nil {
		return c.err
	}
	var m matcher
	m.begin(c, text, pattern)
	start, end := m.find(from)
	if m.err != nil {
		return m.err
	}
	if end < 0 {
		return c.Return(Nil)
	}
	return m.returnCaptures(start, end)
}

func stringGmatch(c *Call) error {
	text, pattern := c.StringArg(1), c.StringArg(2)
	if c.err != nil {
		return c.err
	}
	at := 0
	return c.Return(c.NewFunction("gmatch's iterator", func(c *Call) error {
		var m matcher
		m.begin(c, text, pattern)
		start, end := m.findUnanchored(at)
		if m.err != nil {
			return m.err
		}
		if end < 0 {
			at = len(text) + 1
			return c.Return()
		}
		if at = end; end == start {
			at++
		}
		return m.returnCaptures(start, end)
	}, c.Arg(1), c.Arg(2)))
}
