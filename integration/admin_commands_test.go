package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestWaitForAReplica checks that WAIT and WAITAOF count a running replica, but not a stopped one.
func TestWaitForAReplica(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	server := cluster.StartServer(t)
	server.UseLongLease()
	replica := server.StartDataNode()
	server.AwaitNodeID(replica) // Waits until the replica serves.
	token := server.CreateNamespace("tenant")
	c := server.Redis(token).Conn() // WAIT counts the writes of its own connection.
	defer func() { _ = c.Close() }()
	copied := replica.Redis(token)
	for i := range 20 {
		if err := c.Set(t.Context(), "k", i, 0).Err(); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Do(t.Context(), "WAIT", 1, 50_000).Int(); err != nil || n != 1 {
			t.Fatalf("WAIT: %d, %v", n, err)
		}
		// WAIT counts an entry when the replica has logged it. The replica applies it later.
		cluster.WaitFor(t, func() bool { return copied.Get(t.Context(), "k").Val() == fmt.Sprint(i) })
	}
	if got, err := c.Do(t.Context(), "WAITAOF", 1, 1, 50_000).Slice(); err != nil || fmt.Sprint(got) != "[1 1]" {
		t.Errorf("WAITAOF: %v, %v", got, err)
	}
	if n, err := replica.Redis(token).Do(t.Context(), "WAIT", 1, 50_000).Int(); err != nil || n != 1 { // The replica forwards it.
		t.Errorf("WAIT on a replica: %d, %v", n, err)
	}
	replica.Stop()
	if err := c.Set(t.Context(), "k", "last", 0).Err(); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Do(t.Context(), "WAIT", 1, 100).Int(); err != nil || n != 0 {
		t.Errorf("WAIT without a replica: %d, %v", n, err)
	}
}

// TestNamespaceCommandIsAudited checks that the audit log attributes a NAMESPACE command to the client's token and to
// the node that received the command, and can be filtered by either.
func TestNamespaceCommandIsAudited(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	server := cluster.StartServer(t)
	server.UseLongLease()
	replica := server.StartDataNode()
	first, second := server.AwaitNodeID(server), server.AwaitNodeID(replica)
	if _, err := server.Do(t.Context(), server.AdminToken(), "NAMESPACE", "ADD", "a", "secret of the token of a"); err != nil {
		t.Fatal(err)
	}
	if _, err := replica.Do(t.Context(), server.AdminToken(), "NAMESPACE", "DEL", "a"); err != nil {
		t.Fatal(err)
	}
	tokens, err := server.Admin().Tokens(t.Context(), "__namespace")
	if err != nil || len(tokens) != 1 {
		t.Fatalf("%+v, %v", tokens, err)
	}
	id := tokens[0].ID
	for filter, want := range map[string]string{first: id + "@" + first, id: id + "@" + second, second: id + "@" + second} {
		list, err := server.Admin().Audit(t.Context(), adminapi.AuditFilter{Actor: filter, Last: 1})
		if err != nil || len(list) != 1 || list[0].Actor != want || !strings.HasPrefix(list[0].Source, "127.0.0.1:") {
			t.Errorf("by %s: %+v, %v, want %s", filter, list, err, want)
		}
	}
}

// TestShutdownCommand checks that SHUTDOWN stops the process cleanly, and that the data survives.
func TestShutdownCommand(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	token := s.CreateNamespace("tenant")
	if err := s.Redis(token).Set(t.Context(), "k", "v", 0).Err(); err != nil {
		t.Fatal(err)
	}
	if err := s.Redis(token).Do(t.Context(), "SHUTDOWN").Err(); err == nil || !strings.Contains(err.Error(), "admin permission required") {
		t.Errorf("a tenant's SHUTDOWN: %v", err)
	}
	if _, err := s.Do(t.Context(), s.AdminToken(), "SHUTDOWN", "NOSAVE"); err == nil {
		t.Error("SHUTDOWN was answered")
	}
	select {
	case <-s.Exited:
		if s.ExitErr != nil {
			t.Errorf("it ended with %v", s.ExitErr)
		}
	case <-time.After(cluster.StopWait):
		t.Fatalf("it has not stopped after %v", cluster.StopWait)
	}
	s.Start()
	s.WaitReady()
	if got, err := s.Redis(token).Get(t.Context(), "k").Result(); err != nil || got != "v" {
		t.Errorf("after the start k is %q, %v", got, err)
	}
}

// TestSlowLogOfAProcess checks that a client library can parse an entry of the slow log.
func TestSlowLogOfAProcess(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	admin := s.AdminToken()
	if _, err := s.Do(t.Context(), admin, "CONFIG", "SET", "slowlog-log-slower-than", "5000"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Do(t.Context(), admin, "DEBUG", "SLEEP", "0.02"); err != nil {
		t.Fatal(err)
	}
	log, err := s.Redis(admin).SlowLogGet(t.Context(), -1).Result()
	if err != nil || len(log) == 0 {
		t.Fatalf("the slow log is %v, %v", log, err)
	}
	slept := slices.IndexFunc(log, func(e redis.SlowLog) bool { return len(e.Args) == 3 && e.Args[0] == "DEBUG" })
	if slept < 0 || log[slept].Duration < 20*time.Millisecond {
		t.Errorf("the slow log is %v", log)
	}
}
