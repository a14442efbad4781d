package lua

import (
	"fmt"
	"math"
	"slices"
)

// jsonConfig holds the settings of one cjson table. Scripts change them with the functions of lua-cjson 2.1.0, and the
// changes last until the state's next Reset.
type jsonConfig struct {
	sparseConvert int32 // 1: a table that is too sparse for an array becomes an object, instead of an error
	sparseRatio   int32 // Largest allowed ratio of an array's highest index to its element count; 0 is unlimited.
	sparseSafe    int32 // up to this index no array is too sparse
	encodeDepth   int32
	decodeDepth   int32
	precision     int32 // significant digits of encoded numbers
	keepBuffer    int32 // accepted for compatibility, but has no effect
	encodeInvalid int32 // 0: infinity and NaN are errors, 1: "inf" and "nan", 2: "null"
	decodeInvalid int32 // 1: infinity, NaN and hexadecimal numbers are accepted
}

const jsonPrecision = 14

var jsonDefaults = jsonConfig{
	sparseRatio: 2, sparseSafe: 10, encodeDepth: 1000, decodeDepth: 1000, precision: jsonPrecision, keepBuffer: 1, decodeInvalid: 1,
}

// jsonNull represents null in tables, which can't hold nil.
var jsonNull = NewUserdata("(nil)", nil)

// JSONNull returns cjson.null.
func JSONNull() Value { return jsonNull.Value() }

func openJSON(s *State) error {
	s.json = jsonDefaults
	t, err := s.newJSONLibrary(&s.json)
	if err != nil {
		return err
	}
	return s.Globals.Set(Constant("cjson"), t.Value())
}

// entry is a named function of a library. Entries are kept in a list because their insertion order affects the order of
// pairs().
type entry struct {
	name string
	call Function
}

func (s *State) addFunctions(t *Table, entries []entry) error {
	for _, e := range entries {
		if err := t.SetField(e.name, s.NewFunction(e.name, e.call)); err != nil {
			return err
		}
	}
	return nil
}

// each calls f for all fields in the order of pairs(), until it returns an error. The table may not change meanwhile.
func (t *Table) each(f func(key, value Value) error) error {
	for i := range t.array {
		if t.array[i].bits != tagNil {
			if err := f(number(float64(i+1)), t.array[i]); err != nil {
				return err
			}
		}
	}
	for i := range t.nodes {
		if n := &t.nodes[i]; n.value.bits != tagNil {
			if err := f(n.key, n.value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *State) newJSONLibrary(j *jsonConfig) (*Table, error) {
	t := s.NewTable(0, 0)
	integer := func(setting *int32, least, most int) Function {
		return taking(1, func(c *Call) error { return c.Return(c.getOrSetInteger(1, setting, least, most)) })
	}
	option := func(setting *int32, names ...string) Function {
		return taking(1, func(c *Call) error { return c.Return(c.getOrSetOption(1, setting, names...)) })
	}
	err := s.addFunctions(t, []entry{
		{"encode", func(c *Call) error { return jsonEncode(c, j) }},
		{"decode", func(c *Call) error { return jsonDecode(c, j) }},
		{"encode_sparse_array", taking(3, func(c *Call) error {
			convert := c.getOrSetOption(1, &j.sparseConvert, "off", "on")
			ratio := c.getOrSetInteger(2, &j.sparseRatio, 0, math.MaxInt32)
			return c.Return(convert, ratio, c.getOrSetInteger(3, &j.sparseSafe, 0, math.MaxInt32))
		})},
		{"encode_max_depth", integer(&j.encodeDepth, 1, math.MaxInt32)},
		{"decode_max_depth", integer(&j.decodeDepth, 1, math.MaxInt32)},
		{"encode_number_precision", integer(&j.precision, 1, jsonPrecision)},
		{"encode_keep_buffer", option(&j.keepBuffer, "off", "on")},
		{"encode_invalid_numbers", option(&j.encodeInvalid, "off", "on", "null")},
		{"decode_invalid_numbers", option(&j.decodeInvalid, "off", "on")},
		{"new", func(c *Call) error {
			const librarySteps = 1000
			c.steps -= librarySteps
			config := jsonDefaults
			t, err := c.newJSONLibrary(&config)
			if err != nil {
				return err
			}
			return c.Return(t.Value())
		}},
	})
	for _, field := range []struct {
		name  string
		value Value
	}{{"null", jsonNull.Value()}, {"_NAME", s.String("cjson")}, {"_VERSION", s.String("2.1.0")}} {
		if err == nil {
			err = t.SetField(field.name, field.value)
		}
	}
	return t, err
}

// taking wraps a function so that it rejects extra arguments.
func taking(most int, f Function) Function {
	return func(c *Call) error {
		if c.count > most {
			return c.ArgError(most+1, "found too many arguments")
		}
		return f(c)
	}
}

// hasSetterArg reports whether the argument of a setter was given.
func (c *Call) hasSetterArg(i int) bool { return c.err == nil && !c.Arg(i).IsNil() }

func (c *Call) getOrSetInteger(i int, setting *int32, least, most int) Value {
	if c.hasSetterArg(i) {
		n := c.Int32Arg(i)
		if c.err == nil && (n < least || n > most) {
			c.fail(c.ArgError(1, fmt.Sprintf("expected integer between %d and %d", least, most)))
		}
		if c.err == nil {
			*setting = int32(n)
		}
	}
	return number(float64(*setting))
}

// getOrSetOption is a setting that also accepts true and false.
func (c *Call) getOrSetOption(i int, setting *int32, names ...string) Value {
	if c.hasSetterArg(i) {
		switch v := c.Arg(i); v.bits {
		case tagTrue:
			*setting = 1
		case tagFalse:
			*setting = 0
		default:
			name := c.StringArg(i)
			at := slices.Index(names, name)
			if c.err == nil && at < 0 {
				c.fail(c.ArgError(i, "invalid option '"+name+"'"))
			}
			if c.err == nil {
				*setting = int32(at)
			}
		}
	}
	if *setting > 1 {
		return c.String(names[*setting])
	}
	return Bool(*setting == 1)
}
