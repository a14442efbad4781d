package sharding

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A cluster client subscribes to keyspace events on every primary, and gets each event once, unless the namespace broadcasts them.
func TestKeyspaceEventsOnEveryPrimary(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1, 1)
		meta := groups[0].Meta
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, ClusterMode: true})
		meta.Reshard("acme", 3, 1, 2, 3)
		meta.MustCLI("ns", "update", "acme", "--notify-events", "E$x", "--wait", "60s")

		const keys = 30
		const eventsPerKey = 2 // set and expired
		if got := countEvents(t, groups, token, keys); got != keys*eventsPerKey {
			t.Errorf("%d events for %d keys", got, keys)
		}
		meta.MustCLI("ns", "update", "acme", "--broadcast-events", "on", "--wait", "60s")
		if got := countEvents(t, groups, token, keys); got != keys*eventsPerKey*len(groups) {
			t.Errorf("with the broadcast, %d events for %d keys", got, keys)
		}
	})
}

// countEvents writes keys that expire at once, and returns the number of events that subscribers on all primaries receive.
func countEvents(t *testing.T, groups []*cluster.Group, token string, keys int) (events int) {
	t.Helper()
	var readers []func() string
	for _, group := range groups {
		subscriber := cluster.OpenSession(t, group.Nodes[0], token)
		defer subscriber.Close()
		subscriber.Expect("PSUBSCRIBE __keyevent@0__:*", "psubscribe")
		readers = append(readers, subscriber.Next)
	}
	client := slotAwareClient(groups[0].Nodes[0], token)
	for i := range keys {
		cluster.Must(t, client.Do(t.Context(), "SET", fmt.Sprint("key:", i), "v", "PX", 50).Err())
	}
	cluster.WaitFor(t, func() bool {
		size, err := client.DBSize(t.Context()).Result()
		return err == nil && size == 0
	})
	// The events of a key are published before its lock is released.
	for i := range keys {
		cluster.Must(t, client.Del(t.Context(), fmt.Sprint("key:", i)).Err())
	}
	// A client's message reaches all nodes whatever its channel, and follows the earlier events of its node.
	for _, group := range groups {
		cluster.Must(t, group.Nodes[0].Redis(token).Publish(t.Context(), "__keyevent@0__:marker", "end").Err())
	}
	for _, read := range readers {
		for markers := 0; markers < len(groups); {
			if strings.HasSuffix(read(), ":marker end") {
				markers++
			} else {
				events++
			}
		}
	}
	return events
}

// As in Redis Cluster, a subscriber is told that its shard channel has left the node, and keeps its connection.
func TestShardChannelEndsWithAMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		groups[0].AwaitInSync()
		meta, target := groups[0].Meta, groups[1].Nodes[0]
		changes := map[string]func(name string){
			"moved": func(name string) { meta.MustCLI("ns", "move", name, "--to", "2", "--force") },
			"split": func(name string) { meta.Reshard(name, 2, 2) },
		}
		for name, change := range changes {
			token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: 1, ClusterMode: true})
			var checks []func()
			for _, node := range groups[0].Nodes {
				only, mixed := cluster.OpenSession(t, node, token), cluster.OpenSession(t, node, token)
				only.Expect("SSUBSCRIBE b", "ssubscribe")
				mixed.Expect("SSUBSCRIBE b", "ssubscribe", "SUBSCRIBE news", "subscribe")
				checks = append(checks, func() {
					for _, got := range []string{only.Next(), mixed.Next()} {
						if got != "sunsubscribe b 0" {
							t.Errorf("%s: a subscriber got %q", name, got)
						}
					}
					only.Expect("SSUBSCRIBE b", "-MOVED 3300 "+target.RESPAddr)
					mixed.Expect("SUBSCRIBE more", "subscribe more 2")
				})
			}
			change(name)
			for _, check := range checks {
				check()
			}
		}
	})
}
