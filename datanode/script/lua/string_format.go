package lua

import (
	"bytes"
	"math"
	"strconv"
	"strings"
)

// directive is a conversion specification of string.format, such as "%-5.2f", as C's printf reads it.
type directive struct {
	left, plus, blank, alternate, zero bool
	width                              int
	precision                          int // or -1
	verb                               byte
}

const itemMax = 512 // Size limit of a formatted number. The longest, with "%99.99f", has 410 bytes.

func stringFormat(c *Call) error {
	format := c.StringArg(1)
	if c.err != nil {
		return c.err
	}
	b := c.NewBuffer()
	defer b.Free()
	argument := 1
	for b.err == nil {
		at := strings.IndexByte(format, '%')
		if at < 0 {
			c.steps -= len(format) >> 5
			b.AppendString(format)
			break
		}
		if err := c.ChargeSteps(2 + at>>5); err != nil {
			return err
		}
		b.AppendString(format[:at])
		format = format[at+1:]
		if strings.HasPrefix(format, "%") {
			b.AppendByte('%')
			format = format[1:]
			continue
		}
		if argument++; argument > c.count {
			return c.ArgError(argument, "no value")
		}
		var d directive
		size, err := d.parse(c, format)
		if err != nil {
			return err
		}
		format = format[size:]
		if err := d.formatArgument(c, &b, argument); err != nil {
			return err
		}
	}
	return c.returnOrError(b.String())
}

// parse reads what follows a "%", and returns its size.
func (d *directive) parse(c *Call, format string) (int, error) {
	i := 0
	for ; i < len(format); i++ {
		switch format[i] {
		case '-':
			d.left = true
		case '+':
			d.plus = true
		case ' ':
			d.blank = true
		case '#':
			d.alternate = true
		case '0':
			d.zero = true
		default:
			goto flagged
		}
	}
flagged:
	if i > len("-+ #0") {
		return 0, c.Errorf("invalid format (repeated flags)")
	}
	number := func() (n int) {
		for end := i + 2; i < end && i < len(format) && isDigit(format[i]); i++ {
			n = n*10 + int(format[i]-'0')
		}
		return n
	}
	d.width, d.precision = number(), -1
	if i < len(format) && format[i] == '.' {
		i++
		d.precision = number()
	}
	if i == len(format) {
		return i, nil // write refuses the verb 0
	}
	if isDigit(format[i]) {
		return 0, c.Errorf("invalid format (width or precision too long)")
	}
	d.verb = format[i]
	return i + 1, nil
}

// numberSteps returns the cost of formatting f, which grows with the number of digits that are computed.
func (d *directive) numberSteps(f float64) int {
	if d.verb != 'f' && d.precision < 18 {
		return 0
	}
	_, exponent := math.Frexp(f)
	return 32 + 4*max(exponent, -exponent, d.precision)
}

func (d *directive) formatArgument(c *Call, b *Buffer, argument int) error {
	switch d.verb {
	case 'd', 'i', 'o', 'u', 'x', 'X', 'e', 'E', 'f', 'g', 'G', 'c':
		f := c.NumberArg(argument)
		c.steps -= d.numberSteps(f)
		if c.err == nil && b.Grow(itemMax) {
			b.bytes = d.appendNumber(b.bytes, f)
		}
	case 'q':
		text := c.StringArg(argument)
		c.steps -= len(text) >> 2
		writeQuoted(b, text)
	case 's':
		text := c.StringArg(argument)
		c.steps -= len(text) >> 5
		if d.precision < 0 && len(text) >= 100 {
			b.AppendString(text) // C Lua copies a long string unchanged, including zero bytes.
			break
		}
		text = beforeZero(text)
		if d.precision >= 0 && d.precision < len(text) {
			text = text[:d.precision]
		}
		if b.Grow(len(text) + d.width) {
			b.bytes = d.pad(b.bytes, "", text)
		}
	case 0:
		return c.Errorf("invalid option '%%' to 'format'")
	default:
		return c.Errorf("invalid option '%%%s' to 'format'", string([]byte{d.verb}))
	}
	return c.err
}

func (d *directive) appendNumber(to []byte, f float64) []byte {
	switch d.verb {
	case 'd', 'i':
		n := ToInt(f)
		if n < 0 {
			return d.appendInt(to, "-", -uint64(n), 10)
		}
		return d.appendInt(to, d.sign(), uint64(n), 10)
	case 'u':
		return d.appendInt(to, "", toUnsigned(f), 10)
	case 'o':
		return d.appendInt(to, "", toUnsigned(f), 8)
	case 'x', 'X':
		return d.appendInt(to, "", toUnsigned(f), 16)
	case 'c':
		d.zero = false
		start := len(to)
		to = d.pad(to, "", string([]byte{byte(toInt32(f))}))
		if i := bytes.IndexByte(to[start:], 0); i >= 0 { // C Lua treats the output as a zero-terminated string.
			to = to[:start+i]
		}
		return to
	}
	return d.appendFloat(to, f)
}

// sign returns the prefix of a non-negative number.
func (d *directive) sign() string {
	switch {
	case d.plus:
		return "+"
	case d.blank:
		return " "
	}
	return ""
}

// toInt32 is C's cast to an int on x86.
func toInt32(f float64) int32 {
	if f > math.MinInt32-1 && f < math.MaxInt32+1 {
		return int32(f)
	}
	return math.MinInt32
}

// toUnsigned is C's cast to an unsigned long on x86.
func toUnsigned(f float64) uint64 {
	if f >= 1<<63 {
		return uint64(ToInt(f-1<<63)) ^ 1<<63
	}
	return uint64(ToInt(f))
}

func (d *directive) appendInt(to []byte, sign string, n uint64, base int) []byte {
	var buffer [itemMax]byte
	digits := buffer[:0]
	if n != 0 || d.precision != 0 {
		digits = strconv.AppendUint(digits, n, base)
	}
	if missing := d.precision - len(digits); missing > 0 {
		digits = digits[:d.precision]
		copy(digits[missing:], digits)
		for i := range missing {
			digits[i] = '0'
		}
	}
	d.zero = d.zero && d.precision < 0
	if d.alternate && base == 8 && (len(digits) == 0 || digits[0] != '0') {
		digits = append(digits, 0)
		copy(digits[1:], digits)
		digits[0] = '0'
	}
	if d.alternate && base == 16 && n != 0 {
		sign = "0x"
		if d.verb == 'X' {
			sign = "0X"
		}
	}
	if d.verb == 'X' {
		digits = bytes.ToUpper(digits)
	}
	return d.pad(to, sign, viewBytes(digits))
}

func (d *directive) appendFloat(to []byte, f float64) []byte {
	sign := d.sign()
	if math.Signbit(f) {
		sign, f = "-", -f
	}
	var buffer [itemMax]byte
	digits := buffer[:0]
	verb := d.verb | 0x20
	switch {
	case f != f:
		digits, d.zero = append(digits, "nan"...), false
	case math.IsInf(f, 0):
		digits, d.zero = append(digits, "inf"...), false
	default:
		precision := d.precision
		if precision < 0 {
			precision = 6
		}
		if d.alternate {
			digits = appendAlternate(digits, f, verb, precision)
		} else {
			digits = strconv.AppendFloat(digits, f, verb, precision, 64)
		}
	}
	if d.verb < 'a' {
		digits = bytes.ToUpper(digits)
	}
	return d.pad(to, sign, viewBytes(digits))
}

// appendAlternate writes a number with the flag "#": always with a point, and "%g" with all its zeros.
func appendAlternate(to []byte, f float64, verb byte, precision int) []byte {
	if verb == 'g' {
		precision = max(precision, 1)
		to = strconv.AppendFloat(to, f, 'e', precision-1, 64)
		exponent, _ := strconv.Atoi(string(to[bytes.IndexByte(to, 'e')+1:]))
		if exponent >= -4 && exponent < precision {
			to = strconv.AppendFloat(to[:0], f, 'f', precision-1-exponent, 64)
		}
	} else {
		to = strconv.AppendFloat(to, f, verb, precision, 64)
	}
	if bytes.IndexByte(to, '.') < 0 {
		end := bytes.IndexByte(to, 'e')
		if end < 0 {
			return append(to, '.')
		}
		to = append(to, 0)
		copy(to[end+1:], to[end:])
		to[end] = '.'
	}
	return to
}

// pad appends sign and text, padded to the directive's width. Zeros go after the sign, and spaces before it (or at the
// end, if left-aligned).
func (d *directive) pad(to []byte, sign, text string) []byte {
	missing := d.width - len(sign) - len(text)
	if d.left {
		to = append(append(to, sign...), text...)
		return appendRepeated(to, ' ', missing)
	}
	if d.zero && d.verb != 's' {
		return append(appendRepeated(append(to, sign...), '0', missing), text...)
	}
	return append(append(appendRepeated(to, ' ', missing), sign...), text...)
}

func appendRepeated(to []byte, b byte, n int) []byte {
	for ; n > 0; n-- {
		to = append(to, b)
	}
	return to
}

// writeQuoted writes text as a Lua string literal, for %q.
func writeQuoted(b *Buffer, text string) {
	b.AppendByte('"')
	from := 0
	for i := range len(text) {
		escaped := ""
		switch text[i] {
		case '"':
			escaped = `\"`
		case '\\':
			escaped = `\\`
		case '\n':
			escaped = "\\\n"
		case '\r':
			escaped = `\r`
		case 0:
			escaped = `\000`
		default:
			continue
		}
		if err := b.state.ChargeSteps(4); err != nil {
			b.err = err
			return
		}
		b.AppendString(text[from:i])
		b.AppendString(escaped)
		from = i + 1
	}
	b.AppendString(text[from:])
	b.AppendByte('"')
}
