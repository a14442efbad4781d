package lua

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// calls generates random calls of library functions. Most arguments are valid, and some are arbitrary.
type calls struct{ *rand.Rand }

func (g calls) pick(from ...string) string { return from[g.IntN(len(from))] }

// repeat concatenates between 0 and most results of piece.
func (g calls) repeat(most int, piece func() string) string {
	var b strings.Builder
	for range g.IntN(most + 1) {
		b.WriteString(piece())
	}
	return b.String()
}

// quoted returns arbitrary bytes as a Lua string literal.
func quoted(text string) string {
	var b strings.Builder
	b.WriteByte('\'')
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, "\\%03d", c)
		} else {
			b.WriteByte(c)
		}
	}
	b.WriteByte('\'')
	return b.String()
}

func (g calls) pattern() string {
	class := func() string {
		return g.pick("a", "b", "a", "b", ".", "%a", "%w", "%d", "%s", "%A", "%p", "%x", "%z", "%u", "%%", "%.", "1", "[ab]", "[^a]", "[%a1]", "[a-c]", "[]", "[^]]", "[a-]", "%")
	}
	item := func() string {
		switch g.IntN(12) {
		case 0:
			return g.pick("%b()", "%bab", "%f[%a]", "%f[^b]", "%1", "%2", "$", "^", "%b", "%f", "\x00")
		case 1:
			return g.pick("(", ")", "()")
		case 2, 3:
			return "(" + class() + g.pick("", "*", "+", "-", "?") + ")"
		}
		return class() + g.pick("", "", "*", "+", "-", "?")
	}
	return g.pick("", "", "^") + g.repeat(6, item) + g.pick("", "", "$")
}

func (g calls) subject() string {
	return g.repeat(12, func() string {
		return g.pick("a", "b", "a", "b", "c", "1", " ", "(", ")", ".", "%", "]", "\x00", "B", "\xe9")
	})
}

func (g calls) matching() string {
	text, pattern := quoted(g.subject()), quoted(g.pattern())
	from := g.pick("", "", ",1", ",3", ",-2", ",20", ",1,true")
	switch g.IntN(4) {
	case 0:
		return "string.find(" + text + "," + pattern + from + ")"
	case 1:
		return "string.match(" + text + "," + pattern + from + ")"
	case 2:
		return "(function() local t={} for a,b in string.gmatch(" + text + "," + pattern + ") do t[#t+1]=a t[#t+1]=b end return t end)()"
	}
	by := g.pick("'x'", "''", "'<%0>'", "'%1'", "'%2%1'", "'%%'", "'%'", "5", "{a='A',b=1,ab=false}", "string.upper", "function(...) return select('#',...) end",
		"function() end", "nil")
	return "string.gsub(" + text + "," + pattern + "," + by + g.pick("", "", ",1", ",0", ",2") + ")"
}

func (g calls) double() string {
	return g.pick("0", "1", "-1", "0.5", "2.5", "-0.1", "1/3", "100", "255", "123456789", "1e15", "1e16", "-1e100", "2^53", "2^63", "-2^63", "2^64",
		"1/0", "-1/0", "0/0", "-(0/0)", "-0", "5e-324", "1e-5", "0.0001", "99999.5", "'12'", fmt.Sprintf("%v", g.NormFloat64()*1000), fmt.Sprintf("%v", g.ExpFloat64()))
}

func (g calls) formatting() string {
	var format, arguments strings.Builder
	for range 1 + g.IntN(3) {
		format.WriteString(g.pick("", "x", "%%", "\x00"))
		format.WriteString("%" + g.repeat(3, func() string { return g.pick("-", "+", " ", "#", "0") }) + g.pick("", "", "5", "12", "99", "100") +
			g.pick("", "", ".", ".0", ".3", ".14", ".99", ".100"))
		verb := g.pick("d", "i", "o", "u", "x", "X", "e", "E", "f", "g", "G", "c", "s", "q", "a", "")
		format.WriteString(verb)
		argument := g.double()
		if (verb == "s" || verb == "q") && g.IntN(4) > 0 {
			argument = quoted(g.subject())
		}
		arguments.WriteString("," + argument)
	}
	return "string.format(" + quoted(format.String()) + arguments.String() + ")"
}

// literal returns a random Lua literal.
func (g calls) literal(depth int) string {
	if depth > 3 || g.IntN(3) > 0 {
		switch g.IntN(6) {
		case 0, 1:
			return "(" + g.double() + ")"
		case 2:
			return g.pick("true", "false", "cjson.null", "nil", "tostring")
		}
		return quoted(g.repeat(6, func() string { return g.pick("a", "b", "/", "\"", "\\", "\n", "\x00", "\x7f", "\xc3\xa9", "'", "\x1f") }))
	}
	var fields []string
	for range g.IntN(5) {
		key := g.pick("", "", "", "a=", "b=", "['a/b']=", "[1]=", "[2]=", "[3]=", "[4]=", "[12]=", "[0]=", "[1.5]=", "[2^40]=", "[true]=")
		fields = append(fields, key+g.literal(depth+1))
	}
	return "{" + strings.Join(fields, ",") + "}"
}

// json returns random JSON text, occasionally malformed.
func (g calls) json(depth int) string {
	if g.IntN(60) == 0 {
		return g.pick("", "x", "tru", "nan", "-inf", "+1", "0x1F", "0x1.8p1", "01", "1.", "-.5", "-", "'a'", "\"", "]", "}", ",", ":", "1e", "\x00", "[1 2]", "{1:2}", "{\"a\"}", "nan(1)", "0x")
	}
	blank := g.pick("", "", "", " ", "\t\r\n")
	if depth > 4 || g.IntN(3) == 0 {
		switch g.IntN(4) {
		case 0:
			return blank + g.pick("0", "-1", "12", "1.5", "-0.25e3", "1E+2", "1e-7", "123456789012345678", "0.1", fmt.Sprint(g.NormFloat64()))
		case 1:
			return blank + g.pick("true", "false", "null")
		}
		return blank + "\"" + g.repeat(5, func() string {
			return g.pick("a", "b", "/", "\xe9", "\\n", "\\\"", "\\/", "\\\\", "\\u0041", "\\u20ac", "\\ud83d\\ude00", "\\u0000", "\n", "\x7f")
		}) + g.pick("", "", "", "", "", "", "", "", "\\x", "\\ud83d", "\\ude00", "\\u12") + "\""
	}
	var parts []string
	if g.IntN(2) == 0 {
		for range g.IntN(5) {
			parts = append(parts, g.json(depth+1))
		}
		return blank + "[" + strings.Join(parts, ",") + blank + "]"
	}
	for range g.IntN(5) {
		parts = append(parts, blank+g.pick(`"a"`, `"b"`, `"1"`, `"a\u0062"`, `""`)+blank+":"+g.json(depth+1))
	}
	return blank + "{" + strings.Join(parts, ",") + blank + "}"
}

func (g calls) encoding() string { return "cjson.encode(" + g.literal(0) + ")" }

func (g calls) decoding() string {
	text := quoted(g.json(0))
	return "cjson.decode(" + text + ")," + "cjson.encode(cjson.decode(" + text + "))"
}

// packing returns cmsgpack calls that pack and unpack random values, or that unpack random and possibly malformed bytes.
func (g calls) packing() string {
	if g.IntN(2) == 0 {
		return "cmsgpack.pack(" + g.literal(0) + "," + g.literal(0) + "),cmsgpack.unpack(cmsgpack.pack(" + g.literal(0) + "," + g.literal(0) + "))"
	}
	bytes := quoted(g.repeat(12, func() string {
		if g.IntN(3) == 0 {
			return string([]byte{byte(g.Uint32())})
		}
		return g.pick("\x00", "\x01", "\x02", "\x7f", "\xff", "\x81", "\x82", "\x91", "\x92", "\xa1", "\xa2", "\xc0", "\xc2", "\xca", "\xcb", "\xcc",
			"\xcd", "\xce", "\xcf", "\xd0", "\xd1", "\xd2", "\xd3", "\xd9\x01", "\xda\x00\x01", "\xdc\x00\x02", "\xde\x00\x01")
	}))
	return g.pick("cmsgpack.unpack("+bytes+")", "cmsgpack.unpack_one("+bytes+")", "cmsgpack.unpack_limit("+bytes+",2,1)")
}

func (g calls) structure() string {
	format := quoted(g.repeat(6, func() string {
		return g.pick("b", "B", "h", "H", "l", "L", "T", "f", "d", "i", "I", "x", "s", "c0", "c1", "c3", "c", "i1", "i2", "I3", "i4", "i5", "i8", "I8", "i9", "I16", "i32",
			"i33", "!", "!2", "!4", "!3", "!16", ">", "<", ">", "<", " ", "q", "i0")
	}))
	switch g.IntN(4) {
	case 0:
		return "struct.size(" + format + ")"
	case 1:
		return "struct.unpack(" + format + "," + quoted(g.repeat(40, func() string { return string([]byte{byte(g.Uint32()) * byte(g.IntN(2))}) })) +
			g.pick("", "", ",2", ",0", ",-1", ",50") + ")"
	}
	var values strings.Builder
	for range g.IntN(7) {
		values.WriteString("," + g.pick(g.double(), g.double(), "'abcd'", "'5'"))
	}
	return "struct.pack(" + format + values.String() + ")"
}

func (g calls) bits() string {
	f := g.pick("tobit", "bnot", "band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "bswap", "tohex")
	return "bit." + f + "(" + g.double() + g.pick("", ","+g.double(), ","+g.pick("1", "4", "31", "32", "-1", "-5")) + ")"
}

// tables returns a random table operation. The expression yields both the results and the table's contents afterwards.
func (g calls) tables() string {
	n := func() string {
		return g.pick("0", "1", "2", "3", "4", "5", "-1", "7", "1.5", "'2'", "nil", "100")
	}
	item := func() string { return g.pick("1", "2", "3", "'a'", "'b'", "'10'", "5", "nil", "2.5", "true", "{}") }
	list := "{" + g.repeat(8, func() string { return item() + "," }) + g.pick("", "", "a=1,", "[9]=2,", "n=3,", "[2]=7,[1]=8,") + "}"
	if g.IntN(3) == 0 {
		list = "{" + g.repeat(20, func() string { return fmt.Sprint(g.IntN(30)) + "," }) + "}"
	}
	call := g.pick("table.insert(t,"+item()+")", "table.insert(t,"+n()+","+item()+")", "table.insert(t)", "table.remove(t)", "table.remove(t,"+n()+")",
		"table.concat(t,"+g.pick("','", "5", "nil", "{}")+","+n()+","+n()+")", "table.concat(t)", "table.maxn(t)", "table.getn(t)", "table.setn(t,1)",
		"table.sort(t)", "table.sort(t,function(a,b) return a>b end)", "table.sort(t,function(a,b) return true end)", "table.sort(t,function(a,b) return tostring(a)<tostring(b) end)",
		"unpack(t,"+n()+",3)", "unpack(t,"+n()+")", "next(t,"+n()+")", "next(t,'a')", "rawget(t,"+n()+")", "rawset(t,"+n()+","+item()+")",
		"table.foreach(t,function(k,v) if v==2 then return k end end)", "table.foreachi(t,function(k,v) if v==2 then return k end end)",
		"(function(s) for i,v in ipairs(t) do s=s..i..tostring(v~=nil) end return s end)('')", "select("+n()+",unpack(t))", "#t", "t["+n()+"]")
	return "(function(t) local r={pcall(function() return " + call + " end)} return t,r,#t end)(" + list + ")"
}

// numbers returns a random call of a math or conversion function.
func (g calls) numbers() string {
	f := g.pick("math.abs", "math.ceil", "math.floor", "math.fmod", "math.mod", "math.modf", "math.frexp", "math.ldexp", "math.max", "math.min", "math.sqrt",
		"math.pow", "math.exp", "math.log", "math.log10", "math.deg", "math.rad", "math.random", "tostring", "tonumber", "string.rep", "string.char", "string.len", "type")
	argument := func() string {
		return g.pick(g.double(), g.double(), g.double(), "'0x1F'", "' 7 '", "'1e1'", "'z'", "''", "'7fff'", "'-101'", "36", "16", "2", "3", "nil")
	}
	if f == "string.rep" {
		return "(string.rep('ab'," + g.pick("0", "1", "3.7", "-1", "'2'", "nil") + "))"
	}
	call := f + "(" + argument() + g.pick("", ","+argument(), ","+argument()) + ")"
	if f == "math.random" { // Redis continues the sequence across scripts, so seed it first.
		return "math.randomseed(" + g.double() + ")," + call
	}
	return call
}

var generatedCalls = flag.Int("lua.calls", 0, "how many random calls of each library are compared with a real redis-server (0: by test tier)")

// Random library calls, from fixed seeds, must give the same results as on a real redis-server.
func TestGeneratedCalls(t *testing.T) {
	s, p, theirs := sandbox(t), wrapper(t), redis(t)
	for _, test := range []struct {
		name string
		call func(calls) string
	}{
		{"patterns", calls.matching},
		{"formats", calls.formatting},
		{"encoded JSON", calls.encoding},
		{"decoded JSON", calls.decoding},
		{"MessagePack", calls.packing},
		{"structures", calls.structure},
		{"bits", calls.bits},
		{"tables", calls.tables},
		{"numbers", calls.numbers},
	} {
		t.Run(test.name, func(t *testing.T) {
			failures := 0
			for seed := range uint64(cmp.Or(*generatedCalls, sizetest.Pick(t, 50, 1000))) {
				source := "return " + test.call(calls{rand.New(rand.NewPCG(seed, 1))})
				if want, got := theirs(source), execute(t, s, p, source); want != got {
					t.Errorf("seed %d: %s\nredis: %.1000q\nours:  %.1000q", seed, source, want, got)
					if failures++; failures == 5 {
						return
					}
				}
			}
		})
	}
}
