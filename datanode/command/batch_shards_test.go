package command_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
	"pgregory.net/rapid"
)

func TestShardsCommitTogether(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 1)
	s, other, before := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), lastIndex(b)
	if got := b.Pipeline(t, s, exectest.Words("PING", "INCR a", "INCR b", "INCR a", "GET c")...); got != "+PONG\r\n:1\r\n:1\r\n:2\r\n$-1\r\n" || lastIndex(b) != before+1 {
		t.Errorf("got %q with %d log entries", got, lastIndex(b)-before)
	}
	got := executeShared(t, b.Executor.NewBatcher(), []*command.Session{s, other}, [][]redcon.Command{pipelineOf("INCR c", "INCR a"), pipelineOf("INCR d", "INCR c")})
	if !slices.Equal(got, []string{":1\r\n:3\r\n", ":1\r\n:2\r\n"}) || lastIndex(b) != before+2 || keysInShards(b) != [4]int64{1, 1, 1, 1} {
		t.Errorf("got %q with %d log entries, and %v keys", got, lastIndex(b)-before, keysInShards(b))
	}
}

// Each reply of a batch over several shards tells the truth about its own command (P8).
func TestShardsFailSeparately(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*commandtest.Bench)
		replies string
		keys    [4]int64
	}{
		"a seal": {func(b *commandtest.Bench) { setCopy(t, b, firstShard+1, placement.Copy{SealedBy: 101, History: "h"}) }, ":1 $-1 -TRYAGAIN :2", [4]int64{1}},
		"one commit fails": {func(b *commandtest.Bench) {
			if err := b.Node.Data.PurgeNamespace(firstShard+1, 100); err != nil {
				t.Fatal(err)
			}
		}, ":1 $-1 -ERR :2", [4]int64{1}},
		"a switchover": {func(b *commandtest.Bench) { b.Node.Data.StopWrites(store.Quiesced) }, "-TRYAGAIN $-1 -TRYAGAIN -TRYAGAIN", [4]int64{}},
		"no replicas":  {func(b *commandtest.Bench) { b.Node.Data.SetCommitWaiter(tooFewLater{}) }, "-MAYBE -TRYAGAIN -MAYBE -MAYBE", [4]int64{1, 1}},
	} {
		b := commandtest.New(t)
		b.InstallShards(t, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED }, 1, 1, 1, 1)
		b.Node.Data.SetCommitWaiter(complete{})
		s := b.Session(t, commandtest.AWriteSecret)
		c.fault(b)
		var codes []string
		for line := range strings.Lines(b.Pipeline(t, s, exectest.Words("INCR b", "GET a", "INCR c", "INCR b")...)) {
			codes = append(codes, strings.Fields(line)[0])
		}
		if strings.Join(codes, " ") != c.replies || keysInShards(b) != c.keys {
			t.Errorf("%s: got %q and %v keys, want %q and %v", name, codes, keysInShards(b), c.replies, c.keys)
		}
	}
}

// A write that is too large for a store.CommitSet is committed by itself. If another shard fails afterwards, it must not run again.
func TestShardsKeepAnEarlierCommit(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 1)
	s := b.Session(t, commandtest.AWriteSecret)
	if err := b.Node.Data.PurgeNamespace(firstShard+1, 100); err != nil {
		t.Fatal(err)
	}
	length := fmt.Sprintf(":%d\r\n", store.SetTxBytesMax+1)
	got := b.Pipeline(t, s, exectest.Words("INCR c", "INCR d", "APPEND b "+strings.Repeat("v", store.SetTxBytesMax+1))...)
	if failed, others, _ := strings.Cut(got, "\r\n"); !strings.HasPrefix(failed, "-ERR ") || others != ":1\r\n"+length {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, s, "STRLEN b", length, "INCR d", ":2", "EXISTS c", ":0")
}

// Namespace a has four shards, and namespace b one.
func TestShardsAnswerLikeOneNamespace(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewFrozen(t)
	b.InstallShards(t, nil, 1, 1, 1, 1)
	sharded, whole := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	requests := []string{
		"INCR @", "GET @", "DEL @", "RPUSH @ x y", "LRANGE @ 0 -1", "PING", "NOSUCH @", "RENAME @ {@}2", "SETRANGE @ 30000 x", "SET @ " + strings.Repeat("v", 70_000),
		"MULTI|INCR @|EXEC", "WATCH @|GET a|MULTI|DEL @|EXEC", "EVAL return(redis.call('incr','{@}n')) 1 @", "RPUSH {@}l x|BLPOP {@}l 0",
	}
	rapid.Check(t, func(rt *rapid.T) {
		var lines []string
		for _, request := range rapid.SliceOfN(rapid.SampledFrom(requests), 5, 40).Draw(rt, "requests") {
			lines = append(lines, strings.Split(strings.ReplaceAll(request, "@", rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(rt, "key")), "|")...)
		}
		if got, want := b.Pipeline(t, sharded, exectest.Words(lines...)...), b.Pipeline(t, whole, exectest.Words(lines...)...); got != want {
			rt.Fatalf("got %.300q, want %.300q", got, want)
		}
	})
}

func TestShardsLockInAnyOrder(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 1)
	const rounds = 500
	var clients sync.WaitGroup
	for _, keys := range []string{"ab", "ba", "bc", "cd", "dc", "da"} {
		s := b.Session(t, commandtest.AWriteSecret)
		clients.Go(func() {
			for range rounds {
				b.Pipeline(t, s, exectest.Words("INCR "+keys[:1], "INCR "+keys[1:])...)
			}
		})
	}
	clients.Wait()
	for _, key := range []string{"a", "b", "c", "d"} {
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "INCRBY "+key+" 0", fmt.Sprintf(":%d\r\n", 3*rounds))
	}
}

// BenchmarkShards measures an event loop's iteration with 50 cluster clients, whose keys are spread over the node's shards.
func BenchmarkShards(b *testing.B) {
	for _, line := range []string{"GET key:%012d", "SET key:%012d " + strings.Repeat("v", 100)} {
		for _, depth := range []int{1, 16} {
			for _, shards := range []int{1, 2, 16} {
				b.Run(fmt.Sprintf("%.3s/pipeline=%d/shards=%d", line, depth, shards), func(b *testing.B) { benchmarkShards(b, line, depth, shards) })
			}
		}
	}
}

func benchmarkShards(b *testing.B, line string, depth, shards int) {
	x := commandtest.New(b)
	x.InstallShards(b, func(a *atollpb.Namespace) {
		if a.ClusterMode = true; shards == 1 {
			a.Placement, a.Shards = nil, nil
		}
	}, slices.Repeat([]uint32{1}, shards)...)
	sessions, cmds := make([]*command.Session, 50), []redcon.Command(nil)
	for i := range sessions {
		sessions[i] = x.Session(b, commandtest.AWriteSecret)
	}
	for i := range 8000 {
		cmds = append(cmds, pipelineOf(fmt.Sprintf(line, i*7919))...)
		x.Do(b, sessions[0], "SET", string(cmds[i].Args[1]), strings.Repeat("v", 100))
	}
	batcher, scratch, next := x.Executor.NewBatcher(), new(command.BatchScratch), 0
	for b.Loop() {
		batcher.Begin()
		for _, s := range sessions {
			if s.Out.Reset(1 << 20); !added(batcher, s, cmds[next:next+depth]) {
				b.Fatal("the commands don't join")
			}
			next = (next + depth) % len(cmds)
		}
		batcher.SortBatches()
		batcher.Execute(scratch, nil, func(command.BatchResult) {})
		batcher.End()
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*depth*len(sessions)), "ns/command")
}
