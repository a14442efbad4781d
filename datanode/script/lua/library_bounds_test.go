package lua

import (
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Library calls that take too long or need too much memory are killed at the limits. A call must not allocate memory that was refused.
func TestLibrariesKilled(t *testing.T) {
	const steps, memory = "steps", "memory"
	long := "local s=('a'):rep(1e6) "
	for _, test := range []struct{ name, program, by string }{
		{"pattern with many stars", "return ('a'):rep(100):find('a*a*a*a*a*a*a*a*b')", steps},
		{"pattern with many dashes", "return ('a'):rep(100):find('a-a-a-a-a-a-a-a-b')", steps},
		{"pattern with many question marks", "return ('a'):rep(40):find(('a?'):rep(40)..('a'):rep(41))", steps},
		{"pattern with sets", "return ('a'):rep(100):find('[^b]*[^b]*[^b]*[^b]*[^b]*[^b]*b')", steps},
		{"long sets", "return ('a'):rep(1e6):find('['..('b'):rep(1e6)..'a]*c')", steps},
		{"long set after a dash", "return ('a'):rep(1e6):find('['..('b'):rep(1e6)..'a]-c')", steps},
		{"long set at a border", "return ('a'):rep(1e6):find('%f['..('b'):rep(1e6)..']')", steps},
		{"long plain pattern", "local p=('x'):rep(1e6) while true do (''):find(p) end", steps},
		{"long replacement of nothing", "local s=('a'):rep(1e5) return s:gsub('()',('%0'):rep(1e5))", steps},
		{"pattern with captures", "return ('a'):rep(100):find('(a*)(a*)(a*)%1%2%3(a*)(a*)b')", steps},
		{"quadratic find", long + "return s:find('.-b')", steps},
		{"quadratic find with classes", long + "return s:find('%a*%d')", steps},
		{"quadratic balance", "local s=('('):rep(1e6) return s:find('%b()')", steps},
		{"quadratic back references", long + "return s:find('(a*)%1b')", steps},
		{"pattern in gsub", "return ('a'):rep(100):gsub('a*a*a*a*a*a*a*b','')", steps},
		{"pattern in gmatch", "for x in ('a'):rep(100):gmatch('a*a*a*a*a*a*a*b') do end", steps},
		{"find after find", long + "while true do s:find('b') end", steps},
		{"plain find after find", long + "while true do s:find('ab',1,true) end", steps},
		{"gsub after gsub", long + "while true do s:gsub('b','') end", steps},
		{"function of gsub", "('a'):gsub('a',function() while true do end end)", steps},
		{"sub", long + "while true do s:sub(2) end", steps},
		{"byte", long + "while true do s:byte(1,7000) end", steps},
		{"upper", long + "while true do s:upper() end", steps},
		{"format", long + "while true do string.format('%s',s) end", steps},
		{"quote", long + "while true do string.format('%q',s) end", steps},
		{"format of nothing", long + "while true do string.format(s) end", steps},
		{"rep of nothing", "while true do (''):rep(2^31-1) end", steps},

		{"encode", "local t={} for i=1,1e4 do t[i]=i end while true do cjson.encode(t) end", steps},
		{"encode long strings", long + "while true do cjson.encode(s) end", steps},
		{"encode many holes", "cjson.encode_sparse_array(false,0) while true do pcall(cjson.encode,{[1e5]=1}) end", steps},
		{"encode of errors", "local t={} for i=1,1e5 do t[i]=i end t.x=tostring while true do pcall(cjson.encode,t) end", steps},
		{"decode", "local s='['..('1,'):rep(1e4)..'1]' while true do cjson.decode(s) end", steps},
		{"decode blanks", "local s=(' '):rep(1e6)..'1' while true do cjson.decode(s) end", steps},
		{"decode long strings", "local s='\"'..('a'):rep(1e6)..'\"' while true do cjson.decode(s) end", steps},
		{"decode escapes", "local s='\"'..('\\\\n'):rep(1e5)..'\"' while true do cjson.decode(s) end", steps},
		{"decode long numbers", "local s=('1'):rep(1e5) while true do cjson.decode(s) end", steps},
		{"pack", "local t={} for i=1,1e4 do t[i]=i end while true do cmsgpack.pack(t) end", steps},
		{"pack a map", "local t={} for i=1,1e4 do t[-i]=i end while true do cmsgpack.pack(t) end", steps},
		{"pack long strings", long + "while true do cmsgpack.pack(s) end", steps},
		{"unpack", "local t={} for i=1,1e4 do t[i]=i end local s=cmsgpack.pack(t) while true do cmsgpack.unpack(s) end", steps},
		{"unpack long strings", long + "s=cmsgpack.pack(s) while true do cmsgpack.unpack(s) end", steps},
		{"struct", "local f=('b'):rep(1e5) while true do struct.size(f) end", steps},
		{"struct of blanks", "local f=(' '):rep(1e6) while true do struct.pack(f) struct.unpack(f,'') end", steps},
		{"struct of strings", long + "while true do struct.unpack('s',struct.pack('s',s)) end", steps},
		{"struct of nothing", "local f=('i0'):rep(7000) while true do struct.unpack(f,'') end", steps},

		{"pack many references", "local t={('x'):rep(1e5)} for i=1,14 do t={t,t} end return cmsgpack.pack(t)", memory},
		{"unpack many tables", "return cmsgpack.unpack('\\221\\0\\15\\255\\255'..('\\144'):rep(2^20))", memory},
		{"unpack many maps", "return cmsgpack.unpack('\\221\\0\\15\\255\\255'..('\\129\\1\\1'):rep(2^20))", memory},
		{"unpack many tables side by side", "return cmsgpack.unpack(('\\220\\1\\0'..('\\144'):rep(256)):rep(7000))", memory},
		{"pad", "return struct.pack(('x'):rep(3e7))", memory},
		{"struct of long strings", "local s=('x'):rep(1e6) return struct.pack(('c0'):rep(100)," + argumentsOf("s", 100) + ")", memory},
		{"struct of a long string", "local s=('x'):rep(2e7) return struct.unpack('c20000000',s)", memory},
		{"encode many references", "local t={1} for i=1,40 do t={t,t} end return cjson.encode(t)", memory},
		{"encode a hole", "cjson.encode_sparse_array(false,0) return cjson.encode({[2^31-1]=1})", memory},
		{"encode escapes", "return cjson.encode(('\\0'):rep(8e6))", memory},
		{"decode many tables", "return cjson.decode('['..('[],'):rep(1e6)..'1]')", memory},
		{"decode many strings", "return cjson.decode('['..('\"\",'):rep(2e6)..'1]')", memory},
		{"decode many keys", "local t={} for i=1,3e5 do t[i]='\"'..i..'\":{}' end return cjson.decode('{'..table.concat(t,',')..'}')", memory},
		{"many tables of functions", "local t={} while true do t[#t+1]=cjson.new() end", memory},
		{"rep", "return ('x'):rep(1e9)", memory},
		{"rep of much", "local s=('x'):rep(1e6) return s:rep(2^31-1)", memory},
		{"growing gsub", "local s=('x'):rep(1e5) return s:gsub('x',s)", memory},
		{"many captures", "local s=('x'):rep(2e6) return s:find(('('):rep(32)..'.*'..(')'):rep(32))", memory},
		{"quotes", "local s=('\\0'):rep(5e6) return ('%q'):format(s)", memory},
		{"many formats", "local s=('x'):rep(1e6) return (('%s'):rep(100)):format(" + argumentsOf("s", 100) + ")", memory},
		{"upper of much", "local s=('x'):rep(17e6) return s:upper()", memory},
		{"wide formats", "local f=('%99d'):rep(200) local t={} for i=1,200 do t[i]=i end while true do t[#t+1]=f:format(unpack(t,1,200)) end", memory},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := sandbox(t)
			p, err := Compile(test.program, "@user_script")
			if err != nil {
				t.Fatal(err)
			}
			limits, want := Limits{Steps: 1e6, Bytes: 32 << 20}, ErrSteps
			if test.by == memory {
				limits, want = Limits{Steps: 1e9, Bytes: sizetest.Pick(t, 1<<20, limits.Bytes)}, ErrMemory
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if _, err = s.Run(p, limits); !errors.Is(err, want) {
				t.Fatalf("ended with %v, want %v", err, want)
			}
			runtime.ReadMemStats(&after)
			if got := after.TotalAlloc - before.TotalAlloc; test.by == memory && got > 256<<20 {
				t.Errorf("allocated %d MiB", got>>20)
			}
		})
	}
}

func argumentsOf(name string, n int) string {
	var text strings.Builder
	text.WriteString(name)
	for range n - 1 {
		text.WriteString("," + name)
	}
	return text.String()
}

// A pattern that exceeds the matcher's recursion limit raises an error. C Lua would crash.
func TestDeepPattern(t *testing.T) {
	got := execute(t, sandbox(t), wrapper(t), "return ('a'):rep(1e5):find(('a?'):rep(1e5))")
	if want := `false "user_script:1: pattern too complex"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// FuzzPattern matches arbitrary patterns against arbitrary text.
func FuzzPattern(f *testing.F) {
	for _, seed := range [][2]string{
		{"hello world", "(%w+) (%w+)"}, {"a(b)c", "%b()"}, {"THE fox", "%f[%a]%a+"}, {"abab", "(ab)%1"}, {"x", "[^]a-z%d]-$"}, {"a", "()a()"},
		{"aaaa", "a*a*a*b"}, {"a", "[a"}, {"a", "%"}, {"a", "(a"}, {"\x00", "%z"}, {"", "^$"},
	} {
		f.Add(seed[0], seed[1])
	}
	s := sandbox(f)
	p, err := Compile("local s,p=KEYS[1],KEYS[2] s:find(p) s:gsub(p,'<%0%1>') for a in s:gmatch(p) do end", "@fuzz")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text, pattern string) { fuzzRun(t, s, p, text, pattern) })
}

// FuzzJSON decodes arbitrary text as JSON, and re-encodes the result.
func FuzzJSON(f *testing.F) {
	for _, seed := range []string{
		`{"a":[1,2.5e3,null,true],"b":{"c":"\u00e9\ud83d\ude00\n"}}`, `[[[]]]`, `"\`, `[1,`, `{"a"`, `nan(x)`, `-Infinity`, `0x1.8p3`, " [ ] x", "1\x002",
	} {
		f.Add(seed)
	}
	s := sandbox(f)
	p, err := Compile("cjson.encode_sparse_array(true) cjson.encode_invalid_numbers(true) return cjson.decode(cjson.encode(cjson.decode(KEYS[1])))", "@fuzz")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) { fuzzRun(t, s, p, text) })
}

// FuzzUnpack decodes arbitrary bytes as MessagePack, and re-encodes the result.
func FuzzUnpack(f *testing.F) {
	for _, seed := range []string{
		"\x01\xff\xa1a\xc0\xc2\xc3", "\x92\x01\x02", "\x81\xa1a\x01", "\xca\x00\x00\x00\x00\xcb", "\xcf\xff\xff\xff\xff\xff\xff\xff\xff", "\xd9\x01a\xda\x00\x01a",
		"\xdb\xff\xff\xff\xff", "\xdd\xff\xff\xff\xff\x01", "\xdf\x00\x00\x00\x01\x01\x01", "\xc1",
	} {
		f.Add(seed)
	}
	s := sandbox(f)
	p, err := Compile("cmsgpack.unpack_limit(KEYS[1],2,1) return cmsgpack.unpack(cmsgpack.pack(cmsgpack.unpack(KEYS[1])))", "@fuzz")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) { fuzzRun(t, s, p, text) })
}

// FuzzStruct unpacks arbitrary bytes with an arbitrary format, and packs the result again.
func FuzzStruct(f *testing.F) {
	for _, seed := range []string{"!8bd", ">I2h", "<i16", "bc0", "sss", "i9i3", "!4 x i", "fdlLT"} {
		f.Add(seed, "\x02\x00\x00\x00\x00\x00\x00\x00\x00abc\x00\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")
	}
	s := sandbox(f)
	p, err := Compile("pcall(struct.size,KEYS[1]) return struct.pack(KEYS[1],struct.unpack(KEYS[1],KEYS[2]))", "@fuzz")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, format, data string) { fuzzRun(t, s, p, format, data) })
}

// FuzzFormat formats a string and a number with an arbitrary format.
func FuzzFormat(f *testing.F) {
	for _, seed := range []string{"%s %d", "%-5.2s|%+05d", "%#x %#o", "%e %g", "%q%c", "%99.99f", "%", "%%"} {
		f.Add(seed, "text", 1.5)
	}
	s := sandbox(f)
	p, err := Compile("return KEYS[1]:format(KEYS[2],KEYS[3],KEYS[3],KEYS[2])", "@fuzz")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, format, text string, number float64) { fuzzRun(t, s, p, format, text, number) })
}

// fuzzRun runs a program with tight limits. The program may raise any Lua error, or be killed.
func fuzzRun(t *testing.T, s *State, p *Proto, keys ...any) {
	s.Reset()
	values := s.NewTable(len(keys), 0)
	for i, key := range keys {
		var v Value
		switch key := key.(type) {
		case string:
			v = s.String(key)
		case float64:
			v = Number(key)
		}
		if err := values.SetInt(i+1, v); err != nil {
			t.Fatal(err)
		}
	}
	global(t, s, "KEYS", values.Value())
	_, err := s.Run(p, Limits{Steps: 1e5, Bytes: 1 << 20})
	var raised *Error
	var killed *Killed
	if err != nil && !errors.As(err, &raised) && !errors.As(err, &killed) {
		t.Fatalf("ended with %v", err)
	}
}
