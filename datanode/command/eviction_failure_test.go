package command_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// failingIndexer fails the deletion of each key that ends with "bad", until it is repaired.
type failingIndexer struct {
	store.Catalog
	fail     func()
	repaired atomic.Bool
	failures atomic.Int64
}

func (x *failingIndexer) Load([][]byte) (store.Catalog, error)          { return x, nil }
func (*failingIndexer) Maintain(*store.IndexJob) (store.Backlog, error) { return store.Idle, nil }
func (*failingIndexer) Covers(key []byte) bool                          { return bytes.HasSuffix(key, []byte("bad")) }

func (x *failingIndexer) Update(_ store.IndexRows, _ []byte, isNew bool) {
	if !isNew && !x.repaired.Load() {
		x.failures.Add(1)
		x.fail()
	}
}

// withFailingKeys runs a test for each way in which the deletion of a key can fail.
func withFailingKeys(t *testing.T, test func(*testing.T, *commandtest.Bench, *command.Session, *failingIndexer)) {
	for name, fail := range map[string]func(){
		"memory": func() { panic(store.Refusal{Err: store.ErrTooLarge}) },
		"disk":   func() { panic(store.Damage{Err: store.ErrUnreadable}) },
		"bug":    func() { panic("a bug") },
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				o, x := storetest.Options(t, vfs.NewMem(), "data"), &failingIndexer{fail: fail}
				o.Indexer = x
				b := commandtest.NewOver(t, storetest.OpenWith(t, o))
				s := b.Session(t, commandtest.AWriteSecret)
				exectest.MustRun(t, b, s, exectest.CreateDocIndex)
				test(t, b, s, x)
			})
		})
	}
}

func expectFailures(t *testing.T, b *commandtest.Bench, count int) {
	t.Helper()
	if list := store.HousekeepingFailures(b.Node.Data); len(list) != count {
		t.Errorf("the store reports %v, want %d failures", list, count)
	}
}

func TestExpirySkipsFailingKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	withFailingKeys(t, func(t *testing.T, b *commandtest.Bench, s *command.Session, x *failingIndexer) {
		long := strings.Repeat("k", 2000)
		exectest.MustRun(t, b, s, exectest.Numbered(300, "SET #bad v PX #", "SET #good v PX #")...)
		exectest.MustRun(t, b, s, "SET "+long+"bad v PX 400", "SET "+long+"good v PX 400")
		time.Sleep(2 * time.Second)
		exectest.Expect(t, b, s, "DBSIZE", ":301\r")

		before := x.failures.Load()
		exectest.MustRun(t, b, s, exectest.Numbered(1000, "SET later# v PX 1")...)
		if more := x.failures.Load() - before; more > 0 {
			t.Errorf("later writes have tried the failing keys %d times", more)
		}
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, "DBSIZE", ":301\r")
		expectFailures(t, b, 1)

		x.repaired.Store(true)
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, "DBSIZE", ":0")
		expectFailures(t, b, 0)
	})
}

func TestEvictionSkipsFailingKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, policy := range []string{"allkeys-lru", "volatile-lfu", "allkeys-random", "volatile-ttl"} {
		for _, limit := range []int{10, 400} {
			t.Run(fmt.Sprint(policy, limit), func(t *testing.T) {
				withFailingKeys(t, func(t *testing.T, b *commandtest.Bench, s *command.Session, _ *failingIndexer) {
					exectest.ChangeNamespace(t, b, exectest.AsCache(t, policy, uint64(limit), 0))
					exectest.MustRun(t, b, s, exectest.Numbered(limit/2, "SET #bad v EX 100")...)
					exectest.MustRun(t, b, s, exectest.Numbered(1000, "SET #good v EX 200")...)
					expectFailures(t, b, 1)
				})
			})
		}
	}
}

func TestCacheOfOnlyFailingKeys(t *testing.T) {
	withFailingKeys(t, func(t *testing.T, b *commandtest.Bench, s *command.Session, x *failingIndexer) {
		exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 3, 0))
		exectest.MustRun(t, b, s, exectest.Numbered(3, "SET #bad v")...)
		exectest.Expect(t, b, s, "SET good v", "-OOM")
		x.repaired.Store(true)
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, "SET good v", "+OK")
	})
}

// A member is part of its row's name, so deleting a set row by row could exceed any transaction.
func TestSweepOfLongMembersIsSmall(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		var logged atomic.Uint64
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.DiskUsed = func(_, _, bytes uint64) { logged.Add(bytes) }
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.MustRun(t, b, s, exectest.Numbered(200, "SADD k #"+strings.Repeat("m", 30_000))...)
		written := logged.Swap(0)
		exectest.MustRun(t, b, s, "DEL k")
		time.Sleep(time.Second)
		if logged.Load() > written/2 {
			t.Errorf("deleting %d bytes has logged %d", written, logged.Load())
		}
	})
}
