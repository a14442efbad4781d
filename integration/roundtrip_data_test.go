package integration

import (
	"cmp"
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

// dataGenerator generates writes that Redis, Kvrocks and Atoll all accept. A key's name begins with its type, to avoid
// WRONGTYPE.
type dataGenerator struct {
	rng     *rand.Rand
	entries int // The number of stream entries so far, which gives ascending ids.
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
		kind := g.pick([]string{"string", "string", "hash", "list", "set", "zset", "stream"})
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
	if kind == "string" {
		return [][]string{{"SET", key, g.text()}}
	}
	if kind == "stream" {
		return g.fillStream(key)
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
	}
	cluster.Must(t, err)
	return fmt.Sprintf("%s %#v", kind, value)
}

// streamText returns a stream's entries, last id, groups, consumers and pending entries as text.
func streamText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	ctx := t.Context()
	entries, err := c.XRange(ctx, key, "-", "+").Result()
	cluster.Must(t, err)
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
