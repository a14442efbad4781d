package sessions

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// streamsReconnect is enough time for the streams to and from a node that has started. Messages are lost while those are broken.
const streamsReconnect = 2 * time.Second

// TestPubSubAcrossNodes checks that a message reaches every node of the group once, in its publisher's order, and only in its
// namespace. That also holds while the metadata service is down, and after a restart.
func TestPubSubAcrossNodes(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		token, other := g.CreateNamespace("acme"), g.CreateNamespace("other")
		listen := func(p *cluster.Process, token string) cluster.Session {
			s := cluster.OpenSession(t, p, token)
			s.Expect("SUBSCRIBE news", "subscribe news 1", "SSUBSCRIBE news", "ssubscribe news 1", "PSUBSCRIBE p*", "psubscribe p* 2")
			return s
		}
		var subscribers, strangers []cluster.Session
		for _, n := range g.Nodes {
			subscribers = append(subscribers, listen(n, token))
			strangers = append(strangers, listen(n, other))
		}
		publish := func(when, token string, count int, to []cluster.Session) {
			t.Helper()
			time.Sleep(streamsReconnect)
			for from, n := range g.Nodes {
				publisher := cluster.OpenSession(t, n, token)
				n.RequireReplies(token, "SPUBLISH news "+when, "1", "PUBLISH pattern "+when, "1")
				want := []string{"smessage news " + when, "pmessage p* pattern " + when}
				for i := range count {
					text := fmt.Sprintf("%s-%d-%d", when, from, i)
					publisher.SendInline("PUBLISH news " + text + "\r\n")
					publisher.RequireNext("1") // Only the node's own subscribers count.
					want = append(want, "message news "+text)
				}
				for _, s := range to {
					s.RequireNext(want...)
				}
			}
		}
		publish("first", token, 200, subscribers)
		g.Meta.Stop()
		publish("without-metadata", token, 1, subscribers)
		publish("other", other, 1, strangers) // A message that had leaked would come before these.
		g.Nodes[1].Stop()
		g.Nodes[1].Restart()
		subscribers[1] = listen(g.Nodes[1], token)
		publish("restarted", token, 1, subscribers)
	})
}

// A replica delays the event of a write until it has applied that write, and later messages of the namespace queue behind it.
// Other namespaces don't wait, and the delay is bounded.
func TestEventsWaitForTheirWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary, replica, token := cluster.StartPair(t)
		other := primary.CreateNamespace("other")
		primary.RequireReplies(token, "CONFIG SET notify-keyspace-events E$", "OK")
		time.Sleep(streamsReconnect)
		subscriber, stranger := cluster.OpenSession(t, replica, token), cluster.OpenSession(t, replica, other)
		subscriber.Expect("SUBSCRIBE __keyevent@0__:set", "subscribe", "SUBSCRIBE news", "subscribe")
		stranger.Expect("SUBSCRIBE news", "subscribe")

		log := replica.LinkTo(primary) // Messages still arrive, because the primary opens their connection.
		log.Set(machinetest.Hangs)
		primary.RequireReplies(token, "SET late v", "OK", "PUBLISH news behind", "0")
		primary.RequireReplies(other, "PUBLISH news other", "0")
		stranger.RequireNext("message news other")
		subscriber.Expect("PING", "pong") // A message would come before this reply.
		log.Set(machinetest.Works)
		subscriber.RequireNext("message __keyevent@0__:set late", "message news behind")

		log.Set(machinetest.Hangs)
		primary.RequireReplies(token, "SET never-applied v", "OK")
		subscriber.RequireNext("message __keyevent@0__:set never-applied")
		log.Set(machinetest.Works)
	})
}
