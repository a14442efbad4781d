package command_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The deletion of a key takes 0.1 ms, and the namespace has a limit of a tenth and a debt of ten minutes. Its 5,000 keys therefore
// take 20 s, less the second that a job may catch up on.
func TestDeletionsGoOnInDebt(t *testing.T) {
	const keys, each = 5000, 100 * time.Microsecond
	for name, c := range map[string]struct {
		write  string
		change func(*atollpb.Namespace)
	}{
		"expiry": {"SET # v PX 10", func(*atollpb.Namespace) {}},
		"eviction": {"SET # v", func(ns *atollpb.Namespace) {
			ns.Eviction, _ = atollpb.ParseEvictionPolicy("allkeys-random")
			ns.Limits.Keys = exectest.HardLimit(1)
		}},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			var bench atomic.Pointer[commandtest.Bench]
			o := storetest.Options(t, vfs.NewMem(), "data")
			o.Swept = func(swept store.Swept) { time.Sleep(each * time.Duration(len(swept.Keys))) }
			o.Meter = func() work.Meter {
				if b := bench.Load(); b != nil {
					return b.Executor.WorkMeter()
				}
				return nil
			}
			b := commandtest.NewOver(t, storetest.OpenWith(t, o))
			bench.Store(b)
			exectest.MustRun(t, b, b.Session(t, commandtest.AWriteSecret), exectest.Numbered(keys, c.write)...)
			exectest.ChangeNamespace(t, b, func(ns *atollpb.Namespace) {
				ns.Limits = &atollpb.Limits{ExecutionMsPerSecond: exectest.HardLimit(100)}
				c.change(ns)
			})
			exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "EXISTS k", ":0")
			b.Executor.WorkMeter().Charge(commandtest.AID, work.Index, time.Minute)
			runEviction(t, b)

			time.Sleep(10 * time.Second)
			if left := b.Node.Data.Usage(commandtest.AID).Keys; left < keys*3/10 || left > keys*6/10 {
				t.Errorf("%s: %d keys are left after half of the time", name, left)
			}
			time.Sleep(15 * time.Second)
			left := b.Node.Data.Usage(commandtest.AID).Keys
			if left > 1 {
				t.Errorf("%s: %d keys are left at the end", name, left)
			}
			got := time.Duration(exectest.NamespaceFigure(t, b, "namespace_execution_usec"))*time.Microsecond - time.Minute
			if want := time.Duration(keys-left) * each; got != want {
				t.Errorf("%s: %v are charged, want %v", name, got, want)
			}
		})
	}
}

// The executor's clock stands still, so only the timer of a large commit can charge anything.
func TestOnlyLargeWritesAreChargedForTheirCommit(t *testing.T) {
	b := commandtest.New(t)
	b.Env.Elapsed = func() time.Duration { return 0 }
	s := b.Session(t, commandtest.AWriteSecret)
	keys := make([]string, 10_000)
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	for _, name := range []string{"EXISTS", "MSET"} {
		b.Do(t, s, exectest.Line(name, keys...)...)
		if charged := exectest.NamespaceFigure(t, b, "namespace_execution_usec"); (charged > 0) != (name == "MSET") {
			t.Errorf("%s is charged %d µs", name, charged)
		}
	}
}
