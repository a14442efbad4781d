package lua

// substitution is one call of gsub.
type substitution struct {
	matcher
	out   Buffer
	by    Value  // a string, table or function
	plain string // the text of by, where it is a string or number
}

func stringGsub(c *Call) error {
	text, pattern, by := c.StringArg(1), c.StringArg(2), c.Arg(3)
	most := c.Int32ArgOr(4, len(text)+1)
	if c.err != nil {
		return c.err
	}
	g := substitution{by: by}
	g.begin(c, text, pattern)
	switch by.Kind() {
	case KindNumber, KindString:
		g.plain = c.StringArg(3)
	case KindTable, KindFunction:
	default:
		return c.ArgError(3, "string/function/table expected")
	}
	g.out = c.NewBuffer()
	defer g.out.Free()
	n, copied, err := g.replace(most)
	if err != nil {
		return err
	}
	if n == 0 && c.Arg(1).bits == tagString {
		return c.Return(c.Arg(1), number(0))
	}
	g.out.AppendString(text[copied:])
	v, err := g.out.String()
	if err != nil {
		return err
	}
	return c.Return(v, number(float64(n)))
}

// replace replaces up to most matches. It returns their number, and how many bytes of the input have been processed.
func (g *substitution) replace(most int) (n, copied int, err error) {
	for at := 0; n < most; {
		start, end := g.find(at)
		if g.err != nil {
			return 0, 0, g.err
		}
		if end < 0 {
			break
		}
		n++
		g.out.AppendString(g.text[copied:start])
		if err := g.appendReplacement(start, end); err != nil {
			return 0, 0, err
		}
		if err := g.call.ChargeSteps(1 + (end-copied)>>6); err != nil {
			return 0, 0, err
		}
		if g.out.err != nil {
			return 0, 0, g.out.err
		}
		copied = end
		if at = end; end == start { // After an empty match, skip one character, which is copied unchanged.
			at++
		}
		if at > len(g.text) || g.peek(0) == '^' {
			break
		}
	}
	return n, copied, nil
}

// appendReplacement writes the replacement for one match.
func (g *substitution) appendReplacement(start, end int) error {
	var v Value
	var err error
	switch g.by.bits {
	case tagTable:
		key, e := g.captureValue(0, start, end)
		if e != nil {
			return e
		}
		v, err = g.call.thread.index(g.by, key)
	case tagClosure, tagGo:
		var args [groupsMax]Value
		count, e := g.writeCaptures(&args, start, end)
		if e != nil {
			return e
		}
		v, err = g.call.Call1(g.by, args[:count]...)
	default:
		return g.expandTemplate(start, end)
	}
	if err != nil {
		return err
	}
	if !v.IsTruthy() {
		g.out.AppendString(g.text[start:end])
		return nil
	}
	if !g.out.AppendValue(v) {
		return g.call.Errorf("invalid replacement value (a %s)", v.Kind())
	}
	return nil
}

// expandTemplate writes the replacement's text, in which "%1" stands for a capture.
func (g *substitution) expandTemplate(start, end int) error {
	from := 0
	g.call.steps -= len(g.plain) >> 2
	for i := 0; i < len(g.plain); i++ {
		if g.plain[i] != '%' {
			continue
		}
		g.out.AppendString(g.plain[from:i])
		if i++; i == len(g.plain) {
			g.out.AppendByte(0) // After a trailing "%", C Lua copies the string's terminating zero.
			return nil
		}
		from = i + 1
		switch d := g.plain[i]; {
		case !isDigit(d):
			g.out.AppendByte(d)
		case d == '0':
			g.out.AppendString(g.text[start:end])
		case int(d-'1') < g.level && g.captures[d-'1'].size >= 0:
			g.out.AppendString(g.captured(int(d - '1')))
		default:
			v, err := g.captureValue(int(d-'1'), start, end)
			if err != nil {
				return err
			}
			g.out.AppendValue(v)
		}
	}
	g.out.AppendString(g.plain[from:])
	return nil
}
