package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
)

// streamsReconnect is enough time for the streams to and from a node that has started. Messages are lost while those are broken.
const streamsReconnect = 2 * time.Second

// TestPubSubAcrossNodes checks that a subscriber receives what is published on another node of the group, also while
// the metadata service is down and after a restart. Another namespace receives nothing.
func TestPubSubAcrossNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		token := g.CreateNamespace("acme")
		listen := func(p *cluster.Process, token string) rawSession {
			s := openSession(t, p, token)
			s.expect("SUBSCRIBE news", "subscribe news 1")
			return s
		}
		first, second := listen(g.Nodes[0], token), listen(g.Nodes[1], token)
		stranger := listen(g.Nodes[1], g.CreateNamespace("other"))
		publish := func(when string) {
			t.Helper()
			time.Sleep(streamsReconnect)
			for i, n := range g.Nodes {
				text := fmt.Sprint(when, " from node ", i)
				cluster.Must(t, n.Redis(token).Publish(t.Context(), "news", text).Err())
				first.requireNext("message news " + text)
				second.requireNext("message news " + text)
			}
		}
		publish("at first")
		g.Meta.Stop()
		publish("without the metadata service")
		stranger.expect("PING", "pong") // A message would come before this reply.
		g.Nodes[1].Stop()
		g.Nodes[1].Restart()
		second = listen(g.Nodes[1], token)
		publish("after a restart")
	})
}
