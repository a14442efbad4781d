package migration

import (
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// startRedisWithSeries starts a Redis, and skips the test unless that has the time series of Redis 8.6 or later.
func startRedisWithSeries(t *testing.T, options ...string) *redis.Client {
	_, c := startRedisSource(t, append(options, "--notify-keyspace-events", "EA")...)
	if c.Do(t.Context(), "TS.ADD", "probe", 1, "nan").Err() != nil {
		t.Skip("redis-server lacks the module RedisTimeSeries, or its NaN samples")
	}
	mustDo(t, c, "DEL probe")
	return c
}

// seriesWorkload generates writes to series that have a rule for each function.
type seriesWorkload struct {
	*rand.Rand
	now int
}

const workloadSeries = 12

func (w *seriesWorkload) create() (lines []string) {
	options := []string{"", "ENCODING UNCOMPRESSED CHUNK_SIZE 56", "CHUNK_SIZE 48", "RETENTION 9000", "IGNORE 5 30", "CHUNK_SIZE 1048576"}
	for i := range workloadSeries {
		lines = append(lines, fmt.Sprintf("TS.CREATE {%d} %s DUPLICATE_POLICY LAST LABELS z %d all 1", i, options[i%len(options)], i))
		for f := range strings.FieldsSeq("min max sum avg count first last range std.p std.s var.p var.s twa countnan countall") {
			// The first half is exported in the encoding before NaN. Only it gets late samples and deletions, after which
			// Redis' countnan wrongly counts all samples.
			if i >= workloadSeries/2 || f != "countnan" && f != "countall" {
				lines = append(lines, fmt.Sprintf("TS.CREATE {%d}%s LABELS all 1", i, f),
					fmt.Sprintf("TS.CREATERULE {%d} {%[1]d}%s AGGREGATION %[2]s %d %d", i, f, 50+w.IntN(900), w.IntN(50)))
			}
		}
	}
	return append(lines, "TS.CREATE empty LABELS all 1", "TS.CREATE plain ENCODING UNCOMPRESSED", "EXPIRE plain 9999", "TDIGEST.CREATE digest")
}

func (w *seriesWorkload) appends(n int) (lines []string) {
	for range n {
		w.now += 1 + w.IntN(9)
		i, value := w.IntN(workloadSeries), []float64{w.NormFloat64() * 1e3, float64(w.IntN(1e6)) / 100, float64(w.IntN(1e4))}[w.IntN(3)]
		lines = append(lines, []string{
			fmt.Sprintf("TS.ADD {%d} %d %v", i, w.now, value),
			fmt.Sprintf("TS.MADD {%d} %d %v {%d} %[2]d %[3]v", i, w.now, value, (i+1)%workloadSeries),
			fmt.Sprintf("TS.INCRBY {%d} %v TIMESTAMP %d", i, value, w.now),
			fmt.Sprintf("TDIGEST.ADD digest %v", value),
		}[w.IntN(4)])
	}
	return lines
}

// sameSeries compares samples and open buckets, independently of --verify.
func sameSeries(t *testing.T, want, got *redis.Client) {
	t.Helper()
	keys, err := want.TSQueryIndex(t.Context(), []string{"all=1"}).Result()
	if n := len(got.TSQueryIndex(t.Context(), []string{"all=1"}).Val()); err != nil || n != len(keys) || n == 0 {
		t.Fatalf("%d series have the label, want %d: %v", n, len(keys), err)
	}
	for _, key := range keys {
		read := func(c *redis.Client) string {
			return fmt.Sprint(c.Do(t.Context(), "TS.RANGE", key, "-", "+", "LATEST").Result())
		}
		if a, b := read(want), read(got); a != b {
			t.Errorf("%s ends with\n%s, want\n%s", key, b[max(len(b)-300, 0):], a[max(len(a)-300, 0):])
		}
	}
}

// Series go from Redis to Atoll under writes, and on to another Redis and another namespace. All then get the same
// further writes, so the open buckets and the state of Redis' encoder must have survived each step.
func TestTimeSeriesThereAndBack(t *testing.T) {
	sizetest.LongOnly(t)
	for _, c := range []struct {
		name          string
		shards        uint32
		flags, source []string
	}{
		{"replication", 1, nil, nil},
		{"replication into shards", 4, nil, nil},
		{"scan", 4, []string{"--scan"}, nil},
		{"scan without DUMP", 1, []string{"--scan"}, []string{"--rename-command", "DUMP", ""}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			source, groups := startRedisWithSeries(t, c.source...), cluster.StartGroups(t, 1)
			d, target := newSeriesDestination(t, groups, "acme", c.shards)
			w := seriesWorkload{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
			mustDo(t, source, append(w.create(), w.appends(3000)...)...)
			run := d.importFrom(source.Options().Addr, append(c.flags, "--leave-out")...)
			cluster.WaitFor(t, func() bool { return run.ended() || target.DBSize(t.Context()).Val() > 100 })
			mustDo(t, source, w.appends(1000)...)
			mustDo(t, source, "TDIGEST.QUANTILE digest 0.5", "TDIGEST.MERGE {digest}2 1 digest", "TS.ADD {0} 700 1.5", "TS.DEL {1} 2000 4000", "RENAME {2}max {2}top",
				"DEL {4}min", "TS.DELETERULE {5} {5}sum", "TS.ALTER {6} LABELS all 1 new label", "TS.INCRBY counter 1 LABELS all 1", "TS.ADD stamped * nan LABELS all 1",
				fmt.Sprintf("TS.ADD extreme %d -1.7e308 LABELS all 1", math.MaxInt64), "TS.MADD extreme 0 -0 extreme 1 1e-300")
			if run.kill(); c.source != nil {
				mustDo(t, source, "DEL digest {digest}2") // Only DUMP shows a t-digest.
			}
			d.importFrom(source.Options().Addr, append(c.flags, "--finish", "--verify")...).expect(0, " 0 differ", "Nothing is missing")
			sameSeries(t, source, target)

			file := d.export()
			other, second := newSeriesDestination(t, groups, "other", 1)
			other.importFrom(file).expect(0, "Nothing is missing")
			loaded := startRedisWithSeries(t, "--dir", filepath.Dir(file))
			more := append(w.appends(1000), "TS.MADD empty 5 5 empty 4 4 plain 5 5 plain 4 4 {1} 100 1 {2} 100 1", "TS.DEL {2} 500 3000")
			for _, server := range []*redis.Client{source, target, second, loaded} {
				if c.source != nil {
					mustDo(t, server, "TDIGEST.CREATE digest")
				}
				mustDo(t, server, more...)
				sameSeries(t, source, server)
			}
			d.importFrom(loaded.Options().Addr, append(c.flags, "--verify")...).expect(0, " 0 differ")
		})
	}
}

func newSeriesDestination(t *testing.T, groups []*cluster.Group, name string, shards uint32) (*shardedDestination, *redis.Client) {
	d := &shardedDestination{t, groups, name, groups[0].Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Shards: shards})}
	c := cluster.NewRedis(&redis.Options{Addr: d.entry().RESPAddr, Password: d.token, ReadTimeout: cluster.ReadyWait})
	t.Cleanup(func() { _ = c.Close() })
	return d, c
}

// The source's defaults apply to the series that its stream creates. Rules that don't arrive change the exit code.
func TestTimeSeriesDefaultsAndLostRules(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	source := startRedisWithSeries(t)
	d, target := newSeriesDestination(t, cluster.StartGroups(t, 1), "acme", 4)
	mustDo(t, source, "CONFIG SET ts-retention-policy 500 ts-duplicate-policy last ts-chunk-size-bytes 128 ts-ignore-max-time-diff 3 ts-ignore-max-val-diff 0.5",
		"CONFIG SET ts-encoding uncompressed ts-compaction-policy max:1s:1h", "TS.ADD {x} 1 1", "TS.CREATE a", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10")
	run := d.importFrom(source.Options().Addr)
	run.await("all data is copied")
	mustDo(t, source, "TS.CREATE c RETENTION 7", "TS.CREATERULE a c AGGREGATION sum 10", "TS.DELETERULE a b", "TS.DELETERULE a c",
		"TS.ADD new 1 1 LABELS all 1", "TS.MADD new 1 2 new 900 3 {x}_MAX_1000 5 1 {x}_MAX_1000 5 2", "DEL new_MAX_1000", "SET d done")
	d.await(run, "d", "done")
	run.kill()
	d.importFrom(source.Options().Addr, "--finish", "--verify").expect(5, " 0 differ", `one hash tag): 2 ("b", "c")`, "ts-compaction-policy")
	sameSeries(t, source, target)
	d.importFrom(source.Options().Addr, "--scan", "--verify").expect(0, " 0 differ")
}
