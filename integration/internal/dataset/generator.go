// Package dataset generates random data of every type, and reads a database back so that two copies can be compared.
package dataset

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// awkwardTexts are strings that an encoding may misinterpret: numbers in non-canonical form, the bounds of RDB's integer encodings, and
// bytes that are special in RESP or in a glob pattern.
var awkwardTexts = []string{
	"", "0", "-0", "00", "007", "7", "01", "1", "+5", " 5", "5 ", "0612345678", "1.0", "1e3", "0x10", "inf", "nan",
	"127", "128", "-128", "-129", "32767", "32768", "2147483647", "2147483648", "-2147483649", "9223372036854775807", "9223372036854775808", "-9223372036854775808",
	"\x00", "\xff\xfe", "a\r\nb", "*1\r\n$4\r\nPING\r\n", "*", "[a", `\`, "{tag}", "ключ", "a b",
}

var awkwardScores = []string{"0", "1", "-1.5", "0.1", "0.1234567890123", "3e-300", "1e300", "9007199254740993", "inf", "-inf"}

// awkwardScalars are JSON values that servers spell differently, or that RedisJSON stores in arrays of several widths.
var awkwardScalars = []string{
	"0", "-1", "255", "256", "-129", "65536", "-2147483649", "9223372036854775807", "18446744073709551615", "1.0", "1.50", "0.1", "1E2", "1e-7", "-1.5e300",
	"null", "true", `""`, `"007"`, `"\u0041\/\n\u0001\""`, `"ключ \ud83d\ude00"`, "[]", "{}",
}

// year2200 is a Unix time that no test reaches.
const year2200 = 7258118400

// Generator generates writes that Redis, Kvrocks and Atoll all accept. A key's name begins with its type, to avoid
// WRONGTYPE.
type Generator struct {
	Rand    *rand.Rand
	Modules []string // The types of modules to write too: "json" and "bloom".
	Edits   bool     // The server can edit documents, which the stand-in for Kvrocks can't.
	entries int      // The number of stream entries so far, which gives ascending ids.
	groups  int
}

func (g *Generator) text() string {
	switch g.Rand.IntN(20) {
	case 0: // compressible, and too long for a listpack
		return strings.Repeat(g.pick(awkwardTexts)+"x", 1+g.Rand.IntN(5000))
	case 1, 2, 3:
		return strconv.Itoa(g.Rand.IntN(100_000))
	}
	return g.pick(awkwardTexts)
}

func (g *Generator) pick(list []string) string { return list[g.Rand.IntN(len(list))] }

// Writes returns at least n commands.
func (g *Generator) Writes(n int) (commands [][]string) {
	for len(commands) < n {
		kind := g.pick(append([]string{"string", "string", "hash", "list", "set", "zset", "stream"}, g.Modules...))
		key := kind + ":" + g.pick(awkwardTexts)
		if kind == "string" && g.Rand.IntN(2) == 0 {
			key = g.pick(awkwardTexts[1:])
		}
		switch g.Rand.IntN(12) {
		case 0:
			commands = append(commands, []string{"DEL", key})
		case 1:
			commands = append(commands, []string{"PEXPIREAT", key, strconv.Itoa(year2200*1000 + g.Rand.IntN(1000))})
		default:
			commands = append(commands, g.fill(kind, key)...)
		}
	}
	return commands
}

// fill adds elements to a key: mostly a few, sometimes more than the compact encodings hold.
func (g *Generator) fill(kind, key string) [][]string {
	switch kind {
	case "string":
		return [][]string{{"SET", key, g.text()}}
	case "stream":
		return g.fillStream(key)
	case "json":
		return g.fillDocument(key)
	case "bloom": // The filter is small, so that it gets more sub-filters.
		command := []string{"BF.INSERT", key, "CAPACITY", g.pick([]string{"2", "50", "5000"}), "ERROR", g.pick([]string{"0.1", "0.001"}), "ITEMS"}
		for range 1 + g.Rand.IntN(20) {
			command = append(command, g.text())
		}
		return [][]string{command}
	}
	command := []string{map[string]string{"hash": "HSET", "list": "RPUSH", "set": "SADD", "zset": "ZADD"}[kind], key}
	elements := map[string]bool{}
	for range 1 + g.Rand.IntN(5) {
		elements[g.text()] = true
	}
	for i := range 600 * (g.Rand.IntN(12) / 11) {
		elements[fmt.Sprintf("%03d", i)] = true
	}
	for _, e := range slices.Sorted(maps.Keys(elements)) {
		switch kind {
		case "hash":
			command = append(command, e, g.pick(awkwardTexts))
		case "zset":
			command = append(command, g.pick(awkwardScores), e)
		default:
			command = append(command, e)
		}
	}
	return [][]string{command}
}

func (g *Generator) document(depth int) string {
	if depth == 0 || g.Rand.IntN(4) == 0 {
		return g.pick(awkwardScalars)
	}
	var parts []string
	brackets := g.pick([]string{"[]", "{}"})
	for _, i := range g.Rand.Perm(g.Rand.IntN(4)) {
		if parts = append(parts, g.document(depth-1)); brackets == "{}" {
			parts[len(parts)-1] = fmt.Sprintf(`"m%d": %s`, i, parts[len(parts)-1])
		}
	}
	return brackets[:1] + strings.Join(parts, ", ") + brackets[1:]
}

func (g *Generator) fillDocument(key string) [][]string {
	commands := [][]string{{"JSON.SET", key, "$", `{"n": 1, "list": [], "any": ` + g.document(3) + "}"}}
	edits := [][]string{
		{"JSON.NUMINCRBY", key, "$.n", "0.5"}, {"JSON.ARRAPPEND", key, ".list", g.document(1)}, {"JSON.SET", key, "$.new", g.document(2)},
		{"JSON.DEL", key, "$..m1"}, {"JSON.MERGE", key, "$", `{"any": null, "more": {"a": 1}}`},
	}
	for _, edit := range edits {
		if g.Edits && g.Rand.IntN(3) == 0 {
			commands = append(commands, edit)
		}
	}
	return commands
}

// LargeValues returns writes for a document and a filter that an import sends in pieces.
func (g *Generator) LargeValues() (commands [][]string) {
	if slices.Contains(g.Modules, "json") {
		noise := make([]byte, 3<<20)
		for i := range noise {
			noise[i] = byte(g.Rand.Uint32())
		}
		commands = append(commands, []string{"JSON.SET", "json:large", "$", fmt.Sprintf(`["%x"]`, noise)})
	}
	if slices.Contains(g.Modules, "bloom") {
		commands = append(commands, []string{"BF.RESERVE", "bloom:large", "0.001", "3000000"}, []string{"BF.MADD", "bloom:large", "a", "b"})
	}
	return commands
}

func (g *Generator) fillStream(key string) (commands [][]string) {
	id := ""
	for range 1 + g.Rand.IntN(4) {
		g.entries++
		id = fmt.Sprint(g.entries, "-", g.Rand.IntN(3))
		commands = append(commands, []string{"XADD", key, id, g.pick(awkwardTexts), g.text()})
	}
	switch g.Rand.IntN(4) {
	case 0:
		commands = append(commands, []string{"XDEL", key, id})
	case 1:
		g.groups++
		group := fmt.Sprint("group-", g.groups)
		commands = append(commands,
			[]string{"XGROUP", "CREATE", key, group, "0"},
			[]string{"XGROUP", "CREATECONSUMER", key, group, "idle-in-" + group},
			[]string{"XREADGROUP", "GROUP", group, "worker", "COUNT", "2", "STREAMS", key, ">"})
	}
	return commands
}
