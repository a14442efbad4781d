package sessions

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestKeyspaceEvents turns notifications on with a tenant's token, through a replica. Subscribers on every node then
// get exactly one event for each write and expiry, after it is visible. This also holds after a switchover and a
// restart.
func TestKeyspaceEvents(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server, replica, token := cluster.StartPair(t)
		other := server.CreateNamespace("other")
		replica.RequireReplies(token, "CONFIG SET notify-keyspace-events E$gx", "OK")
		nodes := []*cluster.Process{server, replica}
		for _, n := range nodes {
			n.RequireReplies(token, "CONFIG GET notify-keyspace-events", "map[notify-keyspace-events:g$xE]")
			n.RequireReplies(other, "CONFIG GET notify-keyspace-events", "map[notify-keyspace-events:]")
		}
		checkEventsEverywhere(t, "first", nodes, token)
		server.SwitchOverTo(server.AwaitNodeID(replica))
		checkEventsEverywhere(t, "switched", nodes, token)
		replica.Stop()
		replica.Restart()
		checkEventsEverywhere(t, "restarted", nodes, token)
	})
}

// checkEventsEverywhere writes through each node, and checks the events on every node.
func checkEventsEverywhere(t *testing.T, when string, nodes []*cluster.Process, token string) {
	t.Helper()
	time.Sleep(streamsReconnect)
	var subscribers, clients []cluster.Session
	for _, n := range nodes {
		s := cluster.OpenSession(t, n, token)
		defer s.Close()
		s.Expect("PSUBSCRIBE __keyevent@0__:*", "psubscribe")
		subscribers = append(subscribers, s)
		clients = append(clients, cluster.OpenSession(t, n, token))
	}
	const event = "pmessage __keyevent@0__:* __keyevent@0__:"
	for at, writer := range clients {
		for i := range 50 {
			value := fmt.Sprintf("%s-%d-%02d", when, at, i)
			writer.Expect("SET k "+value, "OK")
			for on, s := range subscribers {
				s.RequireNext(event + "set k")
				clients[on].Expect("GET k", value)
			}
		}
		writer.Expect("SET short 1 PX 20", "OK")
		for _, s := range subscribers {
			s.RequireNext(event+"set short", event+"expire short", event+"expired short")
		}
	}
}
