package migration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// startRedisWithModules skips the test unless redis-server has time series and t-digests.
func startRedisWithModules(t *testing.T) *redis.Client {
	_, c := startRedisSource(t, "--enable-debug-command", "yes")
	for _, command := range []string{"TS.CREATE", "TDIGEST.CREATE"} {
		cluster.Need(t, "redis-modules", c.Do(t.Context(), "COMMAND", "GETKEYS", command, "k").Err())
	}
	return c
}

// Series of a Redis Cluster arrive under writes, although the importer is killed, and their rules go on as at the source.
func TestImportSeriesOfCluster(t *testing.T) {
	sizetest.LongOnly(t)
	startRedisWithModules(t)
	addr, groups := startRedisCluster(t)[0].Options().Addr, cluster.StartGroups(t, 1, 1)
	source := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ReadTimeout: cluster.ReadyWait})
	defer source.Close()
	// onEach runs commands for each of 12 series, whose key replaces "$", and returns the replies.
	onEach := func(c redis.UniversalClient, lines ...string) (replies []any) {
		for i := range 12 {
			for _, line := range lines {
				args := cluster.RedisArgs(strings.ReplaceAll(line, "$", fmt.Sprintf("{%d}", i)))
				reply, err := c.Do(t.Context(), args...).Result()
				if replies = append(replies, reply); err != nil {
					t.Errorf("%v: %v", args, err)
				}
			}
		}
		return replies
	}
	var ranges []string
	addRule := func(name, function string) {
		onEach(source, "TS.CREATE $"+name, "TS.CREATERULE $ $"+name+" AGGREGATION "+function)
		ranges = append(ranges, "TS.RANGE $"+name+" - +")
	}
	onEach(source, "TS.CREATE $ DUPLICATE_POLICY LAST LABELS kind gauge")
	for _, function := range []string{"avg", "sum", "min", "std.p", "count"} {
		addRule(function, function+" 70 3")
	}
	var now atomic.Int64
	for name, options := range map[string][]string{"replication": nil, "scan": {"--scan"}} {
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		t.Cleanup(writer.Wait)
		writer.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				n := now.Add(10) + 100
				onEach(source, fmt.Sprint("TS.ADD $ ", n, " ", n%37), fmt.Sprint("TS.INCRBY $ 0.5 TIMESTAMP ", n+1), fmt.Sprint("TS.MADD $ ", n-25, " 7 $ ", n+2, " -1"), fmt.Sprint("TS.DEL $ ", n-40, " ", n-40))
			}
		})
		d := newShardedDestination(t, groups, name, false)
		for attempt := range 2 {
			run, mark := d.importFrom("redis://"+addr, options...), fmt.Sprint(name, attempt)
			for _, key := range []string{"a", "b", "c"} {
				cluster.Must(t, source.Set(ctx, key, mark, 0).Err())
				d.await(run, key, mark)
			}
			addRule(mark, "sum 1000000000") // Its only bucket has older samples.
			until := now.Load() + 300
			cluster.WaitFor(t, func() bool { return now.Load() > until || t.Failed() })
			run.kill()
		}
		stop()
		writer.Wait()
		d.importFrom("redis://"+addr, append(options, "--finish", "--verify")...).expect(0, " 0 differ", "Nothing is missing")

		target := cluster.NewRedis(&redis.Options{Addr: d.entry().RESPAddr, Password: d.token, ReadTimeout: cluster.ReadyWait})
		defer target.Close()
		onEach(source, fmt.Sprint("TS.ADD $ ", now.Add(1e9), " 1"))
		onEach(target, fmt.Sprint("TS.ADD $ ", now.Load(), " 1"))
		for _, line := range ranges {
			if got, want := fmt.Sprint(onEach(target, line)), fmt.Sprint(onEach(source, line)); got != want {
				t.Errorf("%s: %s gives %.300s, want %.300s", name, line, got, want)
			}
		}
	}
}

// An estimate doesn't stop an import, but is named and changes the exit code.
func TestImportReportsEstimates(t *testing.T) {
	sizetest.LongOnly(t)
	source, groups := startRedisWithModules(t), cluster.StartGroups(t, 1, 1)
	mustDo(t, source, "TDIGEST.CREATE inner", "TDIGEST.ADD inner 5", "TDIGEST.CREATE extreme", "TDIGEST.ADD extreme 5", "DEBUG RELOAD",
		"TDIGEST.ADD inner 1 9", "TDIGEST.ADD extreme 7 9",
		"TS.ADD k 1 1", "TS.CREATE {k}avg", "TS.CREATERULE k {k}avg AGGREGATION avg 10", "TS.ADD k 2 5")
	url, lost := "redis://"+source.Options().Addr, `near the median): 1 ("inner")`
	newShardedDestination(t, groups, "replication", false).importFrom(url, "--finish", "--verify").expect(5, lost, "1 items")
	newShardedDestination(t, groups, "scan", false).importFrom(url, "--finish", "--verify", "--scan").expect(5, lost, `older than the rule: 1 ("k")`, "2 items")
}
