package lua

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// generator generates random programs. Most operands have the right type, so that programs don't fail early. One in forty doesn't.
type generator struct {
	*rand.Rand
	b      strings.Builder
	locals []variable
	depth  int
	loops  int
	varied bool // inside a vararg function
}

type variable struct {
	name string
	kind byte // 'n'umber, 's'tring, 't'able of numbers, 'f'unction of numbers, or 'a'ny
}

func (g *generator) pick(from ...string) string { return from[g.IntN(len(from))] }

// variable returns a local variable of the given kind, or a constant if it finds none.
func (g *generator) variable(kind byte) string {
	for range 8 {
		if len(g.locals) == 0 {
			break
		}
		if v := g.locals[g.IntN(len(g.locals))]; v.kind == kind || kind == 'a' {
			return v.name
		}
	}
	return g.constant(kind)
}

func (g *generator) constant(kind byte) string {
	switch kind {
	case 'n':
		return g.pick("0", "1", "2", "3", "(-1)", "0.5", "1e3", "7", "10", "1e15", "2^53", "#KEYS")
	case 's':
		return g.pick("'a'", "'b'", "'x1'", "'10'", "' 5 '", "''", "'0x10'")
	case 't':
		return g.pick("({})", "({1,2,3})", "({4,a=1,b=2})", "({1,nil,3})", "({5,6,7,8,[9]=1,[12]=2})", "({[3]=1,[2]=2,[1]=3})")
	case 'f':
		return g.pick("math.floor", "math.max", "math.abs", "math.ceil", "tostring", "tonumber")
	}
	return g.pick("nil", "true", "false", "1", "'a'", "{}")
}

func (g *generator) expression(kind byte) string {
	if g.IntN(40) == 0 {
		kind = "nstfa"[g.IntN(5)]
	}
	g.depth++
	defer func() { g.depth-- }()
	if g.depth > 6 || g.IntN(3) == 0 {
		return g.variable(kind)
	}
	switch kind {
	case 'n':
		return g.number()
	case 's':
		return g.text()
	case 't':
		return g.table()
	case 'f':
		return g.function()
	}
	return g.any()
}

func (g *generator) number() string {
	n := func() string { return g.expression('n') }
	switch g.IntN(14) {
	case 12:
		return "(" + g.variable('s') + "):" + g.pick("len()", "byte()", "byte("+n()+")", "find('1')")
	case 13:
		return "select('#'," + g.expression('a') + "," + g.variable('t') + "[" + n() + "])"
	case 0, 1, 2, 3:
		return "(" + n() + g.pick("+", "-", "*", "/", "%", "^") + n() + ")"
	case 4:
		return "(- " + n() + ")"
	case 5:
		return "#" + g.variable(g.pick("t", "s")[0])
	case 6:
		return "(" + g.variable('t') + g.pick("[1]", "[2]", ".a", "['b']", "["+n()+"]") + " or " + n() + ")"
	case 7, 8:
		return "(" + g.variable('f') + ")(" + n() + "," + n() + ")"
	case 9:
		return "(" + g.expression('a') + " and " + n() + " or " + n() + ")"
	case 10:
		return g.pick("math.floor", "math.max", "math.min", "math.abs", "tonumber") + "(" + n() + ")"
	}
	return "(" + g.pick("'10'", "' 5 '", "'0x10'") + "+" + n() + ")"
}

func (g *generator) text() string {
	switch g.IntN(8) {
	case 6:
		return "(" + g.expression('s') + "):" + g.pick("upper()", "sub(2)", "sub("+g.expression('n')+",-1)", "rep(2)", "reverse()", "gsub('%d','<%0>')", "match('%a*')")
	case 7:
		return "({pcall(" + g.function() + "," + g.variable('a') + ")})[2]"
	case 0, 1:
		return "(" + g.expression('s') + " .. " + g.expression('s') + ")"
	case 2:
		return "(" + g.expression('n') + " .. " + g.expression('s') + " .. " + g.expression('n') + ")"
	case 3:
		return "table.concat(" + g.variable('t') + ",',')"
	case 4:
		return "type(" + g.expression('a') + ")"
	}
	return "tostring(" + g.expression('n') + ")"
}

func (g *generator) table() string {
	n := func() string { return g.expression('n') }
	switch g.IntN(8) {
	case 6:
		// An object whose methods and missing fields come from another table.
		return "setmetatable({a=" + n() + "},{__index={b=" + n() + ",add=function(self,x) self.a=(self.a or 0)+x return self end}}):add(" + n() + ")"
	case 7:
		return "(function() local t=" + g.variable('t') + " t[" + g.pick("1.5", "-1", "'a'", "true", "2^53", "3") + "]=" + n() + " return t end)()"
	case 0, 1:
		return "{" + n() + "," + n() + "}"
	case 2:
		return "{" + n() + "," + g.pick("a", "b", "c") + "=" + n() + ",[" + n() + "]=" + n() + "}"
	case 3:
		return "{unpack(" + g.variable('t') + ")}"
	case 4:
		if g.varied {
			return "{...}"
		}
	}
	return "setmetatable({" + n() + "},{__" + g.pick("index", "newindex", "call", "add", "concat", "eq", "lt", "le", "unm", "mul") + "=" +
		g.function() + "})"
}

func (g *generator) any() string {
	kind := "nstf"[g.IntN(4)]
	switch g.IntN(5) {
	case 0:
		return "(" + g.expression(kind) + g.pick("==", "~=") + g.expression(kind) + ")"
	case 1, 2:
		kind = "ns"[g.IntN(2)]
		return "(" + g.expression(kind) + g.pick("<", ">", "<=", ">=") + g.expression(kind) + ")"
	case 3:
		return "not " + g.expression('a')
	}
	return "(" + g.expression('a') + g.pick(" and ", " or ") + g.expression('a') + ")"
}

// function returns a random function expression that returns a number.
func (g *generator) function() string {
	outer, varied, b := len(g.locals), g.varied, g.b.String()
	g.b.Reset()
	p := fmt.Sprintf("p%d", len(g.locals))
	g.locals = append(g.locals, variable{p, 'n'})
	g.varied = g.IntN(3) == 0
	more := ""
	if g.varied {
		more = ",..."
	}
	g.block(g.IntN(3))
	text := "(function(" + p + more + ") " + g.b.String() + "return " + g.expression('n') + " end)"
	g.locals, g.varied = g.locals[:outer], varied
	g.b.Reset()
	g.b.WriteString(b)
	return text
}

func (g *generator) block(statements int) {
	g.depth++
	outer := len(g.locals)
	for range statements {
		g.statement()
	}
	g.locals = g.locals[:outer]
	g.depth--
}

func (g *generator) declare(kind byte, value string) {
	v := fmt.Sprintf("v%d", len(g.locals))
	fmt.Fprintf(&g.b, "local %s=%s ", v, value)
	g.locals = append(g.locals, variable{v, kind})
}

func (g *generator) statement() {
	choice := g.IntN(18)
	if g.depth > 4 {
		choice = g.IntN(7)
	}
	switch choice {
	case 0, 1, 2:
		kind := "nnsttfa"[g.IntN(7)]
		g.declare(kind, g.expression(kind))
	case 3, 4:
		g.assign()
	case 5, 6:
		// Tables also get non-numeric keys, and occasionally a hole.
		fmt.Fprintf(&g.b, "do local t=%s t%s=%s end ", g.variable('t'), g.pick("[1]", "[2]", "[3]", ".a", ".b", ".c", "[#t]", "[#t+1]"), g.pick(g.expression('n'), "nil"))
	case 7, 8:
		fmt.Fprintf(&g.b, "if %s then ", g.expression('a'))
		g.block(1 + g.IntN(2))
		if g.IntN(2) == 0 {
			fmt.Fprintf(&g.b, "elseif %s then ", g.expression('a'))
			g.block(1)
		}
		if g.IntN(2) == 0 {
			g.b.WriteString("else ")
			g.block(1 + g.IntN(2))
		}
		g.b.WriteString("end ")
	case 9, 10, 11:
		g.loop()
	case 12, 13:
		f := g.function()
		g.declare('t', "{pcall("+f+","+g.expression('n')+")}")
	case 15: // closures that share a variable
		v := fmt.Sprintf("v%d", len(g.locals))
		fmt.Fprintf(&g.b, "local %s do local n=%s local function up() n=n+1 return n end %s=function() up() return n end up() end ", v, g.expression('n'), v)
		g.locals = append(g.locals, variable{v, 'f'})
	case 16: // shadowed names, varargs and multiple results
		name := g.pick("x", "y")
		fmt.Fprintf(&g.b, "local %s,z=(function(...) return select(2,...) end)(%s,%s,%s) ", name, g.expression('a'), g.expression('n'), g.expression('s'))
		g.locals = append(g.locals, variable{name, 'a'}, variable{"z", 'a'})
	case 17:
		fmt.Fprintf(&g.b, "do local t=%s t.a,t.b,t[1]=t.b,%s,t.a end ", g.variable('t'), g.expression('n'))
	case 14:
		fmt.Fprintf(&g.b, "table.%s(%s) ", g.pick("insert", "remove", "sort"), g.variable('t')+g.pick("", "", ",1", ",2,3"))
	}
}

func (g *generator) assign() {
	if len(g.locals) == 0 {
		return
	}
	v, w := g.locals[g.IntN(len(g.locals))], g.locals[g.IntN(len(g.locals))]
	if g.IntN(3) == 0 {
		x, y := g.expression(v.kind), g.expression(w.kind)
		fmt.Fprintf(&g.b, "%s,%s=%s,%s ", v.name, w.name, x, y)
		return
	}
	x := g.expression(v.kind)
	fmt.Fprintf(&g.b, "%s=%s ", v.name, x)
}

func (g *generator) loop() {
	if g.loops++; g.loops > 4 {
		return
	}
	i := fmt.Sprintf("i%d", len(g.locals))
	var head string
	switch g.IntN(5) {
	case 0:
		head = fmt.Sprintf("for %s=%s,%s do ", i, g.pick("1", "3", "-1"), g.pick("2", "4", "#KEYS"))
	case 1:
		head = fmt.Sprintf("for _,%s in %s({unpack(%s)}) do ", i, g.pick("pairs", "ipairs"), g.variable('t'))
	case 2:
		head = fmt.Sprintf("local n%s=0 while n%s<3 do n%s=n%s+1 local %s=n%s ", i, i, i, i, i, i)
	case 3:
		head = fmt.Sprintf("for %s in coroutine.wrap(function() for i=1,3 do coroutine.yield(i) end end) do ", i)
	case 4:
		head = fmt.Sprintf("local n%s=0 repeat n%s=n%s+1 local %s=n%s ", i, i, i, i, i)
	}
	g.b.WriteString(head)
	outer := len(g.locals)
	g.locals = append(g.locals, variable{i, 'n'})
	for range 1 + g.IntN(2) {
		g.statement()
	}
	if g.IntN(3) == 0 {
		fmt.Fprintf(&g.b, "if %s then break end ", g.expression('a'))
	}
	if strings.Contains(head, " repeat ") {
		fmt.Fprintf(&g.b, "until n%s>2 or %s ", i, g.expression('a'))
	} else {
		g.b.WriteString("end ")
	}
	g.locals = g.locals[:outer]
}

// program returns the random program for a seed. The program returns all its variables.
func program(seed uint64) string {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	for range 3 + g.IntN(8) {
		g.statement()
	}
	last := g.expression('n')
	names := make([]string, 0, len(g.locals)+1)
	for _, v := range g.locals {
		names = append(names, v.name)
	}
	return g.b.String() + "return " + strings.Join(append(names, last), ",")
}
