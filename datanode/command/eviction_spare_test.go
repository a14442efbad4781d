package command_test

import (
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

var volatilePolicies = []string{"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"}

// runCache runs f with a cache and its background worker.
func runCache(t *testing.T, policy string, keys, bytes uint64, f func(t *testing.T, b *commandtest.Bench, s *command.Session)) {
	t.Run(policy, func(t *testing.T) {
		bubbletest.Run(t, func(t *testing.T) {
			b, s := exectest.NewCache(t, policy, keys, bytes)
			runEviction(t, b)
			f(t, b, s)
		})
	})
}

// takeLock checks that a lock, once taken, is still held after the worker has done what it wants to.
func takeLock(t *testing.T, b *commandtest.Bench, s *command.Session, name string) {
	t.Helper()
	set := "SET " + name + " x NX PX 60000"
	exectest.Expect(t, b, s, set, "+OK")
	for range 3 {
		bubbletest.Wait()
		exectest.Expect(t, b, s, set, "$-1")
	}
}

// A cache in which few keys may be evicted keeps no spare room.
func TestFewCandidatesStayWhileThereIsRoom(t *testing.T) {
	for _, policy := range volatilePolicies {
		runCache(t, policy, 1000, 0, func(t *testing.T, b *commandtest.Bench, s *command.Session) {
			setMany(t, b, s, "k", 0, 990, "v")
			setMany(t, b, s, "v", 0, 11, "v", "EX", "1000")
			for i := range 11 {
				b.Do(t, s, "DEL", "v"+strconv.Itoa(i))
			}
			for i := range 10 {
				takeLock(t, b, s, "lock"+strconv.Itoa(i))
			}
			exectest.Expect(t, b, s, "DBSIZE", ":1000")
		})
	}
}

// The newest key isn't evicted for spare room, even if it expires first or the policy picks at random.
func TestNewKeysAreNotEvictedForSpareRoom(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, policy := range append(volatilePolicies, "allkeys-random") {
		runCache(t, policy, 400, 0, func(t *testing.T, b *commandtest.Bench, s *command.Session) {
			setMany(t, b, s, "k", 0, 401, "v", "EX", "1000")
			for i := range 1500 {
				exectest.Expect(t, b, s, "SELECT "+strconv.Itoa(i/750), "+OK")
				takeLock(t, b, s, "lock"+strconv.Itoa(i))
			}
		})
	}
}

// If the candidates take few of the bytes, the spare room costs few of them.
func TestSpareRoomCostsFewCandidates(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, policy := range volatilePolicies {
		runCache(t, policy, 0, 1<<20, func(t *testing.T, b *commandtest.Bench, s *command.Session) {
			setMany(t, b, s, "k", 0, 1030, strings.Repeat("v", 1000))
			for i := 0; evictedKeys(t, b, s) == 0; i++ {
				setMany(t, b, s, "v", i, i+1, "v", "EX", "1000")
			}
			exectest.Expect(t, b, s, "SET k0 v"+strings.Repeat("v", 999), "+OK")
			bubbletest.Wait()
			if left, evicted := b.Node.Data.Usage(commandtest.AID).Expires, evictedKeys(t, b, s); left < 500 || evicted > left/10 {
				t.Errorf("%d keys are evicted, and %d candidates are left", evicted, left)
			}
		})
	}
}

// slowNode takes a second for each batch and each step of eviction.
type slowNode struct{ *commandtest.Node }

func (n slowNode) Acquire(namespace uint64) (command.StoreHandle, error) {
	time.Sleep(time.Second)
	return n.Node.Acquire(namespace)
}

// A write waits beyond the timeout while eviction makes progress, and so does a write that waits behind it.
func TestWritesWaitWhileEvictionProgresses(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		b.Executor = command.NewExecutor(command.Config{
			Node: slowNode{b.Node}, Sessions: b.Registry, Specs: command.All(), Env: b.Env, Yield: runtime.Gosched, Log: slog.New(slog.DiscardHandler),
		})
		exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 0, 70_000))
		s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
		setMany(t, b, s, "k", 0, 10_000, "v")
		reply := make(chan string)
		go func() { reply <- b.Do(t, s, "SET", "large", strings.Repeat("v", 50_000)) }()
		time.Sleep(3 * time.Second) // The large write is now evicting.
		exectest.Expect(t, b, other, "SET small v", "+OK")
		if got := <-reply; got != "+OK\r\n" {
			t.Errorf("the large write got %q", got)
		}
	})
}
