package migration

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// story is the life of some keys or definitions, as commands with $KEY for a name of their own. before runs in the old server, during in
// Atoll, and after in the old server again. A control server gets them all.
type story struct {
	name                  string
	before, during, after [][]string
	// instead replaces during for the control, which may lack a command of Atoll.
	instead [][]string
	only    string // The one product that has the story's commands, if any.
	// reported means that the story may be missing, if the import or the export names it.
	reported bool
}

func commands(lines ...string) (all [][]string) {
	for _, line := range lines {
		all = append(all, strings.Fields(line))
	}
	return all
}

// furtherCommands has writes for each type whose replies depend on the value. $N is a number that grows.
var furtherCommands = map[keytype.Type][]string{
	keytype.String:     {"APPEND $KEY more", "STRLEN $KEY", "GETRANGE $KEY -9 -1"},
	keytype.Hash:       {"HSET $KEY new$N v", "HINCRBY $KEY counter 3", "HLEN $KEY"},
	keytype.List:       {"RPUSH $KEY -$N", "LPOP $KEY", "LINDEX $KEY -1"},
	keytype.Set:        {"SADD $KEY -$N", "SCARD $KEY"},
	keytype.ZSet:       {"ZINCRBY $KEY -1.5 m$N", "ZPOPMAX $KEY", "ZCARD $KEY"},
	keytype.Stream:     {"XADD $KEY $N-* f v", "XREADGROUP GROUP group other COUNT 2 STREAMS $KEY >", "XACK $KEY group 1-1", "XLEN $KEY"},
	keytype.JSON:       {"JSON.ARRAPPEND $KEY $.a $N", "JSON.NUMINCRBY $KEY $.a[0] 2"},
	keytype.Bloom:      {"BF.ADD $KEY new$N"},
	keytype.TimeSeries: {"TS.ADD $KEY 9$N000 1.5", "TS.ADD $KEY 9$N000 0.5"},
	keytype.TDigest:    {"TDIGEST.ADD $KEY $N"},
	keytype.SortedInt:  {"SIADD $KEY 9$N", "SICARD $KEY"},
}

func numbered(lines []string, n int) [][]string {
	return commands(strings.Split(strings.ReplaceAll(strings.Join(lines, "\n"), "$N", fmt.Sprint(n)), "\n")...)
}

// typeStories has each sample of each type three times: untouched in Atoll, changed there, and created there.
func typeStories(t *testing.T) (all []story) {
	for _, sample := range keytypetest.Samples(t) {
		further := furtherCommands[sample.Type]
		if len(further) == 0 {
			t.Fatalf("furtherCommands has no row for %s", sample.Type.Name())
		}
		create := sample.WriteCommands("$KEY")
		after := slices.Concat(sample.ReadCommands("$KEY"), numbered(further, 200), sample.ReadCommands("$KEY"), commands("TYPE $KEY", "PERSIST $KEY"))
		// No command shows all of these two types in Kvrocks, and hashes may have fields that expire.
		reported := sample.Type == keytype.Bloom || sample.Type == keytype.TDigest || sample.Type == keytype.Hash
		all = append(all,
			story{name: sample.Key + ":same", before: create, after: after, reported: reported},
			story{name: sample.Key + ":changed", before: create, during: append(numbered(further, 100), commands("EXPIRE $KEY 100000")...), after: after, reported: reported},
			story{name: sample.Key + ":new", during: create, after: after, reported: reported})
	}
	return all
}

// ruleStories has a series with a rule of each function, whose samples fill several chunks and end within a bucket.
func ruleStories(rng *rand.Rand) (all []story) {
	for function := range strings.FieldsSeq("sum avg min max range count first last std.p std.s var.p var.s") {
		at := 0
		samples := func(count int) (lines []string) {
			for range count {
				at += 1 + rng.IntN(3)
				lines = append(lines, fmt.Sprintf("TS.ADD $KEY %d %d", at, rng.IntN(64)))
			}
			return lines
		}
		create := []string{"TS.CREATE $KEY CHUNK_SIZE 48", "TS.CREATE $KEY:to", "TS.CREATERULE $KEY $KEY:to AGGREGATION " + function + " 100"}
		all = append(all, story{
			name: "rule:" + function, only: "Kvrocks",
			before: commands(append(create, samples(150+rng.IntN(50))...)...),
			during: commands(samples(rng.IntN(80))...),
			after:  commands(append(samples(120), "TS.RANGE $KEY - +", "TS.RANGE $KEY:to - +")...),
		})
	}
	return all
}

func bitmapStory(name string, rng *rand.Rand, bits, length int) story {
	set := func(key string, count int) (lines []string) {
		for range count {
			lines = append(lines, fmt.Sprintf("SETBIT %s %d 1", key, rng.IntN(length)))
		}
		return lines
	}
	return story{
		name: name, before: commands(slices.Concat(set("$KEY", bits), set("$KEY:other", bits))...), during: commands(set("$KEY", 3)...),
		after: commands("TYPE $KEY", "BITCOUNT $KEY", "GET $KEY", "BITOP OR $KEY:or $KEY $KEY:other", "BITCOUNT $KEY:or", "BITFIELD $KEY GET u16 0", "SETBIT $KEY 3 1"),
	}
}

func loadLibrary(body string) [][]string {
	return [][]string{{"FUNCTION", "LOAD", "REPLACE", "#!lua name=$KEY\n" + body}}
}

func definitionStories() []story {
	const flagged = "redis.register_function('$KEY', function() return %d end, {'no-writes'})"
	const plain = "redis.register_function('$KEY', function() return %d end)"
	call := commands("FCALL_RO $KEY 0", "FCALL $KEY 0")
	documents := commands(`JSON.SET $KEY:1 $ {"a":"x","b":1}`, `JSON.SET $KEY:2 $ {"a":"y","b":2}`)
	const createJSON = "FT.CREATE $KEY ON JSON PREFIX 1 $KEY: SCHEMA a TAG"
	queries := append(commands(`JSON.SET $KEY:3 $ {"a":"z","b":3}`), commands("FT.SEARCH $KEY @a:{z} RETURN 1 a")...)
	return []story{
		{name: "flagged", only: "Kvrocks", before: loadLibrary(fmt.Sprintf(flagged, 1)), after: call},
		{name: "unchanged", before: loadLibrary(fmt.Sprintf(plain, 1)), after: call},
		{name: "replaced", before: loadLibrary(fmt.Sprintf(plain, 1)), during: loadLibrary(fmt.Sprintf(plain, 2)), after: call},
		{name: "added", during: loadLibrary(fmt.Sprintf(plain, 3)), after: call},
		{name: "deleted", only: "Redis", before: loadLibrary(fmt.Sprintf(plain, 4)), during: commands("FUNCTION DELETE $KEY"), after: call},
		{
			name: "named", only: "Redis", after: call,
			during: loadLibrary("redis.register_function{function_name='$KEY', callback=function() return 5 end, flags={'no-writes'}}"),
		},
		{name: "jsonindex", only: "Kvrocks", before: append(commands(createJSON), documents...), after: queries},
		{
			name: "altered", only: "Kvrocks", before: append(commands(createJSON), documents...),
			during:  commands("FT.ALTER $KEY SCHEMA ADD $.b AS b NUMERIC"),
			instead: commands("FT.DROPINDEX $KEY", createJSON+" b NUMERIC"),
			after:   append(queries, []string{"FT.SEARCH", "$KEY", "@b:[2 2]", "RETURN", "1", "b"}),
		},
		{
			name: "anyprefix", only: "Kvrocks", after: commands("HSET $KEY rare b", "FT.SEARCH $KEY @rare:{b} RETURN 1 rare"),
			during:  commands("FT.CREATE $KEY ON HASH SCHEMA rare TAG"),
			instead: [][]string{{"FT.CREATE", "$KEY", "ON", "HASH", "PREFIX", "1", "", "SCHEMA", "rare", "TAG"}},
		},
		{
			name: "hashindex", only: "Kvrocks", before: commands("HSET $KEY:1 n 1 c red"),
			during: commands("FT.CREATE $KEY ON HASH PREFIX 1 $KEY: SCHEMA n NUMERIC c TAG", "HSET $KEY:2 n 2 c blue"),
			after:  commands("FT.SEARCH $KEY @c:{red} RETURN 1 n", "FT.SEARCH $KEY @c:{blue} RETURN 1 n"),
		},
	}
}

// trimmedStream is too large for one command, and its group has read more entries than it has.
func trimmedStream(rng *rand.Rand) story {
	s := story{name: "trimmed", only: "Redis", after: commands("XINFO GROUPS $KEY", "XADD $KEY 999-1 f v", "XINFO GROUPS $KEY")}
	for i := range 100 {
		value := make([]byte, 60_000)
		for i := range value {
			value[i] = byte('%' + rng.IntN(90))
		}
		s.during = append(s.during, []string{"XADD", "$KEY", fmt.Sprint(i + 1), "f", string(value)})
	}
	s.during = append(s.during, commands("XGROUP CREATE $KEY group 0", "XREADGROUP GROUP group one NOACK STREAMS $KEY >", "XTRIM $KEY MAXLEN 90")...)
	return s
}

// play returns the replies to commands.
func (s story) play(t *testing.T, server *redis.Client, commands [][]string) (replies []*redis.Cmd) {
	pipe := server.Pipeline()
	for _, words := range commands {
		words = slices.Clone(words)
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "$KEY", s.name)
		}
		replies = append(replies, pipe.Do(t.Context(), anyArgs(words)...))
	}
	_, _ = pipe.Exec(t.Context()) // The errors are among the replies.
	return replies
}

// oldServer is a product that tenants come from.
type oldServer struct {
	// start returns a client of the tenant's keys, and the address for the import and the export.
	start      func(t *testing.T) (client *redis.Client, url string)
	importArgs []string
}

var oldServers = map[string]oldServer{
	"Redis": {importArgs: []string{"--into", "shop"}, start: func(t *testing.T) (*redis.Client, string) {
		addr, _ := startRedisSource(t)
		return databaseClient(t, addr, "", 0), "redis://" + addr
	}},
	"Kvrocks": {start: func(t *testing.T) (*redis.Client, string) {
		k := kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin", Config: map[string]string{"namespace.shop": shopToken}})
		return databaseClient(t, k.Addr(), shopToken, 0), "kvrocks://:admin@" + k.Addr()
	}},
}

const shopToken = "the-token-of-the-shop"

// TestWayBack moves a server into Atoll and back. From then on, it must answer as a control server that never moved.
func TestWayBack(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for product, old := range oldServers {
		t.Run(product, func(t *testing.T) {
			cluster.TolerateStalls(t)
			control, _ := old.start(t)
			moved, url := old.start(t)
			rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
			stories := slices.Concat(typeStories(t), ruleStories(rng), definitionStories(), []story{
				bitmapStory("bits:short", rng, 2, 8), bitmapStory("bits:sparse", rng, 20, 1<<20), bitmapStory("bits:dense", rng, 500, 1003), trimmedStream(rng),
			})
			stories = slices.DeleteFunc(stories, func(s story) bool { return s.only != "" && s.only != product || !hasCommands(t, control, s) })
			for _, s := range stories {
				s.play(t, control, s.before)
				s.play(t, moved, s.before)
			}
			server := cluster.StartServer(t)
			server.MustCLI("ns", "create", "shop", "--secret", shopToken)
			in := startImport(t, server, slices.Concat([]string{url, "--finish", "--leave-out"}, old.importArgs)...)
			<-in.done
			atoll := databaseClient(t, server.RESPAddr, shopToken, 0)
			for _, s := range stories {
				s.play(t, atoll, s.during)
				if s.instead == nil {
					s.instead = s.during
				}
				s.play(t, control, s.instead)
			}
			out := startExport(t, server, "shop", "--to", url, "--replace", "--finish", "--verify", "--leave-out")
			<-out.done
			if !strings.Contains(out.output(), " 0 differ") || !strings.Contains(out.output(), "stays read-only") {
				t.Fatal("the export has not finished")
			}
			for _, s := range stories {
				if !s.reported || !strings.Contains(in.output()+out.output(), `"`+s.name+`"`) {
					s.compare(t, control, moved)
				}
			}
		})
	}
}

// hasCommands reports whether a server knows the command with which a story begins.
func hasCommands(t *testing.T, server *redis.Client, s story) bool {
	err := server.Do(t.Context(), slices.Concat(s.before, s.during)[0][0]).Err()
	return !redis.HasErrorPrefix(err, "unknown command")
}

func (s story) compare(t *testing.T, control, moved *redis.Client) {
	want := s.play(t, control, s.after)
	answered := false
	for i, got := range s.play(t, moved, s.after) {
		answered = answered || want[i].Err() == nil
		if rounded(exportedReply(got)) != rounded(exportedReply(want[i])) {
			t.Errorf("%s: %.100q answers %.300v, %v, and at the control %.300v, %v", s.name, s.after[i], fmt.Sprint(got.Val()), got.Err(), fmt.Sprint(want[i].Val()), want[i].Err())
		}
	}
	if !answered && s.name != "deleted" {
		t.Errorf("%s: the control refuses all commands", s.name)
	}
}

var fraction = regexp.MustCompile(`\d+\.\d{12,}`)

// rounded shortens long fractions, because Atoll and Kvrocks compute a variance in different ways.
func rounded(text string) string {
	return fraction.ReplaceAllStringFunc(text, func(number string) string {
		f, _ := strconv.ParseFloat(number, 64) // The pattern has matched.
		return strconv.FormatFloat(f, 'g', 10, 64)
	})
}
