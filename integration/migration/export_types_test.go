package migration

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// exportCorners create the values that an encoding or a server is likely to get wrong.
var exportCorners = []string{
	"RPUSH numbers -1 -5000 -70000 -9223372036854775808 007", "HSET negative -1 -2", "ZADD scores -1 a -inf b inf c 0.1 d 1e300 e", "SADD ints -1 5",
	"SET expiring v PXAT 7258118400123", "PEXPIREAT numbers 7258118400123", "SETBIT bits 1000 1", "PFADD hll a b",
	"XADD emptied MAXLEN 0 5-5 f v", "XGROUP CREATE unused group $ MKSTREAM", "XGROUP CREATECONSUMER unused group idle",
	"XADD holes 1-1 f v", "XADD holes 2-1 f v", "XADD holes 3-1 f v", "XADD holes 4-1 f v", "XGROUP CREATE holes a 0", "XGROUP CREATE holes b 0",
	"XREADGROUP GROUP a one COUNT 2 STREAMS holes >", "XREADGROUP GROUP a two STREAMS holes >", "XREADGROUP GROUP b one STREAMS holes >", "XDEL holes 1-1 4-1",
	"TS.CREATE {t}raw", "TS.CREATE {t}sum", "TS.CREATERULE {t}raw {t}sum AGGREGATION sum 10", "TS.ADD {t}raw 1 1", "TS.ADD {t}raw 11 2",
	"BF.RESERVE hugebloom 0.01 4000000", "BF.ADD hugebloom a", "TS.ADD ignoring 1 1 DUPLICATE_POLICY LAST IGNORE 5 5",
	"FT.CREATE prices ON HASH PREFIX 1 item: SCHEMA price NUMERIC SORTABLE color TAG", "HSET item:1 price 3 color red",
}

const exportedLibrary = "#!lua name=greetings\nredis.register_function('hello', function() return 'hi' end)"

func anyArgs(words []string) (args []any) {
	for _, word := range words {
		args = append(args, word)
	}
	return args
}

// fillForExport writes every type's samples, the corners, and values that are built under a temporary name.
func fillForExport(t *testing.T, source *redis.Client) {
	ctx, pipe := t.Context(), source.Pipeline()
	for _, sample := range keytypetest.Samples(t) {
		for _, words := range sample.WriteCommands(sample.Key) {
			pipe.Do(ctx, anyArgs(words)...)
		}
	}
	for _, line := range exportCorners {
		pipe.Do(ctx, cluster.RedisArgs(line)...)
	}
	pipe.Set(ctx, "", "", 0)
	pipe.HSet(ctx, "blanks", "", "", "a", "")
	pipe.RPush(ctx, "blank elements", "", "a")
	pipe.Do(ctx, "XADD", "blank entry", "1-1", "", "")
	pipe.SetRange(ctx, "zeros", 5<<20, "x")
	pipe.FunctionLoad(ctx, exportedLibrary)
	noise := make([]byte, 60_000)
	for i := range 75 { // Both are too large for a batch, and the second for RESTORE.
		_, _ = rand.Read(noise)
		pipe.Append(ctx, "huge}string", string(noise))
		pipe.RPush(ctx, "huge list", string(noise))
		pipe.SAdd(ctx, "huge set", string(noise))
		pipe.Do(ctx, "ZADD", "huge zset", -i, string(noise))
		pipe.HSet(ctx, "huge{}hash", i, string(noise))
		pipe.Do(ctx, "XADD", "{huge}stream", fmt.Sprint(i+1), "f", string(noise))
	}
	_, err := pipe.Exec(ctx)
	cluster.Must(t, err)
	mustDo(t, source, "PEXPIREAT huge{}hash 7258118400123", "XGROUP CREATE {huge}stream group 0", "XREADGROUP GROUP group one COUNT 2 STREAMS {huge}stream >")
}

// TestExportEveryType exports into real servers. ATOLL_EXPORT_SERVERS lists further programs that start as redis-server does.
func TestExportEveryType(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t)
	source := server.Redis(server.CreateNamespace("acme"))
	fillForExport(t, source)
	for _, program := range append([]string{"redis-server"}, filepath.SplitList(os.Getenv("ATOLL_EXPORT_SERVERS"))...) {
		for name, options := range map[string][]string{"with RESTORE": nil, "without RESTORE": {"--rename-command", "RESTORE", ""}} {
			t.Run(filepath.Base(program)+" "+name, func(t *testing.T) {
				cluster.NeedProgram(t, program)
				addr, _ := cluster.StartRedis(t, program, options...)
				checkExportOfEveryType(t, server, source, redisAt(t, addr), addr)
			})
		}
	}
	t.Run("like Redis 6.0", func(t *testing.T) {
		addr, target := startRedisSource(t, "--rename-command", "PEXPIRETIME", "", "--rename-command", "FCALL", "", "--rename-command", "FUNCTION", "")
		checkExportOfEveryType(t, server, source, target, imitateRedis6(t, addr))
	})
	t.Run("Kvrocks", func(t *testing.T) {
		addr := kvrockstest.StartReal(t, kvrockstest.Options{}).Addr()
		checkExportOfEveryType(t, server, source, redisAt(t, addr), addr, keytype.JSON, keytype.TimeSeries, keytype.SortedInt)
	})
	t.Run("Atoll", func(t *testing.T) { // It stands in for a Redis with all modules.
		token := server.CreateNamespace("copy")
		checkExportOfEveryType(t, server, source, server.Redis(token), ":"+token+"@"+server.RESPAddr, keytype.JSON, keytype.Bloom, keytype.TimeSeries, keytype.TDigest, keytype.SortedInt)
	})
	t.Run("Redis Cluster", func(t *testing.T) {
		addr := startRedisCluster(t)[1].Options().Addr
		target := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}})
		defer target.Close()
		checkExportOfEveryType(t, server, source, target, addr)
	})
}

// imitateRedis6 starts a proxy that reports an old version, and fails the test if it gets what that version would refuse.
func imitateRedis6(t *testing.T, addr string) string {
	check := func(cmd redcon.Command) bool {
		for _, arg := range cmd.Args {
			if slices.Contains([]string{"RESTORE", "CREATECONSUMER", "ENTRIESREAD", "ENTRIESADDED"}, string(arg)) {
				t.Errorf("Redis 6.0 would refuse %.100q", cmd.Raw)
			}
		}
		return true
	}
	return relayWith(t, addr, check, func(client io.Writer, server io.Reader) (int64, error) {
		for replies := bufio.NewReader(server); ; {
			line, err := replies.ReadString('\n')
			if version, ok := strings.CutPrefix(line, "redis_version:"); ok {
				line = "redis_version:6" + version[1:]
			}
			if err == nil {
				_, err = io.WriteString(client, line)
			}
			if err != nil {
				return 0, err
			}
		}
	})
}

// checkExportOfEveryType requires that the target gets the types of Redis and those in modules, and that any other is there or reported.
func checkExportOfEveryType(t *testing.T, server *cluster.Process, source *redis.Client, target redis.UniversalClient, addr string, modules ...keytype.Type) {
	ctx := t.Context()
	out := startExport(t, server, "acme", "--to", "redis://"+addr, "--finish", "--verify", "--leave-out").expect(5, " 0 differ")
	same := func(args ...any) {
		t.Helper()
		if got, want := exportedReply(target.Do(ctx, args...)), exportedReply(source.Do(ctx, args...)); got != want {
			t.Errorf("%q at the target is %.200q, want %.200q", args, got, want)
		}
	}
	for _, sample := range keytypetest.Samples(t) {
		reported := strings.Contains(out, `"`+sample.Key+`"`)
		if reported && sample.Type.Info().Module != nil && !slices.Contains(modules, sample.Type) {
			continue
		}
		for _, words := range sample.ReadCommands(sample.Key) {
			if !reported || words[0] != "HPEXPIRETIME" {
				same(anyArgs(words)...)
			}
		}
	}
	for _, line := range []string{"LRANGE numbers 0 -1", "HGETALL negative", "XRANGE holes - +", "XPENDING holes a", "TYPE emptied", "TYPE unused",
		"GETBIT bits 1000", "GET huge}string", "HLEN huge{}hash", "XLEN {huge}stream", "XPENDING {huge}stream group"} {
		same(cluster.RedisArgs(line)...)
	}
	for name, line := range map[string]string{"greetings": "FCALL hello 0", "hll": "PFCOUNT hll", "prices": "FT._LIST"} {
		if !strings.Contains(out, `"`+name+`"`) {
			same(cluster.RedisArgs(line)...)
		}
	}
	if slices.Contains(modules, keytype.TimeSeries) && !strings.Contains(exportedReply(target.Do(ctx, "TS.INFO", "{t}raw")), "{t}sum") {
		t.Error("the compaction rule is missing")
	}
	cluster.AnswersWith(t, target, "[]", "KEYS", "__atoll*")
}

// exportedReply returns the words of a reply in sorted order, since servers differ in their nesting and order.
func exportedReply(reply *redis.Cmd) string {
	text := strings.ReplaceAll(fmt.Sprint(cmp.Or[any](reply.Err(), fmt.Sprint(reply.Val()))), "map[", "[")
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune("[] :", r) })
	slices.Sort(words)
	return strings.Join(words, " ")
}
