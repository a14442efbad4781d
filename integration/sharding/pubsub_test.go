package sharding

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// moveFirstShard moves the shard that has slot 0, and waits until the metadata names its new group.
func moveFirstShard(t *testing.T, meta *cluster.Process, name string, to uint32) {
	t.Helper()
	first := func() adminapi.Shard {
		ns, err := meta.Admin().Namespace(t.Context(), name)
		cluster.Must(t, err)
		return ns.Shards[0]
	}
	meta.MustCLI("ns", "move", name, "--shard", fmt.Sprint(first().ID), "--to", fmt.Sprint(to), "--force")
	cluster.WaitFor(t, func() bool { return first().Group == to })
}

// Subscribers get every message and every keyspace event once, from whichever shard, while their node changes.
func TestSubscribersFollowShards(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		meta, replica := groups[0].Meta, 1-groups[0].AwaitInSync()
		token := groups[0].CreateNamespace("acme")
		writer := cluster.OpenSession(t, groups[1].Nodes[0], token)
		writer.Expect("CONFIG SET notify-keyspace-events E$", "OK")
		var received [2]atomic.Int64
		var sent atomic.Int64
		var stop atomic.Bool
		var clients sync.WaitGroup
		defer clients.Wait()
		for i, p := range groups[0].Nodes {
			s := cluster.OpenSession(t, p, token)
			defer s.Close()
			s.Expect("SUBSCRIBE news", "subscribe", "SUBSCRIBE __keyevent@0__:set", "subscribe")
			clients.Go(func() {
				for seen := map[string]bool{}; ; received[i].Add(1) {
					m := s.ReadWithin()
					if !strings.HasPrefix(m, "message ") || seen[m] {
						if !stop.Load() {
							t.Errorf("after %d messages subscriber %d got %q", len(seen), i, m)
						}
						return
					}
					seen[m] = true
				}
			})
		}
		defer stop.Store(true)
		// during publishes and writes until a change has reached all clients, and then waits for the messages.
		during := func(what string, change func()) {
			t.Log(what)
			var load []func()
			for _, command := range []string{"PUBLISH news %d", "SET {a}%d v", "SET {b}%d v"} {
				s := cluster.OpenSession(t, groups[1].Nodes[0], token)
				load = append(load, func() {
					if got := s.Ask(fmt.Sprintf(command, sent.Add(1))); strings.HasPrefix(got, "-") {
						t.Errorf("%s: %q", command, got)
					}
				})
			}
			finish := cluster.RepeatEach(t, load...)
			change()
			writer.Expect("GET b", "(nil)")
			writer.Await("PUBSUB NUMSUB news", "news 2")
			finish()
			cluster.WaitFor(t, func() bool {
				return received[0].Load() == sent.Load() && received[1].Load() == sent.Load() || t.Failed()
			})
		}
		meta.Reshard("acme", 2, 1) // Messages on their way to a replica are best-effort, so its subscriber leaves without load.
		during("after a split within the group", func() {})
		during("a second split within the group", func() { meta.Reshard("acme", 4, 1) })
		during("a move of slot 0", func() { moveFirstShard(t, meta, "acme", 2) })
		during("a split that moves slot 0", func() { meta.Reshard("acme", 8, 1) })
		during("a switchover", func() { meta.SwitchOverTo(groups[0].IDs[replica]) })
	})
}

// A cluster client finds its keys by MOVED alone, and channels and broadcast events reach all groups.
func TestClusterClientsFollowShards(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, one, two := groups[0].Meta, groups[0].Nodes[0], groups[1].Nodes[0]
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, ClusterMode: true, BroadcastEvents: true})
		first, second := cluster.OpenSession(t, one, token), cluster.OpenSession(t, two, token)
		blocked, leaves, stays, events := cluster.OpenSession(t, one, token), cluster.OpenSession(t, one, token), cluster.OpenSession(t, one, token), cluster.OpenSession(t, one, token)
		first.Expect("SET a 1", "OK", "SET b 2", "OK", "CONFIG SET notify-keyspace-events Ex", "OK")
		leaves.Expect("SSUBSCRIBE b", "ssubscribe")
		stays.Expect("SSUBSCRIBE a", "ssubscribe")
		events.Expect("SUBSCRIBE __keyevent@0__:expired", "subscribe")
		blocked.SendInline("BLPOP {b}queue 0\r\n")
		first.Await("INFO clients", "total_blocking_keys:1")

		meta.Reshard("acme", 2, 1)
		first.Expect("GET b", "2", "SPUBLISH b m", "1")
		leaves.Next()
		moveFirstShard(t, meta, "acme", 2)
		if got := blocked.Next(); got != "-MOVED 3300 "+two.RESPAddr {
			t.Errorf("the blocked client got %q", got)
		}
		if got := leaves.Next(); got != "sunsubscribe b 0" {
			t.Errorf("the subscriber of a slot that has left got %q", got)
		}
		second.Await("CLUSTER NODES", "connected 0-8191")
		second.Expect("GET a", "-MOVED 15495 "+one.RESPAddr, "INCRBY b 40", "42", "PEXPIRE b 1", "1")
		if got := events.Next(); !strings.HasSuffix(got, ":expired b") {
			t.Errorf("the subscriber in the other group got %q", got)
		}
		two.Kill()
		first.Expect("INCRBY a 76", "77", "SPUBLISH a m", "1", "CLUSTER SLOTS", "8192 16383")
		if got := stays.Next(); got != "smessage a m" {
			t.Errorf("the subscriber of a slot that has stayed got %q", got)
		}
	})
}
