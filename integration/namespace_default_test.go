package integration

import (
	"context"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestClosedDefaultNamespace checks that local clients may use the default namespace without a token, until an operator
// sets --require-token.
func TestClosedDefaultNamespace(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t)
	s.UseLongLease()
	replica := s.StartDataNode()
	replica.WaitReady()
	ctx := t.Context()
	open := []*redis.Client{once(s, ""), once(replica, "")}
	for _, c := range open {
		if err := c.Set(ctx, "k", "v", 0).Err(); err != nil {
			t.Fatal(err)
		}
	}
	idle := once(replica, "").Subscribe(ctx, "news") // It sends nothing more, and must still be disconnected.
	defer idle.Close()
	if _, err := idle.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	cut := make(chan error, 1)
	go func() { _, err := idle.Receive(ctx); cut <- err }() // ends with the connection

	s.MustCLI("cluster", "update", "--require-token", "on")
	for i, node := range []*cluster.Process{s, replica} {
		if err := open[i].Get(ctx, "k").Err(); err == nil { // The client may have reconnected, so any error will do.
			t.Errorf("a session of before is served by node %d", i)
		}
		if err := once(node, "").Get(ctx, "k").Err(); err == nil || err.Error() != "NOAUTH Authentication required." {
			t.Errorf("a new session on node %d: %v", i, err)
		}
	}
	if err := <-cut; err == nil {
		t.Error("a subscriber stays")
	}
	if got, err := once(replica, s.AdminToken()).Get(ctx, "k").Result(); err != nil || got != "v" {
		t.Errorf("an admin: %q, %v", got, err)
	}
	if out := s.MustCLI("status"); !strings.Contains(out, "REQUIRE TOKEN") || !strings.Contains(out, " on\n") {
		t.Errorf("status:\n%s", out)
	}
	s.MustCLI("cluster", "update", "--require-token", "off")
	if err := once(s, "").Get(ctx, "k").Err(); err != nil {
		t.Errorf("open again: %v", err)
	}

	var created adminapi.CreatedTokenReply
	decode(t, s.MustCLI("token", "create", "__namespace", "-o", "json"), &created)
	writer := once(replica, created.Token.Secret)
	if err := writer.Get(ctx, "k").Err(); err != nil {
		t.Fatal(err)
	}
	s.MustCLI("ns", "suspend", "__namespace")
	if err := writer.Get(ctx, "k").Err(); !ended(err) && !suspended(err) {
		t.Errorf("a session of the suspended default namespace: %v", err)
	}
	if err := once(replica, created.Token.Secret).Get(ctx, "k").Err(); !suspended(err) {
		t.Errorf("a login to it: %v", err)
	}
	if _, err := replica.Do(ctx, "", "GET", "k"); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Errorf("without a token: %v", err)
	}
	if _, err := replica.Do(ctx, s.AdminToken(), "SET", "k", "w"); err != nil { // The replica forwards this to the primary.
		t.Errorf("an admin: %v", err)
	}
	s.MustCLI("ns", "resume", "__namespace")
	if _, err := replica.Do(context.Background(), "", "GET", "k"); err != nil {
		t.Errorf("resumed: %v", err)
	}
}
