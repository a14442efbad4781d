package integration

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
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

// dataGenerator generates writes that Redis, Kvrocks and Atoll all accept. A key's name begins with its type, to avoid
// WRONGTYPE.
type dataGenerator struct {
	rng     *rand.Rand
	modules []string // The types of modules to write too: "json" and "bloom".
	edits   bool     // The server can edit documents, which the stand-in for Kvrocks can't.
	entries int      // The number of stream entries so far, which gives ascending ids.
	groups  int
}

func (g *dataGenerator) text() string {
	switch g.rng.IntN(20) {
	case 0: // compressible, and too long for a listpack
		return strings.Repeat(g.pick(awkwardTexts)+"x", 1+g.rng.IntN(5000))
	case 1, 2, 3:
		return strconv.Itoa(g.rng.IntN(100_000))
	}
	return g.pick(awkwardTexts)
}

func (g *dataGenerator) pick(list []string) string { return list[g.rng.IntN(len(list))] }

// writes returns at least n commands.
func (g *dataGenerator) writes(n int) (commands [][]string) {
	for len(commands) < n {
		kind := g.pick(append([]string{"string", "string", "hash", "list", "set", "zset", "stream"}, g.modules...))
		key := kind + ":" + g.pick(awkwardTexts)
		if kind == "string" && g.rng.IntN(2) == 0 {
			key = g.pick(awkwardTexts[1:])
		}
		switch g.rng.IntN(12) {
		case 0:
			commands = append(commands, []string{"DEL", key})
		case 1:
			commands = append(commands, []string{"PEXPIREAT", key, strconv.Itoa(year2200*1000 + g.rng.IntN(1000))})
		default:
			commands = append(commands, g.fill(kind, key)...)
		}
	}
	return commands
}

// fill adds elements to a key: mostly a few, sometimes more than the compact encodings hold.
func (g *dataGenerator) fill(kind, key string) [][]string {
	switch kind {
	case "string":
		return [][]string{{"SET", key, g.text()}}
	case "stream":
		return g.fillStream(key)
	case "json":
		return g.fillDocument(key)
	case "bloom": // The filter is small, so that it gets more sub-filters.
		command := []string{"BF.INSERT", key, "CAPACITY", g.pick([]string{"2", "50", "5000"}), "ERROR", g.pick([]string{"0.1", "0.001"}), "ITEMS"}
		for range 1 + g.rng.IntN(20) {
			command = append(command, g.text())
		}
		return [][]string{command}
	}
	command := []string{map[string]string{"hash": "HSET", "list": "RPUSH", "set": "SADD", "zset": "ZADD"}[kind], key}
	elements := map[string]bool{}
	for range 1 + g.rng.IntN(5) {
		elements[g.text()] = true
	}
	for i := range 600 * (g.rng.IntN(12) / 11) {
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

func (g *dataGenerator) document(depth int) string {
	if depth == 0 || g.rng.IntN(4) == 0 {
		return g.pick(awkwardScalars)
	}
	var parts []string
	brackets := g.pick([]string{"[]", "{}"})
	for _, i := range g.rng.Perm(g.rng.IntN(4)) {
		if parts = append(parts, g.document(depth-1)); brackets == "{}" {
			parts[len(parts)-1] = fmt.Sprintf(`"m%d": %s`, i, parts[len(parts)-1])
		}
	}
	return brackets[:1] + strings.Join(parts, ", ") + brackets[1:]
}

func (g *dataGenerator) fillDocument(key string) [][]string {
	commands := [][]string{{"JSON.SET", key, "$", `{"n": 1, "list": [], "any": ` + g.document(3) + "}"}}
	edits := [][]string{
		{"JSON.NUMINCRBY", key, "$.n", "0.5"}, {"JSON.ARRAPPEND", key, ".list", g.document(1)}, {"JSON.SET", key, "$.new", g.document(2)},
		{"JSON.DEL", key, "$..m1"}, {"JSON.MERGE", key, "$", `{"any": null, "more": {"a": 1}}`},
	}
	for _, edit := range edits {
		if g.edits && g.rng.IntN(3) == 0 {
			commands = append(commands, edit)
		}
	}
	return commands
}

// largeValues returns writes for a document and a filter that an import sends in pieces.
func (g *dataGenerator) largeValues() (commands [][]string) {
	if slices.Contains(g.modules, "json") {
		noise := make([]byte, 3<<20)
		for i := range noise {
			noise[i] = byte(g.rng.Uint32())
		}
		commands = append(commands, []string{"JSON.SET", "json:large", "$", fmt.Sprintf(`["%x"]`, noise)})
	}
	if slices.Contains(g.modules, "bloom") {
		commands = append(commands, []string{"BF.RESERVE", "bloom:large", "0.001", "3000000"}, []string{"BF.MADD", "bloom:large", "a", "b"})
	}
	return commands
}

func (g *dataGenerator) fillStream(key string) (commands [][]string) {
	id := ""
	for range 1 + g.rng.IntN(4) {
		g.entries++
		id = fmt.Sprint(g.entries, "-", g.rng.IntN(3))
		commands = append(commands, []string{"XADD", key, id, g.pick(awkwardTexts), g.text()})
	}
	switch g.rng.IntN(4) {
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

func applyWrites(t *testing.T, c *redis.Client, commands [][]string) {
	t.Helper()
	p := c.Pipeline()
	for _, command := range commands {
		args := make([]any, len(command))
		for i, word := range command {
			args[i] = word
		}
		p.Do(t.Context(), args...)
	}
	_, err := p.Exec(t.Context())
	cluster.Must(t, err)
}

// contentsOf reads every key of a database with the ordinary commands of its type, which share no code with an import.
func contentsOf(t *testing.T, c *redis.Client) map[string]string {
	t.Helper()
	contents := map[string]string{}
	keys := c.Scan(t.Context(), 0, "", 1000).Iterator()
	for keys.Next(t.Context()) {
		expiry, err := c.Do(t.Context(), "PEXPIRETIME", keys.Val()).Int64()
		cluster.Must(t, err)
		contents[keys.Val()] = fmt.Sprintf("expiry %d, %s", expiry, valueText(t, c, keys.Val()))
	}
	cluster.Must(t, keys.Err())
	return contents
}

// wantContents compares two results of contentsOf.
func wantContents(t *testing.T, got, want map[string]string) {
	t.Helper()
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))) {
		if got[key] != want[key] {
			t.Fatalf("%.50q is\n%.400s\nwant\n%.400s", key, got[key], want[key])
		}
	}
}

func valueText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	ctx := t.Context()
	kind, err := c.Type(ctx, key).Result()
	cluster.Must(t, err)
	var value any
	switch kind {
	case "string":
		value, err = c.Get(ctx, key).Result()
	case "hash":
		value, err = c.HGetAll(ctx, key).Result()
	case "list":
		value, err = c.LRange(ctx, key, 0, -1).Result()
	case "set":
		value, err = c.SMembersMap(ctx, key).Result()
	case "zset":
		value, err = c.ZRangeWithScores(ctx, key, 0, -1).Result()
	case "stream":
		return streamText(t, c, key)
	case "ReJSON-RL": // Numbers are compared as floats, and members in any order.
		var text string
		if text, err = c.Do(ctx, "JSON.GET", key).Text(); err == nil {
			err = json.Unmarshal([]byte(text), &value)
		}
	case "MBbloom--":
		return filterText(t, c, key)
	}
	cluster.Must(t, err)
	return fmt.Sprintf("%s %#v", kind, value)
}

// filterText returns a Bloom filter's counts, and a digest of its bits.
func filterText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	info, err := c.BFInfo(t.Context(), key).Result()
	cluster.Must(t, err)
	bits := sha256.New()
	for chunk := (redis.ScanDump{Iter: 1}); chunk.Iter != 0; bits.Write([]byte(chunk.Data)) {
		chunk, err = c.BFScanDump(t.Context(), key, chunk.Iter).Result()
		cluster.Must(t, err)
	}
	return fmt.Sprintf("Bloom filter with %d of %d items in %d sub-filters, %x", info.ItemsInserted, info.Capacity, info.Filters, bits.Sum(nil))
}

// streamText returns a stream's entries, last id, groups, consumers and pending entries as text.
func streamText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	ctx := t.Context()
	entries, err := c.Do(ctx, "XRANGE", key, "-", "+").Slice()
	cluster.Must(t, err)
	for _, entry := range entries {
		fields := entry.([]any)[1].([]any)
		for i, field := range fields {
			fields[i], _ = field.(string) // Kvrocks 2.10 sends nil for an empty string.
		}
	}
	info, err := c.Do(ctx, "XINFO", "STREAM", key).Slice()
	cluster.Must(t, err)
	var text strings.Builder
	fmt.Fprintf(&text, "stream up to %v", info[slices.Index(info, "last-generated-id")+1])
	groups, err := c.XInfoGroups(ctx, key).Result()
	cluster.Must(t, err)
	slices.SortFunc(groups, func(a, b redis.XInfoGroup) int { return cmp.Compare(a.Name, b.Name) })
	for _, g := range groups {
		fmt.Fprintf(&text, ", %s at %s with %d consumers", g.Name, g.LastDeliveredID, g.Consumers)
		pending, err := c.XPendingExt(ctx, &redis.XPendingExtArgs{Stream: key, Group: g.Name, Start: "-", End: "+", Count: 100}).Result()
		cluster.Must(t, err)
		for _, e := range pending {
			fmt.Fprintf(&text, ", %s pending at %s", e.ID, e.Consumer)
		}
	}
	return fmt.Sprintf("%s, %#v", &text, entries)
}

// year2200 is a Unix time that no test reaches.
const year2200 = 7258118400
