package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestKeyspaceEvents turns notifications on with a tenant's token, through a replica. Subscribers on every node then
// get exactly one event for each write and expiry, after it is visible. This also holds after a promotion and a
// restart.
func TestKeyspaceEvents(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t)
	s.UseLongLease()
	replica := s.StartDataNode()
	replica.WaitReady()
	id := s.AwaitNodeID(replica)
	token, other := s.CreateNamespace("acme"), s.CreateNamespace("other")
	ctx := t.Context()
	if err := once(replica, token).ConfigSet(ctx, "notify-keyspace-events", "E$gx").Err(); err != nil {
		t.Fatal(err)
	}
	nodes := []*cluster.Process{s, replica}
	for _, n := range nodes {
		c := once(n, token)
		n.RetryUntil("showing the setting", func(ctx context.Context) error { // CONFIG SET waits only briefly for the other nodes.
			got, err := c.ConfigGet(ctx, "notify-keyspace-events").Result()
			if err == nil && got["notify-keyspace-events"] != "g$xE" {
				err = fmt.Errorf("the setting is %v", got)
			}
			return err
		})
		if got, err := once(n, other).ConfigGet(ctx, "notify-keyspace-events").Result(); err != nil || got["notify-keyspace-events"] != "" {
			t.Errorf("another namespace's is %v, %v", got, err)
		}
	}
	tellAll(t, "at first", nodes, token)
	s.Promote(id)
	tellAll(t, "after a promotion", nodes, token)
	replica.Stop()
	replica.Restart()
	tellAll(t, "after a restart", nodes, token)
}

// subscriber receives events, and has a second connection to read the keys that they name.
type subscriber struct {
	*redis.PubSub
	reads *redis.Client
}

// next returns the next event with its key. It skips the events of the warm-up key.
func (s subscriber) next(ctx context.Context, t *testing.T) string {
	t.Helper()
	for {
		m, err := s.ReceiveMessage(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if m.Payload != "warm" {
			return strings.TrimPrefix(m.Channel, "__keyevent@0__:") + " " + m.Payload
		}
	}
}

// tellAll writes through each node, and checks the events on every node.
func tellAll(t *testing.T, when string, nodes []*cluster.Process, token string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()
	var all []subscriber
	for _, n := range nodes {
		p := n.Redis(token).PSubscribe(ctx, "__keyevent@0__:*")
		defer p.Close()
		if _, err := p.Receive(ctx); err != nil {
			t.Fatal(err)
		}
		all = append(all, subscriber{p, once(n, token)})
	}
	// A restart may have broken the streams between nodes, so write until a first event gets through.
	warm := once(nodes[0], token)
	for i, l := range all {
		for heard := false; !heard; {
			if err := warm.Set(ctx, "warm", i, 0).Err(); err != nil {
				if ctx.Err() != nil {
					t.Fatalf("%s: %v", when, err)
				}
				time.Sleep(cluster.PollEvery)
				continue
			}
			wait, stop := context.WithTimeout(ctx, 200*time.Millisecond)
			_, err := l.ReceiveMessage(wait)
			heard = err == nil
			stop()
		}
	}
	for at, n := range nodes {
		w := once(n, token)
		for i := range 50 {
			if err := w.Set(ctx, fmt.Sprint("k", at), fmt.Sprint(when, i), 0).Err(); err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			for on, l := range all {
				if got := l.next(ctx, t); got != "set "+fmt.Sprint("k", at) {
					t.Fatalf("%s: node %d was told %q of write %d on node %d", when, on, got, i, at)
				}
				if got, err := l.reads.Get(ctx, fmt.Sprint("k", at)).Result(); err != nil || got != fmt.Sprint(when, i) {
					t.Errorf("%s: told of write %d on node %d, one on node %d reads %q, %v", when, i, at, on, got, err)
				}
			}
		}
		if err := w.Set(ctx, "short", 1, 20*time.Millisecond).Err(); err != nil {
			t.Fatal(err)
		}
		for on, l := range all {
			for _, want := range []string{"set short", "expire short", "expired short"} {
				if got := l.next(ctx, t); got != want {
					t.Errorf("%s: node %d was told %q, want %q", when, on, got, want)
				}
			}
		}
	}
}
