package oracle

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"pgregory.net/rapid"
)

// luaString returns s as a Lua string literal.
func luaString(s string) string {
	var b strings.Builder
	b.WriteByte('\'')
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, "\\%03d", c)
		} else {
			b.WriteByte(c)
		}
	}
	b.WriteByte('\'')
	return b.String()
}

// luaValue draws an expression of any type. The reply that a table becomes depends on its fields. It never draws -0, because C Lua would
// then turn all other zeros of the script into -0.
func luaValue(t *rapid.T, depth int) string {
	inner := func() string { return luaValue(t, depth+1) }
	kinds := []string{"plain", "number", "string", "plain", "number", "string", "array", "array", "ok", "err", "double", "map", "set", "big", "verbatim", "fields", "odd", "meta"}
	if depth > 2 {
		kinds = kinds[:3]
	}
	switch one(t, "kind", kinds...) {
	case "number":
		return one(t, "number", "0", "1", "-1", "3.99", "-3.99", "1e15", "2^53", "2^63", "-2^63", "1e300", "-1e300", "0/0", "1/0", "-1/0", "0x10", "1e-9", "#KEYS", "tonumber('12')")
	case "string":
		return one(t, "string", "''", "'a'", "'12'", `'a\r\nb'`, `'\0\255'`, "KEYS[1]", "ARGV[1]", "tostring(1.5)", "1 ..''", "('x'):rep(300)", "_VERSION")
	case "array":
		var list []string
		for range rapid.IntRange(0, 4).Draw(t, "elements") {
			list = append(list, inner())
		}
		return "{" + strings.Join(list, ",") + "}"
	case "ok":
		return "{ok=" + one(t, "ok", "'fine'", "''", `'a\r\nb'`, `'\0x'`, "12", "true", "{}") + "}"
	case "err":
		return "{err=" + one(t, "err", "'ERR bad'", "'BAD'", "''", "'-ERR x y'", `'ERR a\r\nb'`, "true", "{}") + "}"
	case "double":
		return "{double=" + one(t, "double", "1.5", "0.1", "1e17", "3", "1/0", "-1/0", "'2'", "1e-7", "123456789.125", "{}") + "}"
	case "map":
		return "{map={" + one(t, "map", "", "a=1", "1,2,3", "a=true,b=false,[3.5]='x'", "[true]=1", "a={ok='x'},b={1,2}", "a="+inner()) + "}}"
	case "set":
		return "{set={" + one(t, "set", "", "a=true", "a=1,b=2", "5,6", "[{1}]=true") + "}}"
	case "big":
		return "{big_number=" + one(t, "big", "'1234567890123456789012'", "'x'", `'1\r\n2'`, "12", "''") + "}"
	case "verbatim":
		return "{verbatim_string={" + one(t, "verbatim", "format='txt',string='some'", "format='markdown',string='x'", "format='t',string=''", "string='x'", "format='txt',string=12", `format='a\r\n',string='\r\n'`) + "}}"
	case "fields":
		return "{" + inner() + "," + one(t, "field", "a", "ok", "err", "double", "map", "set", "[0]", "[3]", "[-1]", "[2.5]") + "=" + inner() + "," + inner() + "}"
	case "odd":
		return one(t, "odd", "function() end", "coroutine.create(print)", "redis.call", "{redis.call,1}", "select(2,1,'two','three')", "{nil,nil,3}", "unpack({1,2,3})")
	case "meta":
		return "setmetatable({" + inner() + "},{__index=function(t,k) return k end})"
	}
	return one(t, "plain", "nil", "true", "false", "{}")
}

// luaFault draws a statement that usually ends the script with an error. It never raises a table without an err field, which crashes
// redis-server 7.0.
func luaFault(t *rapid.T) string {
	fault := one(t, "fault", "error('bad')", "error('two words')", "error({err='MY error'})", "error({err=5})", "error('a\\0b')", "error({err='ERR a',ignore_error_stats_update=1})", "error('x',0)", "error('x',2)", "error()", "error(12)", "error(true)",
		"error(redis.error_reply('GONE it is'))", "error({err='a\\r\\nb'})", "error({err='X y',source='me',line=7})", "error('a\\nb')", "local n=nil;n.x=1", "local n=nil;n()", "local n={};n.a.b=1", "local n={}+1", "local n=1 ..{}", "local n={}<{}", "local n=1<'a'", "local n=#nil",
		"nosuch()", "nosuch=1", "redis.nosuch()", "redis.call=1", "string.rep()", "('x'):nosuch()", "tonumber({},99)", "redis.call()", "redis.call('nosuch')", "redis.call('get')", "redis.call('get',{})", "redis.call('get',nil)", "redis.call({})",
		"redis.call('config','get','x')", "redis.call('multi')", "redis.call('watch','a')", "redis.call('subscribe','c')", "assert(false)", "assert(nil,'gone')", "assert(false,{err='OUT of it'})", "assert(redis.pcall('get'))",
		"setmetatable(_G,{})", "KEYS=1", "ARGV[1]=nil", "rawset(_G,'x',1)", "getmetatable(_G).__index=nil", "loadstring('x x')()", "loadstring('error(\"in a chunk\")')()", "cjson.decode('{')", "cjson.encode(print)", "unpack({},1,1e7)", "coroutine.wrap(function() error('within') end)()", "select(0)", "table.concat({{}})", "for i=1,'x' do end", "xpcall(nosuch2,print)")
	if rapid.IntRange(0, 5).Draw(t, "line") == 0 {
		fault = "\n" + fault
	}
	switch one(t, "where", "here", "here", "here", "function", "pcall", "nested") {
	case "function":
		return "local function bad()\n" + fault + " end bad() "
	case "pcall":
		return "pcall(function() " + fault + " end) "
	case "nested":
		return "local function bad() " + fault + " end\nlocal ok,e=pcall(bad)\nif not ok then error(type(e)=='table' and {err='AGAIN '..tostring(e.err)} or e) end "
	}
	return "do " + fault + " end "
}

// luaOfRedis draws an expression that uses the other members of the redis table.
func luaOfRedis(t *rapid.T) string {
	return one(t, "redis", "redis.status_reply('FINE')", "redis.status_reply('a b')", "redis.status_reply()", "redis.status_reply(1)", "redis.status_reply('a','b')", "redis.error_reply('BAD')", "redis.error_reply('two words')", "redis.error_reply('-CODE text')",
		"redis.error_reply('-CODE')", "redis.error_reply('')", "redis.error_reply({})", "redis.error_reply(5)", "redis.sha1hex('x')", "redis.sha1hex('')", "redis.sha1hex(12)", "redis.sha1hex({})", "pcall(redis.sha1hex)", "pcall(redis.sha1hex,1,2)",
		"redis.REPL_ALL,redis.REPL_NONE,redis.REPL_AOF,redis.REPL_SLAVE,redis.REPL_REPLICA", "redis.LOG_DEBUG,redis.LOG_VERBOSE,redis.LOG_NOTICE,redis.LOG_WARNING", "redis.replicate_commands()", "redis.set_repl(redis.REPL_ALL)", "pcall(redis.set_repl,9)", "pcall(redis.set_repl)",
		"pcall(redis.setresp)", "pcall(redis.setresp,4)", "pcall(redis.setresp,'3x')", "redis.log(redis.LOG_DEBUG,'a','b')", "pcall(redis.log)", "pcall(redis.log,1)", "pcall(redis.log,9,'x')", "pcall(redis.log,'x','y')", "redis.breakpoint()",
		"redis.acl_check_cmd('get','a')", "redis.acl_check_cmd('set','a','b')", "pcall(redis.acl_check_cmd,'nosuch')", "pcall(redis.acl_check_cmd)", "pcall(redis.acl_check_cmd,{})", "#KEYS,#ARGV", "redis.nosuch", "pcall(function() return nosuch end)", "type(redis),type(_G),type(cjson),type(bit)",
		"pcall(redis.call)", "pcall(redis.call,'nosuch')", "redis.pcall('get')", "redis.pcall('nosuch','x')", "redis.pcall()", "redis.pcall('get',{})", "redis.pcall('set','a')", "redis.pcall('multi')", "redis.pcall('eval','return 1',0)", "redis.pcall('PING')", "redis.pcall('echo',1.5)",
		"redis.pcall('echo',2^52)")
}

// sameSorted compares values regardless of order, because Lua's maps are unordered and a RESP2 client gets them as arrays.
func sameSorted(a, b compare.Value) bool {
	return exectest.EqualValues(a, b) || exectest.EqualValues(sorted(a, true), sorted(b, true))
}

// sorted returns v with its sets and maps sorted, and its arrays too if arrays is true.
func sorted(v compare.Value, arrays bool) compare.Value {
	if v.Text == "-nan" { // Redis 7.2 writes nan
		v.Text = "nan"
	}
	v.List = slices.Clone(v.List)
	for i := range v.List {
		v.List[i] = sorted(v.List[i], arrays)
	}
	switch {
	case v.Kind == '%':
		return v.Sorted(2)
	case v.Kind == '~', v.Kind == '*' && arrays:
		return v.Sorted(1)
	}
	return v
}
