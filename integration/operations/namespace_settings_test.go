package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestSettings limits, suspends, renames, deletes and undeletes a namespace with the CLI, while its clients are
// connected to a primary and to a replica.
func TestSettings(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		var created adminapi.CreatedNamespace
		decode(t, s.MustCLI("ns", "create", "acme", "--label", "env=prod", "--limit", "keys=10:5", "--limit", "value_bytes=1KiB", "-o", "json"), &created)
		token := created.Token.Secret
		clients := []*redis.Client{s.SingleConnection(token), replica.SingleConnection(token)}

		for i := range 10 {
			cluster.AnswersWith(t, clients[i%2], "OK", "SET", fmt.Sprint("k", i), i)
		}
		for _, c := range clients {
			cluster.AnswersWith(t, c, "LIMIT keys", "SET", "one-more", 1)
			cluster.AnswersWith(t, c, "LIMIT value bytes", "SET", "k1", strings.Repeat("x", 2000))
			cluster.AnswersWith(t, c, "OK", "SET", "k1", 2)
			cluster.AnswersWith(t, c, "1", "EXPIRE", "k2", 3600)
		}
		for _, want := range []string{`10 of 10 \(soft 5\)`, "over soft limits", "env"} {
			s.AwaitOutput(want, "ns", "show", "acme")
		}

		s.MustCLI("ns", "read-only", "acme", "on")
		for _, c := range clients {
			cluster.AnswersWith(t, c, "NSREADONLY", "DEL", "k1")
			cluster.AnswersWith(t, c, "3", "GET", "k3")
		}
		s.MustCLI("ns", "read-only", "acme", "off")

		s.MustCLI("ns", "suspend", "acme")
		expectSuspended(t, s, clients[0])
		expectSuspended(t, replica, clients[1])
		s.MustCLI("ns", "resume", "acme")
		s.MustCLI("ns", "rename", "acme", "acme-2")
		cluster.AnswersWith(t, replica.SingleConnection(token), "3", "GET", "k3")

		var rotated adminapi.CreatedTokenReply
		decode(t, s.MustCLI("token", "rotate", "acme-2", created.Token.ID, "--overlap", "1h", "-o", "json"), &rotated)
		cluster.AnswersWith(t, s.SingleConnection(token), "PONG", "PING")
		cluster.AnswersWith(t, s.SingleConnection(rotated.Token.Secret), "PONG", "PING")
		s.MustCLI("token", "revoke", "acme-2", created.Token.ID)
		cluster.AnswersWith(t, replica.SingleConnection(token), "WRONGPASS", "PING")

		s.MustCLI("ns", "delete", "acme-2")
		cluster.AnswersWith(t, s.SingleConnection(rotated.Token.Secret), "WRONGPASS", "PING")
		var back adminapi.CreatedNamespace
		decode(t, s.MustCLI("ns", "undelete", "acme-2", "-o", "json"), &back)
		cluster.AnswersWith(t, s.SingleConnection(back.Token.Secret), "10", "DBSIZE")
		cluster.AnswersWith(t, replica.SingleConnection(back.Token.Secret), "10", "DBSIZE")
		if back.Namespace.ID != created.Namespace.ID || back.Namespace.Limits["keys"].Hard != 10 {
			t.Errorf("it came back as %+v", back.Namespace)
		}
		s.MustCLI("ns", "delete", "acme-2", "--now")
		s.AwaitOutput(`^[^\n]*\n$`, "ns", "list", "--deleted")
		s.CLIPrints("RECORDS", "audit", "verify")
	})
}

// TestClosedDefaultNamespace checks that local clients may use the default namespace without a token, until an operator
// sets --require-token.
func TestClosedDefaultNamespace(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		nodes := []*cluster.Process{s, replica}
		open := []*redis.Client{s.SingleConnection(""), replica.SingleConnection("")}
		for _, c := range open {
			cluster.AnswersWith(t, c, "OK", "SET", "k", "v")
		}
		idle := cluster.OpenSession(t, replica, "") // It sends nothing more, and must still be disconnected.
		idle.Expect("SUBSCRIBE news", "subscribe")

		s.MustCLI("cluster", "update", "--require-token", "on")
		for i, node := range nodes {
			if err := open[i].Get(t.Context(), "k").Err(); err == nil { // The client may have reconnected, so any error will do.
				t.Errorf("node %d still serves an earlier session", i)
			}
			cluster.AnswersWith(t, node.SingleConnection(""), "NOAUTH Authentication required.", "GET", "k")
		}
		idle.ExpectClosed()
		cluster.AnswersWith(t, replica.SingleConnection(s.AdminToken()), "v", "GET", "k")
		s.CLIPrints(`(?s)REQUIRE TOKEN.* on\n`, "status")
		s.MustCLI("cluster", "update", "--require-token", "off")
		cluster.AnswersWith(t, s.SingleConnection(""), "v", "GET", "k")

		const secret = "a-secret-of-the-default-namespace"
		s.CreateToken("__namespace", secret)
		writer := replica.SingleConnection(secret)
		cluster.AnswersWith(t, writer, "v", "GET", "k")
		s.MustCLI("ns", "suspend", "__namespace")
		expectSuspended(t, replica, writer)
		cluster.AnswersWith(t, replica.SingleConnection(""), "NOAUTH", "GET", "k")
		cluster.AnswersWith(t, replica.SingleConnection(s.AdminToken()), "OK", "SET", "k", "w") // The replica forwards this to the primary.
		s.MustCLI("ns", "resume", "__namespace")
		cluster.AnswersWith(t, replica.SingleConnection(""), "w", "GET", "k")
	})
}

// ended reports whether err means that the server closed the session.
func ended(err error) bool {
	var closed net.Error
	return errors.Is(err, io.EOF) || errors.As(err, &closed) || err != nil && strings.HasPrefix(err.Error(), "NOAUTH this connection's token was revoked")
}

// expectSuspended checks that a node serves neither a client's existing session nor a new one with the same token.
func expectSuspended(t *testing.T, p *cluster.Process, c *redis.Client) {
	t.Helper()
	if err := c.Get(t.Context(), "k").Err(); !ended(err) && !redis.HasErrorPrefix(err, "NSSUSPENDED") {
		t.Errorf("a session of a suspended namespace: %v", err)
	}
	cluster.AnswersWith(t, p.SingleConnection(c.Options().Password), "NSSUSPENDED", "GET", "k")
}

func decode(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
}
