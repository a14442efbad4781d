package integration

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// clusterOf starts metadata nodes and data nodes, the first of which is the primary.
func clusterOf(t *testing.T, metas, datas int) (meta, data []*cluster.Process) {
	t.Helper()
	first := cluster.NewProcess(t, "meta", "--node-id", "m0")
	first.Start()
	first.WaitReady()
	meta = append(meta, first)
	for i := 1; i < metas; i++ {
		p := cluster.NewProcess(t, "meta", "--join", first.ClusterAddr, "--node-id", fmt.Sprint("m", i))
		p.TokenDir = first.Dir
		p.Start()
		p.WaitReady()
		meta = append(meta, p)
	}
	first.RetryUntil("leading all voters", func(ctx context.Context) error {
		c, err := first.Admin().Cluster(ctx)
		if err == nil && len(c.Voters) != metas {
			err = fmt.Errorf("%d voters", len(c.Voters))
		}
		return err
	})
	join := make([]string, 0, metas)
	for _, p := range meta {
		join = append(join, p.ClusterAddr)
	}
	for i := range datas {
		d := cluster.NewProcess(t, "data", "--join", strings.Join(join, ","), "--node-id", fmt.Sprint("d", i))
		d.TokenDir, d.HTTPAddr = first.Dir, first.HTTPAddr
		d.Start()
		d.WaitReady()
		first.AwaitNodeID(d)
		data = append(data, d)
	}
	return meta, data
}

// traffic writes and reads through every data node until it is stopped, and fails the test at the first error.
type traffic struct {
	t     *testing.T
	stop  context.CancelFunc
	wg    sync.WaitGroup
	done  atomic.Uint64 // commands that were answered
	ended atomic.Bool
	slow  atomic.Int64 // The longest time for a write and a read, in nanoseconds.
}

func startTraffic(t *testing.T, token string, nodes []*cluster.Process) *traffic {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	tr := &traffic{t: t, stop: stop}
	for i, p := range nodes {
		c := p.Redis(token, func(o *redis.Options) { o.MaxRetries = -1 })
		tr.wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key, began := fmt.Sprint("k", i, ":", n%100), time.Now()
				err := c.Set(context.Background(), key, n, 0).Err()
				if err == nil {
					err = c.Get(context.Background(), key).Err()
				}
				if err != nil {
					t.Errorf("a command through %s: %v", p.Args[len(p.Args)-1], err)
					return
				}
				tr.done.Add(2)
				tr.slowest(time.Since(began))
			}
		})
	}
	t.Cleanup(tr.end)
	return tr
}

// goesOn waits until more commands have been answered.
func (tr *traffic) goesOn(what string) {
	tr.t.Helper()
	want := tr.done.Load() + 200
	for end := time.Now().Add(cluster.ReadyWait); tr.done.Load() < want; time.Sleep(cluster.PollEvery) {
		if time.Now().After(end) || tr.t.Failed() {
			tr.t.Fatalf("%s: no command is answered", what)
		}
	}
}

func (tr *traffic) slowest(d time.Duration) {
	for was := tr.slow.Load(); int64(d) > was && !tr.slow.CompareAndSwap(was, int64(d)); was = tr.slow.Load() {
	}
}

func (tr *traffic) end() {
	tr.stop()
	tr.wg.Wait()
	if tr.ended.Swap(true) {
		return
	}
	tr.t.Logf("%d commands, two of them took %v at most", tr.done.Load(), time.Duration(tr.slow.Load()))
}

// renewed waits until every node has a certificate of the next authority.
func renewed(p *cluster.Process) {
	p.T.Helper()
	p.RetryUntil("told that every node has renewed", func(ctx context.Context) error {
		a, err := p.Admin().CertificateAuthority(ctx)
		if err == nil && (a.Next == nil || len(a.Unrenewed) > 0) {
			err = fmt.Errorf("not renewed: %v", a.Unrenewed)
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

// knock connects to a cluster port with a certificate. It returns the connection once the server has sent something, or
// the error.
func knock(addr string, cert tls.Certificate, proto string) (*tls.Conn, error) {
	conn, err := tls.Dial("tcp", addr, &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true, NextProtos: []string{proto}})
	if err != nil {
		return nil, err
	}
	if err := conn.SetReadDeadline(time.Now().Add(cluster.ReadyWait)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	if _, err := conn.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// callsAs returns a function that calls metadata node p, always on the same connection, with data node d's current certificate.
func callsAs(p *cluster.Process, d *cluster.Process, id string) func() error {
	p.T.Helper()
	dir := filepath.Join(p.T.TempDir(), "tls")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(d.Dir, "tls"))); err != nil {
		p.T.Fatal(err)
	}
	identity, err := mtls.OpenIdentity(dir)
	if err != nil {
		p.T.Fatal(err)
	}
	conn, err := grpc.NewClient("passthrough:///"+p.ClusterAddr, identity.DialOptions()...)
	if err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(func() { _ = conn.Close() })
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
	sizetest.LongOnly(t)
	t.Parallel()
	meta, data := clusterOf(t, 4, 2)
	first, removed := meta[0], meta[3]
	first.UseLongLease()
	token := first.CreateNamespace("acme")
	removed.Stop()
	removeVoter(first, "m3")
	stale := keyPair(data[1])
	open := callsAs(first, data[1], "d1")
	if err := open(); err != nil {
		t.Fatalf("a certificate that is good: %v", err)
	}
	if _, err := knock(first.ClusterAddr, keyPair(removed), "h2"); err != nil {
		t.Fatalf("a certificate that nobody has taken back: %v", err)
	}
	invited := first.Invite(adminapi.CreateInvite{Uses: 2})

	load := startTraffic(t, token, data)
	load.goesOn("before")
	if _, err := meta[1].Admin().BeginCARotation(t.Context()); err != nil {
		t.Fatal(err)
	}
	renewed(first)
	load.goesOn("while both are trusted")
	// An older join token still works, and nodes may restart during the replacement.
	late := cluster.NewProcess(t, "data", "--join", first.ClusterAddr, "--node-id", "late")
	late.TokenDir, late.HTTPAddr, late.JoinToken = first.Dir, first.HTTPAddr, invited
	late.Start()
	late.WaitReady()
	first.AwaitNodeID(late)
	meta[2].Kill()
	meta[2].Restart()
	renewed(first)
	load.goesOn("after a restart")

	if _, err := meta[1].Admin().FinishCARotation(t.Context(), adminapi.FinishAuthority{}); err != nil {
		t.Fatal(err)
	}
	load.goesOn("afterwards")
	first.RetryUntil("cutting what was open of an old certificate", func(context.Context) error {
		if open() == nil {
			return errors.New("it goes on")
		}
		return nil
	})
	for name, cert := range map[string]tls.Certificate{"the old one of a data node": stale, "that of a removed metadata node": keyPair(removed)} {
		for _, p := range []*cluster.Process{meta[0], meta[1], meta[2], data[0], data[1]} {
			p.RetryUntil("turning a certificate away: "+name, func(context.Context) error {
				conn, err := knock(p.ClusterAddr, cert, "h2")
				if err != nil {
					return nil
				}
				return errors.Join(errors.New("it is taken"), conn.Close())
			})
		}
	}
	if _, err := knock(data[0].ClusterAddr, keyPair(data[1]), "h2"); err != nil {
		t.Errorf("a renewed certificate: %v", err)
	}
	removed.Start()
	removed.WaitLog("invite the node again")
	removed.Kill()
	newcomer := cluster.NewProcess(t, "data", "--join", first.ClusterAddr)
	newcomer.JoinToken = invited
	newcomer.Start()
	newcomer.WaitFailure("replaced after the join token was made")

	load.goesOn("with strangers at the door")
	load.end()
	for _, p := range append(meta[:3], data...) {
		p.Stop()
		p.JoinToken = " " // No token.
	}
	for _, p := range meta[:3] {
		p.Start()
	}
	for _, p := range append(meta[:3], data...) {
		if p.Kind == "data" {
			p.Start()
		}
		p.WaitReady()
	}
}

// TestRejoinAfterForcedAuthorityChange keeps a voter and a data node down during a forced change of the authority. They
// report why they can't connect, and rejoin with their data when given a new token. The old token in their
// configuration does no harm.
func TestRejoinAfterForcedAuthorityChange(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	meta, data := clusterOf(t, 3, 2)
	first, away := meta[0], []*cluster.Process{meta[2], data[1]}
	token := first.CreateNamespace("acme")
	if _, err := data[0].Do(t.Context(), token, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	data[1].RetryUntil("level", func(ctx context.Context) error { _, err := data[1].Do(ctx, token, "GET", "k"); return err })
	var old []string
	for _, p := range away {
		old = append(old, p.JoinToken)
		p.Stop()
	}
	if _, err := first.Admin().BeginCARotation(t.Context()); err != nil {
		t.Fatal(err)
	}
	lacks := func(want ...string) {
		t.Helper()
		first.RetryUntil("listing the nodes that have not renewed", func(ctx context.Context) error {
			a, err := first.Admin().CertificateAuthority(ctx)
			if err == nil && !slices.Equal(a.Unrenewed, want) {
				err = fmt.Errorf("not renewed: %v, want %v", a.Unrenewed, want)
			}
			return err
		})
	}
	lacks("d1", "m2")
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
	lacks()
	if got, err := data[1].Do(t.Context(), token, "GET", "k"); err != nil || got != "v" {
		t.Errorf("its data: %v, %v", got, err)
	}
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
}
