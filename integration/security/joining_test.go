package security

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/mtls"
)

// TestJoining checks which nodes may join a cluster. A node that is refused exits with one line that says why.
func TestJoining(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server, other := cluster.StartServer(t), cluster.StartServer(t)
		join := func(kind, token string, args ...string) *cluster.Process {
			p := cluster.NewProcess(t, kind, append(args, "--join", server.ClusterAddr)...)
			p.JoinToken = token
			p.Start()
			return p
		}
		good := server.Invite(adminapi.CreateInvite{})
		parsed, err := mtls.ParseJoinToken(good)
		cluster.Must(t, err)
		parsed.Secret[0]++
		deleted, err := mtls.ParseJoinToken(server.Invite(adminapi.CreateInvite{}))
		cluster.Must(t, err)
		_, err = server.Admin().DeleteInvite(t.Context(), deleted.InviteID)
		cluster.Must(t, err)
		short := server.Invite(adminapi.CreateInvite{TTLMs: 1})
		for name, tt := range map[string]struct{ kind, token, want string }{
			"no token":            {"data", " ", "atoll node invite"},
			"no token of a meta":  {"meta", " ", "atoll node invite"},
			"nonsense":            {"data", "atollj_nonsense", "not a join token"},
			"wrong secret":        {"data", parsed.String(), "the join token is unknown"},
			"expired":             {"data", short, "has expired"},
			"of another cluster":  {"data", other.Invite(adminapi.CreateInvite{}), "the join token was created by a different cluster"},
			"of another role":     {"meta", good, "not for a node with the role meta"},
			"server by data's":    {"server", good, "not for a node with the role meta"},
			"of another node":     {"data", server.Invite(adminapi.CreateInvite{NodeID: "somebody"}), `is for node "somebody"`},
			"taken back, unknown": {"data", deleted.String(), "the join token is unknown"},
		} {
			t.Run(name, func(t *testing.T) {
				p := join(tt.kind, tt.token)
				p.WaitFailure(tt.want)
				if strings.Contains(p.Log(), tt.token) && tt.token != " " {
					t.Error("the token is in the log")
				}
			})
		}
		server.WaitLog("a node may not enrol")

		replica := join("data", good)
		replica.WaitReady()
		join("data", good).WaitFailure("has already been used")
		replica.Stop()
		replica.JoinToken = " " // A node with a certificate needs no token.
		replica.Restart()
		replica.Stop()
		replica.JoinToken = good // A used token does no harm.
		replica.Restart()
		for _, name := range []string{"node.key", "node.crt"} {
			if info, err := os.Stat(filepath.Join(replica.Dir, "tls", name)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%s: %v, %v", name, info, err)
			}
		}

		id := server.AwaitNodeID(replica)
		replica.Stop()
		server.AwaitOutput("", "node", "remove", id)
		replica.Start()
		replica.WaitFailure("was removed")
		server.WaitLog("refused a call")

		// With an invitation for its id, the removed node rejoins with its old key.
		cluster.Must(t, os.Remove(filepath.Join(replica.Dir, "tls", "node.crt")))
		replica.JoinToken = server.Invite(adminapi.CreateInvite{NodeID: id})
		replica.Restart()
		server.RequireReplies("", "PING", "PONG")

		// A new join token in a file wins over a used one in the environment.
		file := filepath.Join(t.TempDir(), "token")
		cluster.Must(t, os.WriteFile(file, []byte(server.Invite(adminapi.CreateInvite{Role: adminapi.InviteData})+"\n"), 0o600))
		join("data", good, "--join-token-file", file).WaitReady()
	})
}

// TestNodeOfAnotherCluster points a node at a cluster that didn't issue its certificate. Both sides refuse the
// connection and log why.
func TestNodeOfAnotherCluster(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		first, second := cluster.StartServer(t), cluster.StartServer(t)
		stranger := first.StartDataNode()
		first.AwaitNodeID(stranger)
		stranger.Stop()
		first.Stop() // The node would try its old cluster first.
		stranger.Args = []string{"--join", second.ClusterAddr}
		stranger.Start()
		stranger.WaitLog("the peer is not a member of this cluster")
		stranger.WantLoading()
		// The node rejected the server's certificate first. This client skips verification, so the server has to do the rejecting.
		cert := keyPair(stranger)
		for _, proto := range []string{"h2", "atoll-raft"} {
			config := &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true, NextProtos: []string{proto}}
			conn, err := cluster.Machine().DialTLS(t.Context(), "tcp", second.ClusterAddr, config)
			cluster.Must(t, err) // In TLS 1.3 the client's handshake ends before the server checks the client's certificate.
			if n, err := conn.Read(make([]byte, 1)); err == nil {
				t.Errorf("%s: %d bytes of an answer", proto, n)
			}
			_ = conn.Close() // The server has closed the connection first.
		}
		second.WaitLog("refused a connection to the cluster port")
		old := &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}
		if conn, err := cluster.Machine().DialTLS(t.Context(), "tcp", second.ClusterAddr, old); err == nil {
			t.Errorf("a handshake of TLS 1.2: %v", conn.Close())
		}
		list, err := second.Admin().Nodes(t.Context())
		if err != nil || len(list.Nodes) != 1 {
			t.Errorf("nodes %+v, %v", list, err)
		}
	})
}

// TestInvitedServer adds two servers to a cluster with one invitation that has two uses.
func TestInvitedServer(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		first := cluster.StartServer(t)
		token := first.Invite(adminapi.CreateInvite{Role: adminapi.InviteServer, Uses: 2})
		servers := []*cluster.Process{first}
		for range 2 {
			p := cluster.NewProcess(t, "server", "--join", first.ClusterAddr)
			p.JoinToken, p.TokenDir = token, first.Dir
			p.Restart()
			first.AwaitNodeID(p)
			servers = append(servers, p)
		}
		cluster.AwaitOneCluster(servers)
	})
}

// TestRenewal checks that a node renews its certificate at startup once two thirds of its lifetime have passed. A data
// node whose certificate has expired needs a new invitation, while a metadata node renews its own.
func TestRenewal(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		replica := server.StartDataNode()
		id := server.AwaitNodeID(replica)
		age := func(p *cluster.Process, d time.Duration) {
			t.Helper()
			host, err := mtls.OpenIdentity(filepath.Join(server.Dir, "tls"))
			cluster.Must(t, err)
			a, err := host.StoredAuthority()
			cluster.Must(t, err)
			i, err := mtls.OpenIdentity(filepath.Join(p.Dir, "tls"))
			cluster.Must(t, err)
			own, _ := i.OwnName()
			public, _ := i.PublicKey()
			made, err := a.Issue(public, own.Name, time.Now().Add(-d))
			cluster.Must(t, err)
			cluster.Must(t, i.Install(made))
		}
		const day = 24 * time.Hour
		replica.Stop()
		replica.JoinToken = " " // No token.
		age(replica, 70*day)
		replica.Restart()
		replica.WaitLog("renewed this node's certificate")
		replica.Stop()
		server.Stop()
		age(server, 100*day)
		server.Restart()
		server.Stop()
		age(replica, 100*day)
		server.Restart()
		replica.Start()
		replica.WaitFailure("this node's certificate expired at")
		replica.JoinToken = server.Invite(adminapi.CreateInvite{NodeID: id})
		replica.Restart()
		server.AwaitNodeID(replica)
	})
}
