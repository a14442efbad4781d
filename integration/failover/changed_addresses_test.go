package failover

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// redirect passes the connections to one address on to another. A connection ends when copyReplies returns.
func redirect(t *testing.T, from, to string, copyReplies func(io.Writer, io.Reader) (int64, error)) {
	t.Helper()
	l, err := cluster.Machine().Listen(t.Context(), "tcp", from)
	cluster.Must(t, err)
	var wg sync.WaitGroup
	context.AfterFunc(t.Context(), func() { _ = l.Close() })
	t.Cleanup(wg.Wait)
	pipe := func(dst, src net.Conn, copyBytes func(io.Writer, io.Reader) (int64, error)) {
		defer context.AfterFunc(t.Context(), func() { _ = src.Close() })()
		_, _ = copyBytes(dst, src)
		_ = dst.Close()
	}
	wg.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := cluster.Dial(t.Context(), "tcp", to)
			if err != nil {
				_ = in.Close()
				continue
			}
			wg.Go(func() { pipe(in, out, copyReplies) })
			wg.Go(func() { pipe(out, in, io.Copy) })
		}
	})
}

// TestVoterAtAnothersAddressCountsOnce leads the addresses of dead metadata nodes to a live one. Its answers must not
// count for the dead ones.
func TestVoterAtAnothersAddressCountsOnce(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 5, 0)
		d.StartAll()
		cluster.AwaitOneCluster(d.Metas)
		c, err := d.Metas[0].Admin().Cluster(t.Context())
		cluster.Must(t, err)
		at := max(0, slices.IndexFunc(d.Metas, func(p *cluster.Process) bool { return cluster.FlagValue(p.Args, "--node-id") == c.LeaderID }))
		leader, others := d.Metas[at], slices.Delete(slices.Clone(d.Metas), at, at+1)
		for _, p := range others[1:3] {
			p.Kill()
			redirect(t, p.ClusterAddr, others[0].ClusterAddr, io.Copy) // Like a stale DNS record.
		}
		for range 10 { // The leader reconnects meanwhile.
			if got, err := leader.Probe(t.Context(), "/safe-to-stop"); err != nil || got == "ok" {
				t.Errorf("with three of five nodes, /safe-to-stop answers %q, %v", got, err)
			}
			time.Sleep(300 * time.Millisecond)
		}
		others[3].Kill()
		leader.WaitProbe("/readyz", "no metadata leader")
	})
}

// TestConnectionForAnotherNodeIsRefused dials a node by the name of another node that has the same port. The processes are real,
// because the simulated network has only one IP address.
func TestConnectionForAnotherNodeIsRefused(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	first := cluster.StartServer(t, "--advertise-host", "localhost")
	for i, kind := range []string{"data", "meta"} {
		p := cluster.NewProcess(t, kind, "--join", first.ClusterAddr)
		p.ClusterAddr = strings.Replace(first.ClusterAddr, "127.0.0.1:", []string{"127.0.0.2:", "127.0.0.3:"}[i], 1)
		p.Restart()
		handshake := func(name string) error {
			conn, err := tls.Dial("tcp", p.ClusterAddr, &tls.Config{ServerName: name, NextProtos: []string{"h2"}, InsecureSkipVerify: true})
			if err == nil {
				_ = conn.Close()
			}
			return err
		}
		if handshake("localhost") == nil {
			t.Errorf("the %s node accepts a connection that is meant for another node", kind)
		}
		if err := handshake("alias.example"); err != nil {
			t.Errorf("the %s node refuses a name that is nobody's: %v", kind, err)
		}
	}
}
