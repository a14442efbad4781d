package operations

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestWaitForAReplica checks that WAIT and WAITAOF count a running replica, but not a stopped one.
func TestWaitForAReplica(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		replica := server.StartDataNode()
		server.AwaitNodeID(replica) // Waits until the replica serves.
		token := server.CreateNamespace("tenant")
		c := server.SingleConnection(token) // WAIT counts the writes of its own connection.
		for i := range 20 {
			cluster.AnswersWith(t, c, "OK", "SET", "k", i)
			cluster.AnswersWith(t, c, "1", "WAIT", 1, 1000)
			replica.AwaitValue(token, "k", fmt.Sprint(i)) // WAIT counts an entry when the replica has logged it. The replica applies it later.
		}
		cluster.AnswersWith(t, c, "[1 1]", "WAITAOF", 1, 1, 5000)
		cluster.AnswersWith(t, replica.Redis(token), "1", "WAIT", 1, 1000) // The replica forwards it.
		replica.Stop()
		cluster.AnswersWith(t, c, "OK", "SET", "k", "last")
		cluster.AnswersWith(t, c, "0", "WAIT", 1, 100)
	})
}

// TestNamespaceCommandIsAudited checks that the audit log attributes a NAMESPACE command to the client's token and to
// the node that received the command, and can be filtered by either.
func TestNamespaceCommandIsAudited(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		replica := server.StartDataNode()
		first, second := server.AwaitNodeID(server), server.AwaitNodeID(replica)
		cluster.AnswersWith(t, server.Redis(server.AdminToken()), "OK", "NAMESPACE", "ADD", "a", "secret of the token of a")
		cluster.AnswersWith(t, replica.Redis(server.AdminToken()), "OK", "NAMESPACE", "DEL", "a")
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
	})
}

// TestShutdownCommand checks that SHUTDOWN stops the process cleanly, and that the data survives.
func TestShutdownCommand(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		token := s.CreateNamespace("tenant")
		cluster.OpenSession(t, s, token).Expect("SET k v", "OK", "SHUTDOWN", "admin permission required")
		if _, err := s.Do(t.Context(), s.AdminToken(), "SHUTDOWN", "NOSAVE"); err == nil {
			t.Error("SHUTDOWN was answered")
		}
		cluster.WaitFor(t, func() bool { return !s.Running() })
		cluster.Must(t, s.ExitErr)
		s.Restart()
		cluster.AnswersWith(t, s.Redis(token), "v", "GET", "k")
	})
}

// TestSlowLogEntryIsParsed checks that a client library can parse an entry of the slow log.
func TestSlowLogEntryIsParsed(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		admin := s.AdminToken()
		cluster.OpenSession(t, s, admin).Expect("CONFIG SET slowlog-log-slower-than 5000", "OK", "DEBUG SLEEP 0.02", "OK")
		log, err := s.Redis(admin).SlowLogGet(t.Context(), -1).Result()
		cluster.Must(t, err)
		slept := slices.IndexFunc(log, func(e redis.SlowLog) bool { return len(e.Args) == 3 && e.Args[0] == "DEBUG" })
		if slept < 0 || log[slept].Duration < 20*time.Millisecond {
			t.Errorf("the slow log is %v", log)
		}
	})
}
