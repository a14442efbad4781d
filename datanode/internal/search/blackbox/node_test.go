package blackbox

import (
	"bufio"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/searchtest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// node is an executor over a store whose clock, background work and power the test controls.
type node struct {
	searchtest.Workload
	t      testing.TB
	disk   *vfs.MemFS
	bench  *commandtest.Bench
	memory int // For commands, in bytes. It applies from the next restart on.
	nowMS  atomic.Int64
	paused atomic.Bool  // The sweeper and the index job wait.
	steps  atomic.Int64 // The number of further batches that backfills may index.
}

const unlimited = 1 << 40

func newNode(t testing.TB, keys int) *node {
	n := &node{t: t, disk: vfs.NewCrashableMem()}
	n.Workload = searchtest.Workload{TB: t, Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), Keys: keys}
	n.nowMS.Store(time.Now().UnixMilli())
	n.steps.Store(unlimited)
	s, err := store.Create(n.options(n.disk), replog.Start{})
	n.serve(s, err)
	t.Cleanup(func() { n.must(n.bench.Node.Data.Close()) })
	return n
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) options(disk vfs.FS) store.Options {
	o := storetest.Options(n.t, disk, "data")
	o.Now = func() time.Time { return time.UnixMilli(n.nowMS.Load()) }
	o.Paused = func(uint64) bool { return n.paused.Load() }
	o.FlushGrace = func() time.Duration { return time.Hour }
	o.DropFields, o.CountFields = datatype.DropFields, datatype.CountFields
	o.RunsBytes = n.memory
	o.DefersIndexUpdates = func() bool { return true }
	o.Indexer = index.Indexer{HasRoom: func(*store.Namespace) bool { return n.steps.Add(-1) >= 0 }}
	return o
}

func (n *node) serve(s *store.Store, err error) {
	n.must(err)
	n.must(s.BeginEpoch(s.Applied().Epoch+1, "history", 0))
	n.bench = commandtest.NewOverWithBudget(n.t, s, n.memory)
	n.Do = n.connect()
}

func (n *node) connect() func(args ...string) []string {
	session := n.bench.Session(n.t, commandtest.AdminSecret)
	return func(args ...string) []string {
		v, err := compare.Read(bufio.NewReader(strings.NewReader(n.bench.Do(n.t, session, args...))))
		if err != nil {
			n.t.Error(err)
		}
		return flatten(nil, v)
	}
}

func flatten(list []string, v compare.Value) []string {
	switch v.Kind {
	case '-':
		return append(list, "-"+v.Text)
	case '*':
		for _, item := range v.List {
			list = flatten(list, item)
		}
		return list
	}
	return append(list, v.Text)
}

// expect sends a command whose arguments have no spaces.
func (n *node) expect(command, want string) {
	n.t.Helper()
	if got := strings.Join(n.Do(strings.Fields(command)...), " "); got != want {
		n.t.Fatalf("%s: got %q, want %q", command, got, want)
	}
}

func (n *node) sync() {
	s := n.bench.Node.Data
	n.must(s.WaitDurable(s.Applied().Index, store.Local))
}

// cutPower restarts the store with the writes that were fsynced.
func (n *node) cutPower() {
	n.disk = n.disk.CrashClone(vfs.CrashCloneCfg{})
	n.must(n.bench.Node.Data.Close())
	n.serve(store.Open(n.options(n.disk)))
}

// findings runs the offline check, which compares the counters with the rows, and the indexes with a rebuild.
func (n *node) findings() (list []string) {
	n.sync()
	_, err := store.Verify(n.t.Context(), n.options(n.disk.CrashClone(vfs.CrashCloneCfg{})), store.Check{
		Say: func(f replog.Finding) { list = append(list, f.What) },
	})
	n.must(err)
	return list
}

func (n *node) verify() {
	n.t.Helper()
	if list := n.findings(); len(list) > 0 {
		n.t.Fatal(list)
	}
}

func (n *node) await(what string, done func() bool) {
	n.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			n.t.Fatal("timed out waiting for " + what)
		}
	}
}

func (n *node) awaitBackfills() {
	for _, name := range n.Must("FT._LIST") {
		if n.Info(name, "indexing") != "0" {
			n.paused.Store(false)
			n.await("the backfill", func() bool { return n.Info(name, "indexing") == "0" })
		}
	}
}
