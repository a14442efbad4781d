package lua

import "testing"

var benchmarks = []struct{ name, program string }{
	{"modulo", "local x=0 for i=1,1000000 do x=x+i%7 end return x"},
	{"while", "local i,n=0,0 while i<500000 do i=i+1 if i>n then n=i end end return n"},
	{"power", "local x=0 for i=1,100000 do x=x+i^3+i^-0.7 end return x"},
	{"fibonacci", "local function fib(n) if n<2 then return n end return fib(n-1)+fib(n-2) end return fib(25)"},
	{"closures", "local n=0 for i=1,100000 do local f=function() return i end n=n+f() end return n"},
	{"native", "local n=0 local max=math.max for i=1,300000 do n=n+max(i,5) end return n"},
	{"array", "local t={} for i=1,100000 do t[i]=i end local s=0 for i=1,#t do s=s+t[i] end return s"},
	{"field", "local t={a=1,b=2} for i=1,300000 do t.a=t.a+t.b end return t.a"},
	{"keys", "local t={} for i=1,30000 do t[i%100 ..'']=i end local n=0 for i=1,100000 do n=n+(t['5'] or 0) end return n"},
	{"pairs", "local t={} for i=1,1000 do t['k'..i]=i end local n=0 for i=1,100 do for k,v in pairs(t) do n=n+v end end return n"},
	{"insert", "local t={} for i=1,100000 do table.insert(t,i) end return #t"},
	{"sort", "local t={} for i=1,20000 do t[i]=i*7919%20011 end table.sort(t) return #t"},
	{"sort by function", "local t={} for i=1,5000 do t[i]=i*7919%20011 end table.sort(t,function(a,b) return a>b end) return #t"},
	{"objects", "local n=0 for i=1,100000 do local p={x=i,y=i+1} n=n+p.x+p.y end return n"},
	{"methods", "local A={} A.__index=A function A:add(x) self.n=self.n+x end local a=setmetatable({n=0},A) for i=1,100000 do a:add(i) end return a.n"},

	{"join", "local n=0 for i=1,100000 do local s='k'..i n=n+#s end return n"},
	{"concat", "local t={} for i=1,1000 do t[i]='value '..i end local s for i=1,100 do s=table.concat(t,',') end return #s"},
	{"format", "local s for i=1,20000 do s=string.format('%s:%d:%5.2f','key',i,i/3) end return s"},
	{"gsub", "local s=('hello world '):rep(100) local n for i=1,100 do n=s:gsub('%w+','<%0>') end return #n"},
	{"gsub by function", "local s=('hello world '):rep(100) for i=1,50 do s:gsub('%w+',string.upper) end return 1"},
	{"find", "local n=0 for i=1,100000 do if ('user:1234:name'):find('^(%w+):(%d+)') then n=n+1 end end return n"},
	{"plain find", "local s=('x'):rep(1000)..'needle' local n for i=1,20000 do n=s:find('needle',1,true) end return n"},
	{"gmatch", "local s=('a=1, b=2; '):rep(100) local n=0 for i=1,50 do for k,v in s:gmatch('(%w+)=(%w+)') do n=n+1 end end return n"},
	{"split", "local s=('field,'):rep(1000) local n=0 for i=1,20 do for w in s:gmatch('[^,]+') do n=n+1 end end return n"},
	{"trim", "local s='   some text in the middle   ' for i=1,20000 do s:match('^%s*(.-)%s*$') end return 1"},
	{"sub", "local s='hello world' local n=0 for i=1,200000 do n=n+#s:sub(i%7,-2) end return n"},
	{"byte", "local s='hello world' local n=0 for i=1,200000 do n=n+s:byte(i%11+1) end return n"},
	{"rep", "for i=1,1000 do local s=('abc'):rep(1000) end return 1"},
	{"upper", "local s=('abc'):rep(1000) for i=1,2000 do s:upper() end return 1"},
	{"tonumber", "local n=0 for i=1,100000 do n=n+tonumber('12.5')+tonumber('17') end return n"},
	{"tostring", "local n=0 for i=1,50000 do n=n+#tostring(i)+#tostring(i/8) end return n"},

	{"json encode", jsonExample + "for i=1,1000 do cjson.encode(t) end return 1"},
	{"json decode", jsonExample + "local s=cjson.encode(t) for i=1,1000 do cjson.decode(s) end return #s"},
	{"msgpack", jsonExample + "local s=cmsgpack.pack(t) for i=1,1000 do s=cmsgpack.pack(cmsgpack.unpack(s)) end return #s"},
	{"struct", "local n=0 for i=1,20000 do local a,b=struct.unpack('>I4d',struct.pack('>I4d',i,i/2)) n=n+a+b end return n"},
	{"bit", "local n=0 local band,lshift=bit.band,bit.lshift for i=1,200000 do n=n+band(lshift(i,3),255) end return n"},
}

// jsonExample builds a table of about 1 KB that resembles a job in a job queue.
const jsonExample = `local t={id=123456,name='send mail',opts={attempts=3,delay=1500.5,backoff={type='exponential',delay=1000}},tags={'a','b','c'},
	done=false,items={}} for i=1,12 do t.items[i]={id=i,name='item number '..i,price=i/4,ok=true} end `

func BenchmarkPrograms(b *testing.B) {
	for _, bench := range benchmarks {
		b.Run(bench.name, func(b *testing.B) {
			run := prepare(b, bench.program)
			b.ReportAllocs()
			for b.Loop() {
				run()
			}
		})
	}
}

func prepare(b *testing.B, program string) (run func()) {
	s := sandbox(b)
	p, err := Compile(program, "@bench")
	if err != nil {
		b.Fatal(err)
	}
	return func() {
		if _, err := s.Run(p, Limits{Steps: 1e12, Bytes: 1 << 30}); err != nil {
			b.Fatal(err)
		}
	}
}

// prepareCall returns a function that runs a script as the server does: in a freshly reset state, with KEYS and ARGV.
// redis.call is a stub.
func prepareCall(b *testing.B, program string) (run func()) {
	s := New()
	if err := s.OpenLibraries(); err != nil {
		b.Fatal(err)
	}
	redis := s.NewTable(0, 1)
	if err := s.Register(redis, map[string]Function{"call": func(c *Call) error { return c.Return(Number(float64(c.ArgCount()))) }}); err != nil {
		b.Fatal(err)
	}
	if err := s.Globals.Set(Constant("redis"), redis.Value()); err != nil {
		b.Fatal(err)
	}
	keys, argv := Constant("KEYS"), Constant("ARGV")
	s.FinishSetup(keys, argv)
	p := compiled(b, program)
	key := [][]byte{[]byte("key")}
	return func() {
		s.Reset()
		if s.SetGlobalArray(keys, key) != nil || s.SetGlobalArray(argv, nil) != nil {
			b.Fatal("no memory")
		}
		if _, err := s.Run(p, Limits{Steps: 1e9, Bytes: 1 << 26}); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkCall(b *testing.B) {
	run := prepareCall(b, "return redis.call('INCR',KEYS[1])")
	b.ReportAllocs()
	for b.Loop() {
		run()
	}
}
