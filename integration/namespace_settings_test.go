package integration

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
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestSettings limits, suspends, renames, deletes and undeletes a namespace with the CLI, while its clients are
// connected to a primary and to a replica.
func TestSettings(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		var created adminapi.CreatedNamespace
		decode(t, s.MustCLI("ns", "create", "acme", "--label", "env=prod", "--limit", "keys=10:5", "--limit", "value_bytes=1KiB", "-o", "json"), &created)
		token := created.Token.Secret
		clients := []*redis.Client{once(s, token), once(replica, token)}

		for i := range 10 {
			answersWith(t, clients[i%2], "OK", "SET", fmt.Sprint("k", i), i)
		}
		for _, c := range clients {
			answersWith(t, c, "LIMIT keys", "SET", "one-more", 1)
			answersWith(t, c, "LIMIT value bytes", "SET", "k1", strings.Repeat("x", 2000))
			answersWith(t, c, "OK", "SET", "k1", 2)
			answersWith(t, c, "1", "EXPIRE", "k2", 3600)
		}
		for _, want := range []string{`10 of 10 \(soft 5\)`, "over soft limits", "env"} {
			untilOutput(s, want, "ns", "show", "acme")
		}

		s.MustCLI("ns", "read-only", "acme", "on")
		for _, c := range clients {
			answersWith(t, c, "NSREADONLY", "DEL", "k1")
			answersWith(t, c, "3", "GET", "k3")
		}
		s.MustCLI("ns", "read-only", "acme", "off")

		s.MustCLI("ns", "suspend", "acme")
		expectSuspended(t, s, clients[0])
		expectSuspended(t, replica, clients[1])
		s.MustCLI("ns", "resume", "acme")
		s.MustCLI("ns", "rename", "acme", "acme-2")
		answersWith(t, once(replica, token), "3", "GET", "k3")

		var rotated adminapi.CreatedTokenReply
		decode(t, s.MustCLI("token", "rotate", "acme-2", created.Token.ID, "--overlap", "1h", "-o", "json"), &rotated)
		answersWith(t, once(s, token), "PONG", "PING")
		answersWith(t, once(s, rotated.Token.Secret), "PONG", "PING")
		s.MustCLI("token", "revoke", "acme-2", created.Token.ID)
		answersWith(t, once(replica, token), "WRONGPASS", "PING")

		s.MustCLI("ns", "delete", "acme-2")
		answersWith(t, once(s, rotated.Token.Secret), "WRONGPASS", "PING")
		var back adminapi.CreatedNamespace
		decode(t, s.MustCLI("ns", "undelete", "acme-2", "-o", "json"), &back)
		answersWith(t, once(s, back.Token.Secret), "10", "DBSIZE")
		answersWith(t, once(replica, back.Token.Secret), "10", "DBSIZE")
		if back.Namespace.ID != created.Namespace.ID || back.Namespace.Limits["keys"].Hard != 10 {
			t.Errorf("it came back as %+v", back.Namespace)
		}
		s.MustCLI("ns", "delete", "acme-2", "--now")
		untilOutput(s, `^[^\n]*\n$`, "ns", "list", "--deleted")
		cliPrints(s, "RECORDS", "audit", "verify")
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
		open := []*redis.Client{once(s, ""), once(replica, "")}
		for _, c := range open {
			answersWith(t, c, "OK", "SET", "k", "v")
		}
		idle := openSession(t, replica, "") // It sends nothing more, and must still be disconnected.
		idle.expect("SUBSCRIBE news", "subscribe")

		s.MustCLI("cluster", "update", "--require-token", "on")
		for i, node := range nodes {
			if err := open[i].Get(t.Context(), "k").Err(); err == nil { // The client may have reconnected, so any error will do.
				t.Errorf("node %d still serves an earlier session", i)
			}
			answersWith(t, once(node, ""), "NOAUTH Authentication required.", "GET", "k")
		}
		idle.expectClosed()
		answersWith(t, once(replica, s.AdminToken()), "v", "GET", "k")
		cliPrints(s, `(?s)REQUIRE TOKEN.* on\n`, "status")
		s.MustCLI("cluster", "update", "--require-token", "off")
		answersWith(t, once(s, ""), "v", "GET", "k")

		const secret = "a-secret-of-the-default-namespace"
		s.CreateToken("__namespace", secret)
		writer := once(replica, secret)
		answersWith(t, writer, "v", "GET", "k")
		s.MustCLI("ns", "suspend", "__namespace")
		expectSuspended(t, replica, writer)
		answersWith(t, once(replica, ""), "NOAUTH", "GET", "k")
		answersWith(t, once(replica, s.AdminToken()), "OK", "SET", "k", "w") // The replica forwards this to the primary.
		s.MustCLI("ns", "resume", "__namespace")
		answersWith(t, once(replica, ""), "w", "GET", "k")
	})
}

// once returns a client that has a single connection and never retries.
func once(p *cluster.Process, token string) *redis.Client {
	p.T.Helper()
	return p.Redis(token, func(o *redis.Options) { o.MaxRetries, o.PoolSize = -1, 1 })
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
	answersWith(t, once(p, c.Options().Password), "NSSUSPENDED", "GET", "k")
}

func decode(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
}
