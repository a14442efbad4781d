package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// Of four shards, the first has the keys b and f, the second c, the third d, and the fourth a.
const firstShard = commandtest.FirstShardID

func keysInShards(b *commandtest.Bench) (keys [4]int64) {
	for i := range keys {
		keys[i] = b.Node.Data.Usage(firstShard + uint64(i)).Keys
	}
	return keys
}

func TestShardsNeedOneSlot(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 2)
	s := b.Session(t, commandtest.AWriteSecret)
	const cross, elsewhere = "-CROSSSLOT ", "this node doesn't store shard 33 of the namespace, which is in group 2"
	exectest.Expect(t, b, s, "MSET b 1 f 2", "+OK", "RPUSH c x", ":1", "SET {c}x y", "+OK", "SET a 1", "-ERR "+elsewhere, "MGET b c", cross)
	exectest.Expect(t, b, s, "RENAME b f", cross, "MSETNX b 1 f 2", cross, "BLMOVE c d LEFT LEFT 0", cross)
	exectest.Expect(t, b, s, "SORT c BY nosort GET {c}* GET #", "*2\r\n$1\r\ny", "SORT c BY c*", cross, "SORT c GET {c*}", cross, "SORT c GET {d}*", cross, "SORT c STORE d", cross)
	exectest.Expect(t, b, s, "MULTI", "+OK", "GET b", "+QUEUED", "GET f", "+QUEUED", "EXEC", cross)
	exectest.Expect(t, b, s, "MULTI", "+OK", "DEL b f", cross, "EXEC", "-EXECABORT")
	exectest.Expect(t, b, s, "MULTI", "+OK", "GET a", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: "+elsewhere)
	exectest.Expect(t, b, s, "WATCH b", "+OK", "WATCH f", cross, "MULTI", "+OK", "GET f", "+QUEUED", "EXEC", cross)
	exectest.Expect(t, b, s, "WATCH d", "+OK", "GET b", "$1", "MULTI", "+OK", "AUTH "+commandtest.AWriteSecret, "+QUEUED", "INCR d", "+QUEUED", "EXEC", "*2\r\n+OK\r\n:1")
	exectest.Expect(t, b, s, "EVAL return(redis.call('incr','{d}n')) 1 d", ":1", "EVAL return(1) 0", ":1", "EVAL return(1) 2 b f", cross)
	exectest.Expect(t, b, s, "EVAL redis.call('del','b');redis.pcall('del','f') 1 b", cross, "EVAL redis.call('del','b') 0", cross)
	exectest.Expect(t, b, s, "DBSIZE", "-ERR DBSIZE ", "EVAL redis.call('flushall') 0", "-ERR FLUSHALL ", "SWAPDB 0 1", "-ERR SWAPDB ", "FUNCTION LIST", "*0")
	exectest.Expect(t, b, s, "MULTI", "+OK", "KEYS *", "-ERR KEYS ", "DISCARD", "+OK", "SPUBLISH a m", ":0")
	if got := keysInShards(b); got != [4]int64{2, 2, 2, 0} || b.Node.Data.Usage(commandtest.AID).Keys != 0 {
		t.Errorf("the shards have %v keys", got)
	}

	s.SetPinnedShard(firstShard)
	exectest.Expect(t, b, s, "RENAME b f", "+OK", "DBSIZE", ":1", "GET c", cross, "SWAPDB 0 1", "-ERR SWAPDB ", "EVAL redis.call('del','c') 0", cross)
	s.SetPinnedShard(firstShard + 1)
	exectest.Expect(t, b, s, "FLUSHALL", "+OK")
	s.SetPinnedShard(firstShard + 3)
	exectest.Expect(t, b, s, "DBSIZE", "-TRYAGAIN the shard ", "PING", "+PONG")
	s.SetPinnedShard(commandtest.AID)
	exectest.Expect(t, b, s, "GET b", "-TRYAGAIN the shard ")
	if got := keysInShards(b); got != [4]int64{1, 0, 2, 0} {
		t.Errorf("the shards have %v keys", got)
	}
}

// splitA makes namespace a the result of a split into shards in these groups.
func splitA(t *testing.T, b *commandtest.Bench, groups ...uint32) {
	t.Helper()
	move := b.Node.Views.Revision()
	b.InstallShards(t, func(a *atollpb.Namespace) {
		a.Placement = &atollpb.Placement{State: placement.Retired, RetiredBy: move}
		for _, s := range a.Shards {
			s.Parent, s.Placement.PlacedBy = a.Id, move
			setCopy(t, b, s.Id, placement.Copy{Move: move, History: "h"})
		}
	}, groups...)
}

func setCopy(t *testing.T, b *commandtest.Bench, shard uint64, to placement.Copy) {
	t.Helper()
	if err := b.Node.Data.SetCopyState(shard, b.Node.Views.Revision(), b.Node.Data.CopyState(shard), to); err != nil {
		t.Fatal(err)
	}
}

func TestShardsAfterASplit(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	b := w.Bench
	w.Wait(commandtest.AWriteSecret, "BLPOP d 0")
	w.Wait(commandtest.AWriteSecret, "BLMOVE b c LEFT LEFT 0")
	queued, subscriber, tracker := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	subscriber.AllowHandoff()
	tracker.AllowHandoff()
	exectest.Expect(t, b, s, "WATCH b", "+OK")
	exectest.Expect(t, b, queued, "MULTI", "+OK", "MSET b 1 f 1", "+QUEUED")
	exectest.Expect(t, b, subscriber, "SUBSCRIBE news", "*3")
	exectest.Expect(t, b, tracker, "HELLO 3", "%", "CLIENT TRACKING on", "+OK")

	splitA(t, b, 1, 1, 1, 1)
	w.Answered(1, "-CROSSSLOT Keys in request don't hash to the same slot\r\n")
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET c 1", "+QUEUED", "EXEC", "*-1", "RPUSH d x", ":1")
	w.Answered(0, keyed("d", "x"))
	exectest.Expect(t, b, queued, "EXEC", "-CROSSSLOT")
	for _, stays := range []*command.Session{subscriber, tracker} {
		b.Executor.Relocate(stays, b.Node.Views.Current())
		if closing, _ := stays.Closing(); closing || stays.TakeHandoff() != nil {
			t.Error("a listening session has ended although slot 0 has stayed")
		}
	}
	b.Do(t, tracker, "GET", "a")
	exectest.Expect(t, b, s, "PUBLISH news m", ":1", "SET a 1", "+OK")
	if got := exectest.Pushed(tracker); !strings.Contains(got, "invalidate\r\n*1\r\n$1\r\na") {
		t.Errorf("the tracking client got %q", got)
	}
}

func TestShardsShareTheLimits(t *testing.T) {
	u := newUses(t)
	b := u.b
	u.u.GroupID = func() uint32 { return 1 }
	limit := func(policy atollpb.EvictionPolicy) {
		b.InstallShards(t, func(a *atollpb.Namespace) {
			a.Limits, a.Eviction = &atollpb.Limits{Keys: exectest.HardLimit(8)}, policy
		}, 1, 1, 1, 2)
	}
	limit(0)
	u.collect()
	if u.collect(); len(u.spaces[commandtest.AID].GetShards()) != 3 {
		t.Errorf("an unused namespace is reported as %v", u.spaces[commandtest.AID])
	}
	s := b.Session(t, commandtest.AWriteSecret)
	const full = "LIMIT keys: shard 31 (slots 4096-8191) has reached its share"
	exectest.Expect(t, b, s, "MSET {c}1 v {c}2 v", "+OK", "SET c v", "-"+full, "EVAL redis.call('set','c',1) 1 c", "-"+full, "SET b v", "+OK")
	u.collect()
	use := u.spaces[commandtest.AID]
	if first, second := use.Shards[0], use.Shards[1]; use.Keys != 3 || first.Keys != 1 || first.CommandsPerSecond != 1 || first.LimitedMs != 0 || second.LimitedMs == 0 {
		t.Errorf("the report is %v", use)
	}

	limit(atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU)
	var lines []string
	for i := range 20 {
		lines = append(lines, fmt.Sprintf("SET {c}%d v", i), fmt.Sprintf("SET {d}%d v", i))
	}
	if got := b.Pipeline(t, s, exectest.Words(lines...)...); got != strings.Repeat("+OK\r\n", 40) || keysInShards(b) != [4]int64{1, 2, 2, 0} {
		t.Errorf("the cache has %v keys after %q", keysInShards(b), got)
	}
	if got := b.Do(t, s, "INFO", "stats"); strings.Contains(got, "evicted_keys:0") || b.Executor.NamespaceStates() != 1 {
		t.Errorf("the evictions don't count for the tenant: %s", got)
	}
}

func TestShardsWouldRefuse(t *testing.T) {
	u := newUses(t)
	s, want := u.b.Session(t, commandtest.AWriteSecret), uint64(0)
	for request, refused := range map[string]uint64{
		"MSET a 1 b 2|DBSIZE|SUNION {s}1 {s}2|SORT l BY {l}*": 0, "WATCH a|MULTI|GET {a}1|PUBLISH c m|EXEC": 0, "EVAL redis.call('get','{a}1') 1 a": 0,
		"SUNION s t|SORT l BY w*|SWAPDB 1 2": 3, "WATCH a|MULTI|GET b|EXEC": 1, "MULTI|DBSIZE|EXEC": 1, "MULTI|MGET a b|EXEC": 1,
		"EVAL redis.call('get','b') 1 a": 1, "EVAL redis.call('get','c') 0": 1, "EVAL return(1) 2 a b": 1,
	} {
		u.b.Pipeline(t, s, exectest.Words(strings.Split(request, "|")...)...)
		u.collect()
		if want += refused; u.spaces[commandtest.AID].UnshardableRequests != want {
			t.Fatalf("after %s the count is %d, want %d", request, u.spaces[commandtest.AID].UnshardableRequests, want)
		}
	}
	for _, want := range []uint64{want, 0} {
		u.now = u.now.Add(time.Hour)
		if u.collect(); u.spaces[commandtest.AID].UnshardableRequests != want {
			t.Errorf("an hour later the report is %v, want the count %d", u.spaces[commandtest.AID], want)
		}
	}
}

func TestShardsInClusterMode(t *testing.T) {
	b := commandtest.New(t)
	inClusterMode := func(a *atollpb.Namespace) { a.ClusterMode = true }
	b.InstallShards(t, inClusterMode, 1, 1, 2, 1)
	s := b.Session(t, commandtest.AWriteSecret)
	const moved = "-MOVED 11298 127.0.0.2:6379\r\n"
	exectest.Expect(t, b, s, "SET a 1", "+OK", "GET d", moved, "SSUBSCRIBE d", moved, "MGET b f", "-CROSSSLOT", "MULTI", "+OK", "GET d", moved, "DISCARD", "+OK")
	exectest.Expect(t, b, s, "CLUSTER SLOTS", "*3\r\n*3\r\n:0\r\n:8191\r\n", "CLUSTER SHARDS", "*2\r\n")
	if got := b.Do(t, s, "CLUSTER", "NODES"); !strings.Contains(got, "myself,master - 0 0 1 connected 0-8191 12288-16383\n") || !strings.Contains(got, " 8192-12287\n") {
		t.Errorf("CLUSTER NODES: %s", got)
	}
	b.Node.SetReplica(true)
	exectest.Expect(t, b, s, "GET a", "-MOVED 15495 127.0.0.1:", "READONLY", "+OK", "GET a", "$1", "GET d", moved, "SET a 2", "-MOVED 15495 127.0.0.1:")
	b.Node.SetReplica(false)

	leaves, stays := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, leaves, "SSUBSCRIBE b", "*3")
	exectest.Expect(t, b, stays, "SSUBSCRIBE a", "*3")
	exectest.Expect(t, b, s, "WATCH a", "+OK")
	b.InstallShards(t, func(a *atollpb.Namespace) { a.ClusterMode, a.Shards[0].Placement.PlacedBy = true, 101 }, 3, 1, 2, 1) // Group 3 has no primary.
	for _, sub := range []*command.Session{leaves, stays} {
		woken := sub.MustRelocate()
		b.Executor.Relocate(sub, b.Node.Views.Current())
		if closing, _ := sub.Closing(); !woken || closing {
			t.Errorf("a subscriber is woken: %v, and closed: %v", woken, closing)
		}
	}
	exectest.Expect(t, b, leaves, "PING", exectest.Frame("*", "sunsubscribe", "b", 0)+"+PONG\r\n")
	exectest.Expect(t, b, stays, "PING", exectest.Frame("*", "pong", ""))
	exectest.Expect(t, b, s, "MULTI", "+OK", "INCR a", "+QUEUED", "EXEC", "*1\r\n:2", "GET b", "-CLUSTERDOWN", "CLUSTER SLOTS", "*3\r\n*3\r\n:4096\r\n")
}

// The target of a split doesn't send clients back to a source that has learned of the switch first.
func TestShardsRedirectWithoutLoops(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		b.InstallShards(t, func(a *atollpb.Namespace) {
			a.ClusterMode, a.Placement = true, &atollpb.Placement{Owner: 2}
			for _, s := range a.Shards {
				s.Placement.State, s.Placement.Move = placement.Pending, &atollpb.Move{Id: 101, Target: s.Placement.Owner}
			}
		}, 2, 1)
		s, reply := b.Session(t, commandtest.AWriteSecret), make(chan string)
		go func() { reply <- b.Do(t, s, "GET", "b") + b.Do(t, s, "INCR", "a") }()
		time.Sleep(time.Millisecond) // The clock is fake.
		b.InstallShards(t, func(a *atollpb.Namespace) { a.ClusterMode = true }, 2, 1)
		if got := <-reply; got != "-MOVED 3300 127.0.0.2:6379\r\n:1\r\n" {
			t.Errorf("got %q", got)
		}
	})
}

// No call with the fewest arguments makes the search for slots panic, and none reaches the root shard.
func TestShardsTakeEveryCommand(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 1)
	s := b.Session(t, commandtest.AWriteSecret)
	var call func(specs []family.Spec, prefix ...string)
	call = func(specs []family.Spec, prefix ...string) {
		for _, spec := range specs {
			args := append(slices.Clone(prefix), spec.Name)
			if call(spec.Subs, args...); !spec.Keys.MayHaveKeys() || spec.Keys.NotKey {
				continue
			}
			args = append(args, slices.Repeat([]string{"1"}, max(spec.Arity, -spec.Arity)-len(args))...)
			if got := b.Pipeline(t, s, []string{"MULTI"}, args, []string{"EXEC"}); strings.Contains(got, "CROSSSLOT") || strings.Contains(got, "EXECABORT") {
				t.Errorf("%q: %q", args, got)
			}
		}
	}
	if call(command.All()); b.Node.Data.Usage(commandtest.AID).Keys != 0 {
		t.Error("the root shard has keys")
	}
}
