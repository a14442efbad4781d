package outage

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var (
	overloadTime    = flag.Duration("overload", 0, "how long TestOverload runs in each layout; 0 skips it")
	overloadDiskGiB = flag.Int64("overload.disk", 24, "GiB of files on all nodes together at which TestOverload stops and fails")
)

// traffic is a kind of load that each tenant sends without pauses. It overwrites a fixed set of keys, which bounds the data.
type traffic struct {
	name        string
	connections int
	pipeline    int // SETs in a batch, which ends with one GET.
	keys        int
	valueBytes  int
}

var trafficTable = []traffic{
	{name: "small", connections: 6, pipeline: 32, keys: 100_000, valueBytes: 100},
	{name: "medium", connections: 3, pipeline: 4, keys: 500, valueBytes: 64_000},
	{name: "huge", connections: 1, pipeline: 1, keys: 1, valueBytes: 100_000_000},
}

// TestOverload requires that full load without a fault never changes the primary.
//
// A replica that keeps leaving the in-sync set gets a probation of up to ten minutes, which a pause of the machine restarts. The final
// check for a full in-sync set can therefore fail on a busy machine.
func TestOverload(t *testing.T) {
	if *overloadTime == 0 {
		t.Skip("-overload 1h runs it")
	}
	// With scheduled saves, each node would retain its log up to a tenth of the disk that they all share.
	row{layouts: []layout{separateNodes, servers}, run: overload, dataArgs: []string{"--auto-saves-every", "0s"}}.test(t)
}

// stream is one kind of traffic of one tenant.
type stream struct {
	traffic
	durability workload.Durability
	token      string
	value      []byte

	sent, acknowledged atomic.Int64
	lastError          atomic.Pointer[error]
}

func (s *stream) run(ctx context.Context, client *redis.Client) {
	for ctx.Err() == nil {
		batch := client.Pipeline()
		var key string
		for range s.pipeline {
			key = fmt.Sprint(s.name, s.sent.Add(1)%int64(s.keys))
			batch.Set(ctx, key, s.value, 0)
		}
		batch.Get(ctx, key)
		replies, err := batch.Exec(context.WithoutCancel(ctx))
		for _, reply := range replies {
			if set, ok := reply.(*redis.StatusCmd); ok && set.Val() == "OK" {
				s.acknowledged.Add(1)
			}
		}
		if err != nil && !errors.Is(err, redis.Nil) {
			s.lastError.Store(&err)
			retry.Sleep(ctx, 10*time.Millisecond)
		}
	}
}

func overload(b *bed) {
	var streams []*stream
	for durability := range workload.Durable + 1 {
		token := b.createNamespace(durability.String(), durability)
		for _, kind := range trafficTable {
			streams = append(streams, &stream{traffic: kind, durability: durability, token: token, value: randomBytes(kind.valueBytes)})
		}
	}
	nodes := b.settle(primaryFirst)
	revision := b.group().ModifiedRevision
	stop := b.background(func(ctx context.Context) {
		var connections sync.WaitGroup
		defer connections.Wait()
		for _, s := range streams {
			for i := range s.connections {
				connections.Go(func() { s.run(ctx, nodes[i%len(nodes)].Redis(s.token)) })
			}
		}
	})
	var peakBytes int64
	for end := time.Now().Add(*overloadTime); time.Now().Before(end); {
		time.Sleep(min(5*time.Second, time.Until(end)))
		revision = b.checkUndisturbed(revision)
		peakBytes = max(peakBytes, b.diskBytes())
		if peakBytes > *overloadDiskGiB<<30 {
			b.t.Error("the nodes' files exceed -overload.disk")
			break
		}
	}
	stop()
	b.logf("the nodes' files had at most %d MiB", peakBytes>>20)
	for _, s := range streams {
		b.t.Logf("%v, %s values: %d of %d writes acknowledged", s.durability, s.name, s.acknowledged.Load(), s.sent.Load())
		if err := s.lastError.Load(); err != nil {
			b.t.Logf("the last error: %v", *err)
		}
		if s.acknowledged.Load() == 0 {
			b.t.Error("this traffic was never served")
		}
	}
	// A replica that was removed many times waits for up to ten minutes before it is added again.
	b.must(b.admin.Retry(10*time.Minute+cluster.ReadyWait, func(ctx context.Context, a *adminapi.Client) error { return workload.CheckInSync(ctx, a, 1) }))
	b.checkUndisturbed(revision)
}

// checkUndisturbed fails the test if a node has exited, or if the primary has changed after a revision. It returns the last revision.
func (b *bed) checkUndisturbed(after uint64) uint64 {
	for _, n := range slices.Concat(b.metas, b.data) {
		if !n.Running() {
			b.t.Fatalf("%s has exited: %v", n.id, n.ExitErr)
		}
	}
	last, primaries := b.logGroupChanges(after)
	if primaries > 0 {
		b.t.Error("the primary has changed without a fault")
	}
	return last
}

// diskBytes adds up the sizes of the data nodes' files. It skips those that are deleted meanwhile.
func (b *bed) diskBytes() (total int64) {
	for _, n := range b.data {
		b.must(filepath.Walk(n.Dir, func(_ string, info fs.FileInfo, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err == nil {
				total += info.Size()
			}
			return err
		}))
	}
	return total
}
