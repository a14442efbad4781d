package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// jsonGenerator makes random documents, paths and commands. Its numbers are spelled as Redis prints them.
type jsonGenerator struct {
	*rand.Rand
	// classic leaves out the legacy syntax, and the operators and functions that Redis 8.10 has added. It
	// also sorts the members of objects.
	classic bool
}

func (g jsonGenerator) pick(options ...string) string { return options[g.IntN(len(options))] }

// list joins between least and most results of item.
func (g jsonGenerator) list(least, most int, separator string, item func() string) string {
	items := make([]string, least+g.IntN(most-least+1))
	for i := range items {
		items[i] = item()
	}
	return strings.Join(items, separator)
}

func (g jsonGenerator) name() string  { return g.pick("a", "a", "b", "b", "c") }
func (g jsonGenerator) index() string { return fmt.Sprint(g.IntN(7) - 3) }

func (g jsonGenerator) scalar() string {
	return g.pick("0", "1", "2", "-3", "300", "1.5", "2.0", "true", "false", "null", `""`, `"a"`, `"ab"`, `"é]}"`, `"q\"\\"`)
}

func (g jsonGenerator) value(depth int) string {
	switch n := g.IntN(3 + depth); {
	case depth == 0 || n < 2:
		return g.scalar()
	case n%2 == 0:
		elements := g.list(0, 4, ",", func() string { return g.value(depth - 1) })
		if _, err := strconv.ParseFloat(elements, 64); err == nil {
			elements += ",1" // Some builds of RedisJSON crash when the only number of an array is replaced.
		} else if elements == "" && g.classic {
			elements = "null" // Some builds of Kvrocks crash when JSON.ARRINDEX searches an empty array.
		}
		return "[" + elements + "]"
	}
	return g.object(depth)
}

func (g jsonGenerator) object(depth int) string {
	var members []string
	order := g.Perm(3)
	if g.classic {
		slices.Sort(order)
	}
	for _, i := range order {
		if g.IntN(4) > 0 {
			members = append(members, fmt.Sprintf(`"%c":%s`, 'a'+i, g.value(depth-1)))
		}
	}
	return "{" + strings.Join(members, ",") + "}"
}

// argument returns a value, which is damaged now and then.
func (g jsonGenerator) argument() string {
	v := g.value(g.IntN(3))
	if at := g.IntN(len(v)); g.IntN(12) == 0 && !g.classic {
		return strings.ToValidUTF8(v[:at], "") + g.pick("", ",", ":", "x", "]", "}", "\n,", `"`, `\`)
	}
	return v
}

func (g jsonGenerator) step(filters bool) string {
	switch n := g.IntN(16); {
	case n < 5:
		return "." + g.name()
	case n < 7:
		return g.pick(".*", "[*]")
	case n < 9:
		return ".." + g.pick(g.name(), g.name(), "*", "[0]")
	case n < 11 && g.classic: // In Kvrocks, an index before the start of an array has no match.
		return g.pick("[-1]", "[0]", "[1]", "[3]")
	case n < 11:
		return "[" + g.index() + "]"
	case n < 12:
		return g.pick(`["a"]`, `['b']`, `['c', "a"]`, "[1,0]")
	case n < 13 || !filters:
		return "[" + g.pick("", g.index()) + ":" + g.pick("", g.index()) + g.pick("", ":2") + "]"
	}
	return "[?(" + g.list(1, 2, g.pick("&&", " || "), g.test) + ")]"
}

func (g jsonGenerator) steps(most int, filters bool) string {
	return g.list(0, most, "", func() string { return g.step(filters) })
}

func (g jsonGenerator) test() string {
	switch n := g.IntN(10); {
	case g.classic:
		return "@." + g.name() + g.pick("==", "<", ">=") + g.pick("1", "1.5", "300")
	case n < 1:
		return "!" + g.pick(g.term(), "("+g.test()+")")
	case n < 2:
		return g.term()
	case n < 3:
		return g.term() + " =~ " + g.pick(`"^a"`, `"(?i)B$"`, `"("`, "$.a")
	case n < 5:
		return g.term() + g.pick(" in ", " nin ", " anyof ", " noneof ", " subsetof ", " size ", " empty ") + g.expression()
	}
	return g.term() + g.pick("==", " != ", "<", "<=", ">", ">=") + g.expression()
}

func (g jsonGenerator) term() string { return g.pick("@", "@", "$") + g.steps(1, false) }

func (g jsonGenerator) expression() string {
	switch n := g.IntN(8); {
	case n < 4:
		return g.value(g.IntN(2))
	case n < 6:
		return g.term()
	}
	return g.computed("@")
}

// computed returns an expression with an operator or a function.
func (g jsonGenerator) computed(root string) string {
	term := func() string { return root + g.step(false) + g.steps(1, false) }
	one := g.pick("length", "count", "value", "first", "last", "keys", "abs", "floor", "ceiling", "sum", "min", "max", "avg", "stddev")
	two := g.pick("index", "append", "concat", "match", "search")
	return g.pick(term()+"."+one+"()", one+"("+term()+")", term()+"."+two+"("+g.scalar()+")."+one+"()", two+"("+term()+","+term()+")",
		term()+"~", "-"+term(), "("+term()+g.pick(" + ", " - ", " * ", " / ", " % ")+g.pick("2", "1.5", "0", term())+")")
}

func (g jsonGenerator) path() string {
	switch steps, n := g.steps(2, true), g.IntN(12); {
	case n < 8 || g.classic:
		return "$" + steps
	case n < 9:
		return g.computed("$")
	case steps == "":
		return "."
	default:
		return steps
	}
}

// command returns a command on the documents at k and other, the string at s, or a missing key.
func (g jsonGenerator) command() []string {
	key, path := "k", g.path()
	if g.IntN(15) == 0 && !g.classic {
		key = g.pick("missing", "s")
	}
	commands := [][]string{
		{"GET"}, {"GET"}, {"GET"}, {"TYPE"}, {"STRLEN"}, {"ARRLEN"}, {"OBJLEN"}, {"OBJKEYS"}, {"RESP"}, {"DEL"}, {"CLEAR"}, {"TOGGLE"},
		{"SET", g.argument()}, {"MERGE", g.argument()}, {"STRAPPEND", g.pick(`"x\n"`, `"é"`)},
		{g.pick("NUMINCRBY", "NUMMULTBY"), g.pick("2", "-1", "0.5")},
		{"ARRAPPEND", g.argument(), g.scalar()}, {"ARRINSERT", g.index(), g.argument()}, {"ARRINDEX", g.value(g.IntN(2))},
		{"ARRPOP"}, {"ARRPOP", g.index()}, {"ARRTRIM", g.index(), g.index()},
	}
	if !g.classic {
		commands = append(commands, [][]string{
			{"GET", g.path()}, {"GET", "INDENT", "\t", "NEWLINE", "\n", "SPACE", " "}, {"GET", "FORMAT", g.pick("EXPAND", "EXPAND1", "STRING")},
			{"SET", g.argument(), g.pick("NX", "XX")}, {"MSET", g.argument(), "other", g.path(), g.argument()}, {"FORGET"},
			{"NUMPOWBY", g.pick("2", "-1", "x", `"1"`)}, {"STRAPPEND", g.argument()}, {"ARRINDEX", g.scalar(), g.index(), g.index()},
		}...)
	}
	if g.IntN(len(commands)) == 0 {
		return []string{"JSON.MGET", key, "other", "missing", path}
	}
	c := commands[g.IntN(len(commands))]
	return append([]string{"JSON." + c[0], key, path}, c[1:]...)
}
