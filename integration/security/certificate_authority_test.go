package security

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// clusterOf starts metadata nodes and data nodes, the first of which is the primary.
func clusterOf(t *testing.T, metas, datas int) (meta, data []*cluster.Process) {
	t.Helper()
	first := cluster.StartGroup(t, 0, "--node-id", "m0").Meta
	meta = first.JoinVoters(metas)
	join := make([]string, 0, metas)
	for _, p := range meta {
		join = append(join, p.ClusterAddr)
	}
	for i := range datas {
		d := cluster.NewProcess(t, "data", "--join", strings.Join(join, ","), "--node-id", fmt.Sprint("d", i))
		d.TokenDir, d.HTTPAddr = first.Dir, first.HTTPAddr
		d.Restart()
		first.AwaitNodeID(d)
		data = append(data, d)
	}
	return meta, data
}

// awaitRenewals waits until all nodes but the given ones have a certificate of the newest authority.
func awaitRenewals(p *cluster.Process, rotating bool, except ...string) {
	p.T.Helper()
	p.RetryUntil("told of the renewals", func(ctx context.Context) error {
		a, err := p.Admin().CertificateAuthority(ctx)
		if err == nil && ((a.Next != nil) != rotating || !slices.Equal(a.Unrenewed, except)) {
			err = fmt.Errorf("the authority is %+v", a)
		}
		return err
	})
}

// keyPair loads a node's certificate from its directory.
func keyPair(p *cluster.Process) tls.Certificate {
	p.T.Helper()
	cert, err := tls.LoadX509KeyPair(filepath.Join(p.Dir, "tls", "node.crt"), filepath.Join(p.Dir, "tls", "node.key"))
	if err != nil {
		p.T.Fatal(err)
	}
	return cert
}

// knock connects to a node's cluster port with a certificate, and returns nil if the node answers.
func knock(p *cluster.Process, cert tls.Certificate) error {
	config := &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true, NextProtos: []string{"h2"}}
	conn, err := cluster.Machine().DialTLS(p.T.Context(), "tcp", p.ClusterAddr, config)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}

// callsAs returns a function that calls metadata node p, always on the same connection, with data node d's current certificate.
func callsAs(t *testing.T, p, d *cluster.Process, id string) func() error {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "tls")
	cluster.Must(t, os.CopyFS(dir, os.DirFS(filepath.Join(d.Dir, "tls"))))
	identity, err := mtls.OpenIdentityOn(cluster.Machine(), dir)
	cluster.Must(t, err)
	conn, err := grpc.NewClient("passthrough:///"+p.ClusterAddr, identity.DialOptions()...)
	cluster.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	own, _ := identity.OwnName()
	return func() error {
		_, err := atollpb.NewEnrolmentClient(conn).Renew(p.T.Context(), &atollpb.RenewRequest{ClusterId: own.ClusterID, NodeId: id})
		return err
	}
}

// TestReplaceAuthority replaces a cluster's certificate authority under load, and no command may fail. Afterwards
// certificates of the old authority are refused, including that of a former metadata node, on new and on open
// connections.
func TestReplaceAuthority(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		meta, data := clusterOf(t, 4, 2)
		first, removed := meta[0], meta[3]
		token := first.CreateNamespace("acme")
		removed.Stop()
		first.AwaitOutput("", "meta", "remove", "m3")
		stale := keyPair(data[1])
		open := callsAs(t, first, data[1], "d1")
		cluster.Must(t, open())
		cluster.Must(t, knock(first, keyPair(removed)))
		invited := first.Invite(adminapi.CreateInvite{Uses: 2})

		load := &cluster.SteadyLoad{T: t}
		defer load.Stop()
		for i, p := range data {
			c, key := p.Redis(token), fmt.Sprint("k", i)
			load.Repeat("SET and GET", func(n int64) error {
				return errors.Join(c.Set(t.Context(), key, n, 0).Err(), c.Get(t.Context(), key).Err())
			})
		}
		load.AwaitProgress()
		if _, err := meta[1].Admin().BeginCARotation(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitRenewals(first, true)
		load.AwaitProgress()
		// An older join token still works, and nodes may restart during the replacement.
		late := cluster.NewProcess(t, "data", "--join", first.ClusterAddr, "--node-id", "late")
		late.JoinToken = invited
		late.Restart()
		first.AwaitNodeID(late)
		meta[2].Kill()
		meta[2].Restart()
		awaitRenewals(first, true)
		load.AwaitProgress()

		if _, err := meta[1].Admin().FinishCARotation(t.Context(), adminapi.FinishAuthority{}); err != nil {
			t.Fatal(err)
		}
		load.AwaitProgress()
		cluster.WaitFor(t, func() bool { return open() != nil })
		members := slices.Concat(meta[:3], data)
		for _, p := range members {
			cluster.WaitFor(t, func() bool { return knock(p, stale) != nil })
			cluster.WaitFor(t, func() bool { return knock(p, keyPair(removed)) != nil })
		}
		cluster.Must(t, knock(data[0], keyPair(data[1])))
		removed.Start()
		removed.WaitLog("invite the node again")
		removed.Kill()
		newcomer := cluster.NewProcess(t, "data", "--join", first.ClusterAddr)
		newcomer.JoinToken = invited
		newcomer.Start()
		newcomer.WaitFailure("replaced after the join token was made")

		load.AwaitProgress()
		load.Stop()
		for _, p := range members {
			p.Stop()
			p.JoinToken = " " // No token.
		}
		for _, p := range members {
			p.Start()
		}
		for _, p := range members {
			p.WaitReady()
		}
	})
}

// TestRejoinAfterForcedAuthorityChange keeps a voter and a data node down during a forced change of the authority. They
// report why they can't connect, and rejoin with their data when given a new token. The old token in their
// configuration does no harm.
func TestRejoinAfterForcedAuthorityChange(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		meta, data := clusterOf(t, 3, 2)
		first, away := meta[0], []*cluster.Process{meta[2], data[1]}
		token := first.CreateNamespace("acme")
		data[0].RequireReplies(token, "SET k v", "OK")
		data[1].AwaitReply(token, "GET k", "v")
		var old []string
		for _, p := range away {
			old = append(old, p.JoinToken)
			p.Stop()
		}
		if _, err := first.Admin().BeginCARotation(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitRenewals(first, true, "d1", "m2")
		if _, err := first.Admin().FinishCARotation(t.Context(), adminapi.FinishAuthority{}); err == nil || !strings.Contains(err.Error(), "from d1, m2:") {
			t.Errorf("finished without two nodes: %v", err)
		}
		if _, err := first.Admin().FinishCARotation(t.Context(), adminapi.FinishAuthority{Force: true}); err != nil {
			t.Fatal(err)
		}
		other := cluster.StartServer(t)
		for i, invite := range []adminapi.CreateInvite{{NodeID: "m2", Role: adminapi.InviteMeta}, {NodeID: "d1"}} {
			p, args := away[i], away[i].Args
			p.Start()
			p.WaitLog("invite the node again")
			p.Kill()
			p.JoinToken, p.Args = other.Invite(adminapi.CreateInvite{Role: adminapi.InviteServer}), append(slices.Clone(args), "--join", other.ClusterAddr)
			p.Start()
			p.WaitFailure("belongs to another cluster than the token")
			p.JoinToken, p.Args = first.Invite(invite), args
			p.Restart()
		}
		awaitRenewals(first, false)
		data[1].RequireReplies(token, "GET k", "v")
		for i, p := range away {
			p.Stop()
			p.JoinToken = old[i]
			p.Restart()
		}
		first.Stop() // The other voters are a majority.
		meta[1].RetryUntil("leading with the one that came back", func(ctx context.Context) error {
			_, err := meta[1].Admin().CreateNamespace(ctx, adminapi.CreateNamespace{Name: "globex"}, adminapi.WithIdempotencyKey("a-creation-of-globex"))
			return err
		})
	})
}
