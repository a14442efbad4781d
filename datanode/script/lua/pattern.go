package lua

import "strings"

// matcher matches a Lua pattern against a text.
//
// A pattern is a sequence of items. An item is a character class with an optional *, +, - or ?, or else a capture, a
// frontier (%f), a balanced pair (%b) or a back reference. As in C Lua, the pattern is interpreted directly, so a
// malformed item is reported only when a match reaches it. Alternatives are tried by backtracking, with a recursive
// call for the rest of the pattern. A match can therefore take exponential time, so every item and every run of
// characters is charged in steps. The recursion can be as deep as the pattern has items. C Lua doesn't limit that
// depth, but depthMax does.
type matcher struct {
	call     *Call
	text     string
	pattern  string // truncated at its first zero byte
	err      error
	level    int // captures begun
	captures [groupsMax]group
}

// group is a part of the text that the pattern captures.
type group struct{ start, size int32 }

const (
	groupsMax = 32
	depthMax  = 10000 // nested calls of match

	sizeOpen     = -1 // the capture is not closed yet
	sizePosition = -2 // a position capture, "()"
)

const noMatch = -1

func (m *matcher) fail(format string, args ...any) int {
	if m.err == nil {
		m.err = m.call.Errorf(format, args...)
	}
	return noMatch
}

// chargeSteps charges n steps, and reports whether the match must be aborted.
func (m *matcher) chargeSteps(n int) bool {
	m.call.steps -= n
	if m.call.steps < 0 && m.err == nil {
		m.err = m.call.checkLimits()
	}
	return m.err != nil
}

// peek returns a byte of the pattern, or 0 at its end.
func (m *matcher) peek(p int) byte {
	if p < len(m.pattern) {
		return m.pattern[p]
	}
	return 0
}

// match matches pattern[p:] at text position s. It returns the end of the match, or noMatch.
func (m *matcher) match(s, p, depth int) int {
	if depth > depthMax {
		return m.fail("pattern too complex")
	}
	depth++
	if err := m.call.EnterRecursion(depth); err != nil {
		m.err = err
		return noMatch
	}
	for p < len(m.pattern) {
		if m.chargeSteps(1) {
			return noMatch
		}
		end := p + 1 // end of the character class in the pattern
		switch m.pattern[p] {
		case '(':
			return m.startCapture(s, p+1, depth)
		case ')':
			return m.endCapture(s, p+1, depth)
		case '$':
			if end == len(m.pattern) {
				if s == len(m.text) {
					return s
				}
				return noMatch
			}
		case '[':
			if end = m.findSetEnd(p); end < 0 || m.chargeSteps((end-p)>>3) {
				return noMatch
			}
		case '%':
			next := m.peek(p + 1)
			if next == 'b' || next == 'f' || isDigit(next) {
				if s, p = m.matchPercentItem(s, p+1); s < 0 {
					return noMatch
				}
				continue
			}
			if end++; end > len(m.pattern) {
				return m.fail("malformed pattern (ends with '%%')")
			}
		}
		fits := s < len(m.text) && m.inClass(m.text[s], p, end)
		switch m.peek(end) {
		case '?':
			if fits {
				if e := m.match(s+1, end+1, depth); e >= 0 || m.err != nil {
					return e
				}
			}
			p = end + 1
		case '*':
			return m.matchGreedy(s, s, p, end, depth)
		case '+':
			if !fits {
				return noMatch
			}
			return m.matchGreedy(s+1, s+1, p, end, depth)
		case '-':
			return m.matchLazy(s, p, end, depth)
		default:
			if !fits {
				return noMatch
			}
			s, p = s+1, end
		}
	}
	return s
}

// findSetEnd returns the end of a set of characters that begins at p.
func (m *matcher) findSetEnd(p int) int {
	if p++; m.peek(p) == '^' {
		p++
	}
	for first := true; first || m.peek(p) != ']'; first = false {
		if p >= len(m.pattern) {
			return m.fail("malformed pattern (missing ']')")
		}
		if p++; m.pattern[p-1] == '%' && p < len(m.pattern) {
			p++
		}
	}
	return p + 1
}

// matchGreedy implements greedy repetition. It matches as many characters of a class as possible from s on, and then
// backtracks, down to position least, until the rest of the pattern matches.
func (m *matcher) matchGreedy(s, least, p, end, depth int) int {
	s += m.countMatching(m.text[s:], p, end)
	if m.chargeSteps(0) {
		return noMatch
	}
	rest := end + 1
	if rest == len(m.pattern) {
		return s
	}
	for literal := m.firstLiteral(rest); s >= least; s-- {
		if literal != 0 { // The rest can match only at this byte, so skip to it.
			at := lastIndexByte(m.text[least:min(s+1, len(m.text))], literal)
			if m.chargeSteps((s-least-at)>>4) || at < 0 {
				return noMatch
			}
			s = least + at
		}
		if e := m.match(s, rest, depth); e >= 0 || m.err != nil {
			return e
		}
	}
	return noMatch
}

func (m *matcher) matchLazy(s, p, end, depth int) int {
	for {
		if e := m.match(s, end+1, depth); e >= 0 || m.err != nil {
			return e
		}
		if s >= len(m.text) || !m.inClass(m.text[s], p, end) {
			return noMatch
		}
		s++
	}
}

// firstLiteral returns the byte with which every match of pattern[p:] begins, or 0 if there is no such byte.
func (m *matcher) firstLiteral(p int) byte {
	b := m.peek(p)
	switch b {
	case '(', ')', '.', '[', '$':
		return 0
	case '%':
		if p++; p >= len(m.pattern) || isLetter(m.pattern[p]) || isDigit(m.pattern[p]) {
			return 0
		}
		b = m.pattern[p]
	}
	switch m.peek(p + 1) {
	case '*', '?', '-':
		return 0
	}
	return b
}

// countMatching returns how many characters at the beginning of text are in a class.
func (m *matcher) countMatching(text string, p, end int) int {
	n := 0
	switch c := m.pattern[p]; c {
	case '.':
		return len(text)
	case '%':
		if kind, not := classOf(m.pattern[p+1]); kind != 0 {
			for n < len(text) && (characters[text[n]]&kind != 0) != not {
				n++
			}
			break
		}
		for n < len(text) && text[n] == m.pattern[p+1] {
			n++
		}
	case '[':
		for n < len(text) && m.inSet(text[n], p, end) && !m.chargeSteps((end-p)>>3) {
			n++
		}
	default:
		for n < len(text) && text[n] == c {
			n++
		}
	}
	m.call.steps -= n >> 2
	return n
}

// inClass reports whether a character is in the class between p and end.
func (m *matcher) inClass(c byte, p, end int) bool {
	switch first := m.pattern[p]; first {
	case '.':
		return true
	case '%':
		return inClass(c, m.pattern[p+1])
	case '[':
		m.call.steps -= (end - p) >> 3 // A script can make a set arbitrarily long.
		return m.inSet(c, p, end)
	default:
		return first == c
	}
}

// inSet reports whether a character is in the set between p and end: "[%a_-]".
func (m *matcher) inSet(c byte, p, end int) bool {
	in := true
	p++
	if m.pattern[p] == '^' {
		in = false
		p++
	}
	for last := end - 1; p < last; p++ {
		first := m.pattern[p]
		switch {
		case first == '%':
			if p++; inClass(c, m.pattern[p]) {
				return in
			}
		case p+2 < last && m.pattern[p+1] == '-':
			if p += 2; first <= c && c <= m.pattern[p] {
				return in
			}
		case first == c:
			return in
		}
	}
	return !in
}

// matchPercentItem matches a %b, %f or back reference item, where p is the position after the "%". It returns the next positions
// in the text and in the pattern.
func (m *matcher) matchPercentItem(s, p int) (int, int) {
	switch m.pattern[p] {
	case 'b':
		if p+2 >= len(m.pattern) {
			return m.fail("unbalanced pattern"), p
		}
		return m.matchBalanced(s, m.pattern[p+1], m.pattern[p+2]), p + 3
	case 'f':
		if m.peek(p+1) != '[' {
			return m.fail("missing '[' after '%%f' in pattern"), p
		}
		end := m.findSetEnd(p + 1)
		if end < 0 || m.chargeSteps((end-p)>>2) {
			return noMatch, p
		}
		var before, after byte // zero beyond both ends of the text
		if s > 0 {
			before = m.text[s-1]
		}
		if s < len(m.text) {
			after = m.text[s]
		}
		if m.inSet(before, p+1, end) || !m.inSet(after, p+1, end) {
			return noMatch, p
		}
		return s, end
	}
	i := int(m.pattern[p]) - '1'
	if i < 0 || i >= m.level || m.captures[i].size == sizeOpen {
		return m.fail("invalid capture index"), p
	}
	if m.captures[i].size == sizePosition {
		return noMatch, p
	}
	same := m.captured(i)
	if !strings.HasPrefix(m.text[s:], same) {
		return noMatch, p
	}
	m.chargeSteps(len(same) >> 6)
	return s + len(same), p + 1
}

// matchBalanced implements %b: it matches from an opening character to the closing character that balances it.
func (m *matcher) matchBalanced(s int, first, last byte) int {
	if s >= len(m.text) || m.text[s] != first {
		return noMatch
	}
	open := 1
	for i := s + 1; i < len(m.text); i++ {
		if c := m.text[i]; c == last {
			if open--; open == 0 {
				m.chargeSteps((i - s) >> 2)
				return i + 1
			}
		} else if c == first {
			open++
		}
	}
	m.chargeSteps((len(m.text) - s) >> 2)
	return noMatch
}

// startCapture starts a capture and matches the rest of the pattern. If that fails, it discards the capture.
func (m *matcher) startCapture(s, p, depth int) int {
	if m.level == groupsMax {
		return m.fail("too many captures")
	}
	size := int32(sizeOpen)
	if m.peek(p) == ')' {
		size = sizePosition
		p++
	}
	m.captures[m.level] = group{int32(s), size}
	m.level++
	e := m.match(s, p, depth)
	if e < 0 {
		m.level--
	}
	return e
}

// endCapture ends the capture that was begun last and is still open.
func (m *matcher) endCapture(s, p, depth int) int {
	i := m.level - 1
	for i >= 0 && m.captures[i].size != sizeOpen {
		i--
	}
	if i < 0 {
		return m.fail("invalid pattern capture")
	}
	m.captures[i].size = int32(s) - m.captures[i].start
	e := m.match(s, p, depth)
	if e < 0 {
		m.captures[i].size = sizeOpen
	}
	return e
}

func (m *matcher) captured(i int) string {
	from := int(m.captures[i].start)
	return m.text[from : from+int(m.captures[i].size)]
}
