package jsondoc

// Layout is the white space that JSON.GET puts into its reply.
type Layout struct {
	Indent  []byte // Starts a line, once for each level.
	Newline []byte // Ends a line.
	Space   []byte // Follows a colon.
}

// IsCompact reports whether the layout adds nothing.
func (l *Layout) IsCompact() bool { return len(l.Indent)+len(l.Newline)+len(l.Space) == 0 }

// AppendIndented appends v with each item on a line of its own. No text may follow v.
func (s *Scanner) AppendIndented(dst []byte, v Value, l *Layout) []byte {
	depth := 0
	newLine := func() {
		dst = s.Append(dst, l.Newline)
		for i := 0; i < depth && len(l.Indent) > 0; i++ {
			dst = s.Append(dst, l.Indent)
		}
	}
	for len(v) > 0 {
		n := 1
		switch c := v[0]; {
		case c == ':':
			dst = s.Append(dst, v[:n], l.Space)
		case closes(c):
			depth--
			newLine()
			dst = s.AppendByte(dst, c)
		case opens(c) && !v.Empty():
			depth++
			fallthrough
		case c == ',':
			dst = s.AppendByte(dst, c)
			newLine()
		default:
			n = len(s.TrimTrailingText(v))
			dst = s.Append(dst, v[:n])
		}
		v = v[n:]
	}
	return dst
}
