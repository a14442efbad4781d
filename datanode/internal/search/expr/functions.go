package expr

import (
	"math"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
)

type function struct {
	argsMin, argsMax int
	run              func(call) Value
}

var functions = map[string]function{
	"case":        {3, 3, nil},                                    // See bind.
	"exists":      {1, 1, func(call) Value { return Bool(true) }}, // The parser handles an argument that is a field.
	"to_number":   {1, 1, toNumber},
	"to_str":      {1, 1, func(c call) Value { return String(c.args[0].Text()) }},
	"geodistance": {2, 4, geoDistance},

	"abs":   numeric(math.Abs),
	"ceil":  numeric(math.Ceil),
	"exp":   numeric(math.Exp),
	"floor": numeric(math.Floor),
	"log":   numeric(math.Log),
	"log2":  numeric(math.Log2),
	"sqrt":  numeric(math.Sqrt),

	"contains":   {2, 2, contains},
	"format":     {1, OperandsMax, format},
	"lower":      changeCase('A', 'a'),
	"upper":      changeCase('a', 'A'),
	"split":      {1, 3, split},
	"startswith": {2, 2, func(c call) Value { return Bool(strings.HasPrefix(c.text(0), c.text(1))) }},
	"strlen":     {1, 1, func(c call) Value { return Number(float64(len(c.text(0)))) }},
	"substr":     {3, 3, substr},

	"timefmt":     {1, 2, formatTime},
	"parsetime":   {2, 2, parseTime},
	"minute":      calendar(func(t time.Time) int64 { return t.Truncate(time.Minute).Unix() }),
	"hour":        calendar(func(t time.Time) int64 { return t.Truncate(time.Hour).Unix() }),
	"day":         calendar(func(t time.Time) int64 { return t.Truncate(24 * time.Hour).Unix() }),
	"month":       calendar(func(t time.Time) int64 { return time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC).Unix() }),
	"year":        calendar(time.Time.Year),
	"dayofweek":   calendar(time.Time.Weekday),
	"dayofmonth":  calendar(time.Time.Day),
	"dayofyear":   calendar(func(t time.Time) int { return t.YearDay() - 1 }),
	"monthofyear": calendar(func(t time.Time) time.Month { return t.Month() - 1 }),
}

// bind returns a node that calls the function with the given name.
func bind(name string, args []node) node {
	folded := strings.ToLower(name)
	switch f, ok := functions[folded]; {
	case folded == "matched_terms":
		search.Abort(search.Error("Function 'matched_terms' is not supported"))
	case !ok:
		search.Abort(search.Errorf("Unknown function name '%.100s'", name))
	case f.argsMin == f.argsMax && len(args) != f.argsMin:
		search.Abort(search.Errorf("Function '%s' expects %d arguments, but got %d", name, f.argsMin, len(args)))
	case len(args) < f.argsMin || len(args) > f.argsMax:
		search.Abort(search.Errorf("Function '%s' expects between %d and %d arguments, but got %d", name, f.argsMin, f.argsMax, len(args)))
	case folded == "case":
		return func(e *Env) Value {
			if args[0](e).IsTrue() {
				return args[1](e)
			}
			return args[2](e)
		}
	}
	run := functions[folded].run
	return func(e *Env) Value {
		base := len(e.stack)
		for _, arg := range args {
			v := arg(e)
			e.scan(len(v.text))
			e.stack = append(e.stack, v)
		}
		result := run(call{e, folded, e.stack[base:]})
		e.stack = e.stack[:base]
		return result
	}
}

// call is a function's name with the values of its arguments.
type call struct {
	*Env
	name string
	args []Value
}

func (c call) text(i int) string {
	if c.args[i].kind != KindString {
		fail("Invalid type for argument %d in function '%s': expected a string", i, c.name)
	}
	return c.args[i].text
}

func (c call) optionalText(i int, otherwise string) string {
	if i >= len(c.args) {
		return otherwise
	}
	return c.text(i)
}

func (c call) integer(i int) int {
	if c.args[i].kind != KindNumber || math.IsNaN(c.args[i].number) {
		fail("Invalid type for argument %d in function '%s': expected a number", i, c.name)
	}
	return int(max(math.MinInt32, min(c.args[i].number, math.MaxInt32)))
}

func numeric(f func(float64) float64) function {
	return function{1, 1, func(c call) Value {
		if x, ok := c.args[0].Float(); ok {
			return Number(f(x))
		}
		return Number(math.NaN())
	}}
}

func toNumber(c call) Value {
	x, ok := c.args[0].Float()
	if !ok {
		fail("to_number: cannot convert string '%.100s'", c.args[0].text)
	}
	return Number(x)
}

// geoDistance returns the meters between two positions, to the centimeter. Each position is a string or two numbers.
func geoDistance(c call) Value {
	const steps = 50
	c.Meter.Spend(steps)
	first := len(c.args) / 2
	if _, ok := c.args[0].Float(); ok && len(c.args) == 3 {
		first = 2
	}
	a, okA := position(c.args[:first])
	b, okB := position(c.args[first:])
	if !okA || !okB {
		return Number(math.NaN())
	}
	return Number(math.Round(datatype.GeoDistance(a, b)*100) / 100)
}

func position(args []Value) (datatype.GeoPoint, bool) {
	if len(args) == 1 {
		s := args[0].text
		i := strings.IndexAny(s, ", ")
		if i < 0 {
			return datatype.GeoPoint{}, false
		}
		args = []Value{String(s[:i]), String(strings.TrimSpace(s[i+1:]))}
	}
	lon, okLon := args[0].Float()
	lat, okLat := args[1].Float()
	return datatype.GeoPoint{Lon: lon, Lat: lat}, okLon && okLat && math.Abs(lon) <= 360 && math.Abs(lat) <= 360
}
