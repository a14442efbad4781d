package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestPubSubAcrossNodes checks that a subscriber receives what is published on another node of the group, also while
// the metadata service is down and after a restart. Another namespace receives nothing.
func TestPubSubAcrossNodes(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	var nodes []*cluster.Process
	for range 2 {
		d := cluster.NewProcess(t, "data", "--join", meta.ClusterAddr)
		d.TokenDir, d.HTTPAddr = meta.Dir, meta.HTTPAddr
		d.Start()
		d.WaitReady()
		nodes = append(nodes, d)
	}
	token, other := meta.CreateNamespace("acme"), meta.CreateNamespace("other")
	listen := func(p *cluster.Process, token string) *redis.PubSub {
		t.Helper()
		s := p.Redis(token).Subscribe(t.Context(), "news")
		t.Cleanup(func() { _ = s.Close() })
		if _, err := s.Receive(t.Context()); err != nil {
			t.Fatal(err)
		}
		return s
	}
	listeners := []*redis.PubSub{listen(nodes[0], token), listen(nodes[1], token)}
	quiet := listen(nodes[1], other)
	hear := func(what string, from *cluster.Process, listeners ...*redis.PubSub) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
		defer cancel()
		c := from.Redis(token)
		for i, l := range listeners {
			for n := 0; ; n++ { // Messages are lost while the stream to a restarted node is broken.
				text := fmt.Sprint(what, " ", i, " ", n)
				if err := c.Publish(ctx, "news", text).Err(); err != nil {
					t.Fatalf("%s: %v", what, err)
				}
				wait, stop := context.WithTimeout(ctx, 500*time.Millisecond)
				m, err := l.ReceiveMessage(wait)
				for err == nil && m.Payload != text {
					m, err = l.ReceiveMessage(wait)
				}
				stop()
				if err == nil {
					break
				}
				if ctx.Err() != nil {
					t.Fatalf("%s: listener %d hears nothing: %v", what, i, err)
				}
			}
		}
	}
	hear("from the first", nodes[0], listeners...)
	hear("from the second", nodes[1], listeners...)
	meta.Stop()
	hear("without the metadata service", nodes[0], listeners...)
	nodes[1].Stop()
	nodes[1].Restart()
	again := listen(nodes[1], token)
	hear("after a restart", nodes[0], again)
	hear("from the restarted", nodes[1], listeners[0], again)
	wait, stop := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer stop()
	if m, err := quiet.ReceiveMessage(wait); err == nil {
		t.Errorf("another namespace hears %v", m)
	}
}
