package expr

import "strings"

// As in Redis, the functions on strings count bytes, and know only the letters of ASCII.

// changeCase returns a function that replaces the alphabet that begins with from by the one that begins with to.
func changeCase(from, to byte) function {
	return function{1, 1, func(c call) Value {
		if c.args[0].kind != KindString {
			return Null()
		}
		c.allocate(len(c.args[0].text))
		text := []byte(c.args[0].text)
		for i, b := range text {
			if letter := b - from; letter < 26 {
				text[i] = to + letter
			}
		}
		return String(string(text))
	}}
}

// part returns a copy of a substring, which would otherwise keep more memory alive than Size reports.
func (e *Env) part(s string) Value {
	e.allocate(ValueBytes + len(s))
	return String(strings.Clone(s))
}

// substr takes a string, an offset and a length. Negative numbers count from the end of the string.
func substr(c call) Value {
	s, offset, length := c.text(0), c.integer(1), c.integer(2)
	if offset < 0 {
		offset += len(s)
	}
	if offset < 0 || offset > len(s) {
		return String("")
	}
	if s = s[offset:]; length < 0 {
		length += len(s)
	}
	return c.part(s[:max(0, min(length, len(s)))])
}

// contains counts the occurrences of the second string in the first. They may overlap.
func contains(c call) Value {
	s, sought, count := c.text(0), c.text(1), 0.0
	if sought == "" {
		return Number(float64(len(s) + 1))
	}
	for i := strings.Index(s, sought); i >= 0; i = strings.Index(s, sought) {
		c.scan(len(sought))
		s = s[i+1:]
		count++
	}
	return Number(count)
}

// split takes a string, the bytes that separate its parts, and the bytes to trim from them. It leaves out empty parts.
func split(c call) Value {
	s, separates, trims := c.text(0), byteSet(c.optionalText(1, ",")), byteSet(c.optionalText(2, " "))
	var parts []Value
	start, end := 0, 0 // The current part, trimmed.
	for i := range len(s) + 1 {
		switch {
		case i == len(s) || separates[s[i]]:
			if start < end {
				parts = append(parts, c.part(s[start:end]))
			}
			start = i + 1
		case !trims[s[i]]:
			end = i + 1
		case start == i:
			start++
		}
	}
	return List(parts)
}

func byteSet(members string) (set [256]bool) {
	for i := range len(members) {
		set[members[i]] = true
	}
	return set
}

// format replaces each %s of its first argument with the next argument.
func format(c call) Value {
	var out strings.Builder
	write := func(s string) {
		c.allocate(len(s))
		out.WriteString(s)
	}
	for layout, args := c.text(0), c.args[1:]; ; {
		literal, rest, found := strings.Cut(layout, "%")
		write(literal)
		switch {
		case !found:
			return String(out.String())
		case rest == "":
			fail("Bad format string!")
		case rest[0] == '%':
			write("%")
		case len(args) == 0:
			fail("Not enough arguments for format")
		case rest[0] != 's':
			fail("Unknown format specifier passed")
		case args[0].IsNull():
			write("(null)")
			args = args[1:]
		default:
			write(args[0].Text())
			args = args[1:]
		}
		layout = rest[1:]
	}
}
