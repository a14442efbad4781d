package lua

import (
	"math"
	"strconv"
)

// jsonEncoder writes one value as JSON.
type jsonEncoder struct {
	call   *Call
	config *jsonConfig
	out    Buffer
}

const stackSlots = 8000 // Stack slots that C Lua allows a C function. Values nested too deeply to fit are rejected.

// jsonEscapes maps the bytes that need escaping to their escape sequences.
var jsonEscapes = func() (escapes [256]string) {
	const hex = "0123456789abcdef"
	for c := range 32 {
		escapes[c] = `\u00` + string([]byte{hex[c>>4], hex[c&15]})
	}
	escapes['\b'], escapes['\t'], escapes['\n'], escapes['\f'], escapes['\r'] = `\b`, `\t`, `\n`, `\f`, `\r`
	escapes['"'], escapes['/'], escapes['\\'], escapes[127] = `\"`, `\/`, `\\`, `\u007f`
	return escapes
}()

func jsonEncode(c *Call, config *jsonConfig) error {
	if c.count != 1 {
		return c.ArgError(1, "expected 1 argument")
	}
	e := jsonEncoder{call: c, config: config, out: c.NewBuffer()}
	defer e.out.Free()
	if err := e.encodeValue(c.Arg(1), 0, 1); err != nil {
		return err
	}
	return c.returnOrError(e.out.String())
}

func (e *jsonEncoder) unsupportedError(v Value, why string) error {
	return e.call.Errorf("Cannot serialise %s: %s", v.Kind(), why)
}

// encodeValue encodes v. slots is the number of stack slots that C Lua would be using, which is tracked to reproduce its
// nesting limit.
func (e *jsonEncoder) encodeValue(v Value, depth, slots int) error {
	if err := e.call.ChargeSteps(2); err != nil {
		return err
	}
	switch v.bits {
	case tagString:
		e.encodeString(v.text())
	case tagTrue:
		e.out.AppendString("true")
	case tagFalse:
		e.out.AppendString("false")
	case tagNil:
		e.out.AppendString("null")
	case tagTable:
		return e.encodeTable(v.table(), depth+1, slots)
	case tagUserdata:
		if v.userdata() != jsonNull {
			return e.unsupportedError(v, "type not supported")
		}
		e.out.AppendString("null")
	default:
		if !v.isNumber() {
			return e.unsupportedError(v, "type not supported")
		}
		return e.encodeNumber(v)
	}
	return e.out.err
}

func (e *jsonEncoder) encodeString(text string) {
	e.call.steps -= len(text) >> 4
	if !e.out.Grow(len(text) + 2) {
		return
	}
	b := append(e.out.bytes, '"')
	from := 0
	for i := 0; i < len(text); i++ {
		if escaped := jsonEscapes[text[i]]; escaped != "" {
			e.out.bytes = append(b, text[from:i]...)
			e.out.AppendString(escaped)
			if err := e.call.ChargeSteps(4); err != nil {
				e.out.err = err
				return
			}
			if !e.out.Grow(len(text) - i + 1) {
				return
			}
			b = e.out.bytes
			from = i + 1
		}
	}
	e.out.bytes = b
	e.out.AppendString(text[from:])
	e.out.AppendByte('"')
}

func (e *jsonEncoder) encodeNumber(v Value) error {
	f := v.float()
	if math.IsInf(f, 0) || f != f {
		switch {
		case e.config.encodeInvalid == 0:
			return e.unsupportedError(v, "must not be NaN or Inf")
		case e.config.encodeInvalid == 2:
			e.out.AppendString("null")
			return e.out.err
		case f != f:
			e.out.AppendString("nan")
			return e.out.err
		}
	}
	if e.out.Grow(numberTextMax) {
		if e.config.precision == jsonPrecision || math.IsInf(f, 0) {
			e.out.bytes = appendNumber(e.out.bytes, f)
		} else {
			e.out.bytes = strconv.AppendFloat(e.out.bytes, f, 'g', int(e.config.precision), 64)
		}
	}
	return e.out.err
}

func (e *jsonEncoder) encodeTable(t *Table, depth, slots int) error {
	if depth > int(e.config.encodeDepth) || slots+3 > stackSlots {
		return e.call.Errorf("Cannot serialise, excessive nesting (%d)", depth)
	}
	if err := e.call.EnterRecursion(depth); err != nil {
		return err
	}
	n, err := e.arrayLength(t)
	if err != nil {
		return err
	}
	if n > 0 {
		return e.encodeArray(t, n, depth, slots)
	}
	return e.encodeObject(t, depth, slots)
}

// arrayLength returns a table's largest key if all keys are positive integers. It returns 0 or less if the table must
// be encoded as an object.
func (e *jsonEncoder) arrayLength(t *Table) (int, error) {
	e.call.steps -= (len(t.array) + len(t.nodes)) >> 2
	var largest, items int32
	for i := range t.array {
		if t.array[i].bits != tagNil {
			largest = int32(i + 1)
			items++
		}
	}
	for i := range t.nodes {
		n := &t.nodes[i]
		if n.value.bits == tagNil {
			continue
		}
		f := n.key.float()
		if !n.key.isNumber() || f < 1 || math.Floor(f) != f {
			return 0, nil
		}
		if f > float64(largest) {
			largest = toInt32(f) // A key too large for a C int becomes negative, so the table is encoded as an object.
		}
		items++
	}
	if e.config.sparseRatio > 0 && largest > items*e.config.sparseRatio && largest > e.config.sparseSafe {
		if e.config.sparseConvert == 0 {
			return 0, e.unsupportedError(t.Value(), "excessively sparse array")
		}
		return 0, nil
	}
	return int(largest), nil
}

func (e *jsonEncoder) encodeArray(t *Table, n, depth, slots int) error {
	e.out.AppendByte('[')
	for i := 1; i <= n; i++ {
		if i > 1 {
			e.out.AppendByte(',')
		}
		if err := e.encodeValue(t.GetInt(i), depth, slots+1); err != nil {
			return err
		}
	}
	e.out.AppendByte(']')
	return e.out.err
}

func (e *jsonEncoder) encodeObject(t *Table, depth, slots int) error {
	e.out.AppendByte('{')
	first := true
	pair := func(key, value Value) error {
		if !first {
			e.out.AppendByte(',')
		}
		first = false
		switch {
		case key.bits == tagString:
			e.encodeString(key.text())
			e.out.AppendByte(':')
		case key.isNumber():
			e.out.AppendByte('"')
			if err := e.encodeNumber(key); err != nil {
				return err
			}
			e.out.AppendString(`":`)
		default:
			return e.unsupportedError(key, "table key must be a number or string")
		}
		return e.encodeValue(value, depth, slots+2)
	}
	if err := t.each(pair); err != nil {
		return err
	}
	e.out.AppendByte('}')
	return e.out.err
}
