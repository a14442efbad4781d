package expr

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
)

var row = map[string]Value{"n": Number(3), "s": String("Héllo"), "null": Null(), "megabyte": String(strings.Repeat("a", 1<<20))}

func fieldsOf(x *Expr) (values []Value) {
	for _, name := range x.Fields {
		values = append(values, row[name])
	}
	return values
}

var errTime = errors.New("out of time")

func limitedMeter(checks int) *search.Meter {
	return &search.Meter{Check: func() error {
		if checks--; checks < 0 {
			return errTime
		}
		return nil
	}}
}

// answer returns the value of an expression on row, or its error.
func answer(text string) string {
	var v Value
	err := search.Catch(func() error {
		x, err := Parse(text)
		if err == nil {
			v = x.Eval(&Env{Meter: limitedMeter(200)}, fieldsOf(x))
		}
		return err
	})
	switch {
	case err != nil:
		return err.Error()
	case v.IsNull():
		return "null"
	case v.kind == KindList:
		var list []string
		for _, e := range v.Elements() {
			list = append(list, e.Text())
		}
		return fmt.Sprintf("%q", list)
	}
	return v.Text()
}

var examples = [][2]string{
	{"1 + 2*@n - 8/4/2", "6"},
	{"2^3^2 + -2^2", "516"},
	{"@n-1", "2"},
	{"7.5 % 2", "1.5"},
	{"1/3", "0.333333333333"},
	{"2^62", "4611686018427387904"},
	{"2^63", "9.22337203685e+18"},
	{"-1/0", "-inf"},
	{"inf - +inf", "nan"},
	{"'2' * '1e2'", "200"},
	{"'0x1p1' + 1", "Could not convert value to a number"},
	{"'' + ('' < 1) + ('' != 0)", "2"},
	{"1 || 0 && 0", "1"},
	{"!@n == 4 && !''", "1"},
	{"'10' < '9' && '10' > 9 && @n >= 3 && @n <= 3", "1"},
	{"@s != 1 && @null == NULL && NULL < -inf", "1"},
	{"@s < 1", "Error converting string 'Héllo' to number"},
	{"exists(@none) && @none > 1", "0"},
	{"exists(@null) + exists(@n + 1)", "2"},
	{"case(@n, 'yes', @none)", "yes"},
	{"@none", "Could not find the value for a parameter name, consider using EXISTS if applicable for none"},
	{"abs(-1) + ceil(0.1) + floor(1.9) + exp(0) + log(1) + log2(8) + SQRT(4)", "9"},
	{"sqrt(@s)", "nan"},
	{`format("%s|%s|%s|%%\"\n", upper(@s), lower(@s), lower(1))`, `HéLLO|héllo|(null)|%"\n`},
	{"format('%s')", "Not enough arguments for format"},
	{"format('%d', 1)", "Unknown format specifier passed"},
	{"substr('abcdef', -4, -1)", "cde"},
	{"substr('abc', 1, inf)", "bc"},
	{"substr('abc', -4, 2)", ""},
	{"contains('aaaa', 'aa') + startswith(@s, 'H') + strlen(@s)", "10"},
	{"strlen(1)", "Invalid type for argument 0 in function 'strlen': expected a string"},
	{"split(' a b , ,c,')", `["a b" "c"]`},
	{"split('-a;b:c-', ';:', '-')", `["a" "b" "c"]`},
	{"strlen(to_str(to_number('1.50')))", "3"},
	{"geodistance('13.361389,38.115556', 15.087269, 37.502669)", "166274.26"},
	{"geodistance(1, 2, '1 2')", "0"},
	{"geodistance('inf,1', 'x')", "nan"},
	{"timefmt(1709251199)", "2024-02-29T23:59:59Z"},
	{"timefmt(1709251199, '%c|%r|%j %U %V %u|%z %Z %%F %q%')", "Thu Feb 29 23:59:59 2024|11:59:59 PM|060 08 09 4|+0000 GMT %F %q%"},
	{"timefmt(inf)", "null"},
	{"parsetime('20240229T235959+01:00 more', '%Y%m%dT%H%M%S%z')", "1709251199"},
	{"parsetime('thursday, 29  Feb 24 11:59:59 pm', '%a, %d %B %y %r')", "1709251199"},
	{"parsetime('2024-13-01', '%F')", "null"},
	{"format('%s %s %s %s', minute(2862245), hour(2862245), day(2862245), month(2862245))", "2862240 2862000 2851200 2678400"},
	{"format('%s %s %s %s %s', year(0), monthofyear(0), dayofyear(0), dayofmonth(0), dayofweek(0))", "1970 0 0 1 4"},
	{"year(-0.5)", "null"},
	{"", "Syntax error at offset 0 near ''"},
	{"1 < 2 < 3", "Syntax error at offset 6 near '< 3'"},
	{"abs('a", "Syntax error at offset 4 near ''a'"},
	{"info", "Unknown symbol 'info'"},
	{"sin(1)", "Unknown function name 'sin'"},
	{"abs()", "Function 'abs' expects 1 arguments, but got 0"},
}

func TestExamples(t *testing.T) {
	for _, e := range examples {
		if got := answer(e[0]); got != e[1] {
			t.Errorf("%s\n got %s\nwant %s", e[0], got, e[1])
		}
	}
	for name := range functions {
		if !strings.Contains(strings.ToLower(fmt.Sprint(examples)), name+"(") {
			t.Errorf("%s has no example", name)
		}
	}
}

func TestBounds(t *testing.T) {
	for _, e := range [][2]string{
		{strings.Repeat(" ", BytesMax) + "1", "longer than 65536 bytes"},
		{strings.Repeat("(", DepthMax), "more than 64 levels"},
		{strings.Repeat("!", DepthMax), "more than 64 levels"},
		{strings.Repeat("1^", DepthMax), "more than 64 levels"},
		{strings.Repeat("1+", OperandsMax), "more than 2048 operands"},
		{strings.Repeat("substr(@megabyte, 0, inf) && ", 64) + "1", "more than 67108864 bytes"},
		{"contains(@megabyte, substr(@megabyte, 0, 500000))", "out of time"},
	} {
		if got := answer(e[0]); !strings.Contains(got, e[1]) {
			t.Errorf("%.40s: got %.100s, want %s", e[0], got, e[1])
		}
	}
}

func TestHolds(t *testing.T) {
	for text, want := range map[string]bool{"@n == 3": true, "@n > 3": false, "@none != 1": false, "@s + 1": false} {
		if x, _ := Parse(text); x.Holds(new(search.Meter), fieldsOf(x)) != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
	x, _ := Parse("upper(@megabyte)")
	if err := search.Catch(func() error { x.Holds(limitedMeter(0), fieldsOf(x)); return nil }); err != errTime {
		t.Errorf("got %v, want the meter's error", err)
	}
}

func FuzzExpression(f *testing.F) {
	for _, e := range examples {
		f.Add(e[0])
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := answer(text)
		_, err := Parse(text)
		if _, errInside := Parse("(" + text + ")"); err == nil && errInside == nil && answer("("+text+")") != got {
			t.Errorf("parentheses change the result %q", got)
		}
	})
}
