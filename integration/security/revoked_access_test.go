package security

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A request whose token is revoked between its headers and its body has no effect.
func TestP3RevokedDuringARequest(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s, ctx := cluster.StartServer(t), t.Context()
		leaked, err := s.Admin().CreateToken(ctx, "default", adminapi.CreateToken{Role: "admin"})
		cluster.Must(t, err)
		conn, err := cluster.Dial(ctx, "tcp", s.HTTPAddr)
		cluster.Must(t, err)
		defer conn.Close()
		const body = `{"role": "admin", "label": "second"}`
		_, err = fmt.Fprintf(conn, "POST /v1/namespaces/default/tokens HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n"+
			"Content-Type: application/json\r\nContent-Length: %d\r\nExpect: 100-continue\r\n\r\n", leaked.Token.Secret, len(body))
		cluster.Must(t, err)
		responses := bufio.NewReader(conn)
		expect := func(status int) {
			t.Helper()
			response, err := http.ReadResponse(responses, nil)
			cluster.Must(t, err)
			defer response.Body.Close()
			if response.StatusCode != status {
				t.Errorf("the status is %d, want %d", response.StatusCode, status)
			}
		}
		expect(http.StatusContinue) // The server has accepted the token, and asks for the body.
		_, err = s.Admin().RevokeToken(ctx, "default", leaked.Token.ID)
		cluster.Must(t, err)
		_, err = fmt.Fprint(conn, body)
		cluster.Must(t, err)
		expect(http.StatusUnauthorized)
		if tokens, err := s.Admin().Tokens(ctx, "default"); err != nil || len(tokens) != 1 {
			t.Errorf("the default namespace has the tokens %+v, %v", tokens, err)
		}
	})
}

// pauseAndRemove removes a data node while its process is paused, which is how the cluster sees a cut-off node.
func pauseAndRemove(t *testing.T, admin, node *cluster.Process) (id string) {
	t.Helper()
	id = admin.AwaitNodeID(node)
	node.Signal(syscall.SIGSTOP)
	admin.AwaitOutput("", "node", "remove", id)
	return id
}

// A removed node that still runs exits. After a restart it serves nothing, even if no metadata node is there to refuse it.
func TestP3RemovedNodeStops(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server, replica, secret := cluster.StartPair(t)
		id := pauseAndRemove(t, server, replica)
		tokens, err := server.Admin().Tokens(t.Context(), "acme")
		cluster.Must(t, err)
		server.MustCLI("token", "revoke", "acme", tokens[0].ID)
		replica.Signal(syscall.SIGCONT)
		replica.WaitFailure("was removed")

		server.Stop()
		replica.Start()
		replica.WaitLog("can't join the cluster yet")
		client := cluster.OpenSession(t, replica, "")
		cluster.Must(t, client.Send("AUTH", secret))
		server.Restart()
		replica.WaitFailure("was removed")
		if reply, err := client.Reply(); err == nil {
			t.Errorf("the removed node answered the revoked token with %q", reply)
		}

		cluster.Must(t, os.Remove(filepath.Join(replica.Dir, "tls", "node.crt")))
		replica.JoinToken = server.Invite(adminapi.CreateInvite{NodeID: id})
		replica.Restart()
		cluster.OpenSession(t, replica, "").Expect("AUTH "+secret, "-WRONGPASS")
	})
}

// A node that has missed the replacement of the certificate authority can't be told that it was removed, and exits all the same.
func TestP3LockedOutNodeStops(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server, replica, _ := cluster.StartPair(t)
		id := pauseAndRemove(t, server, replica)
		replica.Kill()
		replaceAuthority(server)
		server.Stop() // A restart makes sure that the server has dropped the old authority.
		server.Restart()
		replica.JoinToken = " "
		replica.Start()
		replica.WaitFailure("the cluster has replaced its certificate authority")

		replica.JoinToken = server.Invite(adminapi.CreateInvite{NodeID: id})
		replica.Restart()
	})
}

// The primary closes the sessions that a removed node has handed off, without waiting for that node.
func TestP3SessionsOfARemovedNodeEnd(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		// At this scale, missing heartbeats end the connection between the nodes only after 50 seconds.
		g := cluster.StartBalancedGroup(t, 2, "--timeout-scale", "10")
		primary := g.AwaitInSync()
		secret, proxy := g.Meta.CreateNamespace("acme"), g.Nodes[1-primary]
		cluster.OpenSession(t, &cluster.Process{RESPAddr: proxy.BalancerAddr}, secret).Expect("CLIENT SETNAME handed-off", "OK")
		direct := cluster.OpenSession(t, g.Nodes[primary], secret)
		direct.Await("CLIENT LIST", "name=handed-off")
		pauseAndRemove(t, g.Meta, proxy)
		cluster.WaitFor(t, func() bool { return !strings.Contains(direct.Ask("CLIENT LIST"), "name=handed-off") })
		g.Nodes[primary].WaitLog("a connection for handoffs has failed")
		if strings.Contains(g.Nodes[primary].Log(), "the other node doesn't answer") {
			t.Error("the session lasted until the removed node's heartbeats were missed")
		}
	})
}

// A metadata backup brings back a replaced certificate authority. A data node that still has the later one must not make
// the restored metadata node exit as if it were locked out.
func TestRestoredAuthorityIsNoLockout(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 1)
		backup := filepath.Join(t.TempDir(), "backup")
		g.Meta.MustCLI("meta", "backup", backup)
		replaceAuthority(g.Meta)
		g.Meta.CreateNamespace("later") // This waits until the data node's view has the replacement.
		g.Meta.Kill()

		restored := cluster.NewProcess(t, "meta")
		restored.TokenDir = g.Meta.Dir
		if _, stderr, err := restored.CLI("meta", "restore", backup, "--data-dir", restored.Dir, "--cluster-addr", restored.ClusterAddr,
			"--http-addr", restored.HTTPAddr, "--floor", "1000"); err != nil {
			t.Fatalf("meta restore: %v: %s", err, stderr)
		}
		restored.Start()
		restored.RetryUntil("calling the data node", func(ctx context.Context) error {
			if _, err := restored.Admin().LostWrites(ctx, g.IDs[0], "", "", 1); !strings.Contains(fmt.Sprint(err), "has replaced") {
				return fmt.Errorf("the data node doesn't refuse the old authority: %w", err)
			}
			return nil
		})
		restored.Invite(adminapi.CreateInvite{NodeID: g.IDs[0]})
		restored.Stop()
	})
}

// replaceAuthority replaces the cluster's certificate authority.
func replaceAuthority(admin *cluster.Process) {
	admin.AwaitOutput("", "tls", "renew")
	admin.AwaitOutput("", "tls", "finish")
}
