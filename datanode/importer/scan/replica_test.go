package scan_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/porttest"
)

// pair is a Redis primary and its replica. The replica publishes keyspace events.
type pair struct {
	t                *testing.T
	primary, replica func() net.Conn
}

func newPair(t *testing.T) *pair {
	host, port, _ := net.SplitHostPort(porttest.Addr(t))
	p := &pair{t: t, primary: compare.RedisDial(t, "--bind", host, "--port", port, "--repl-diskless-sync-delay", "0", "--repl-backlog-size", "16384")}
	p.do(p.primary, "MSET k old gone 1")
	p.replica = compare.RedisDial(t, "--replicaof", host, port, "--notify-keyspace-events", "EA")
	p.awaitLink("up")
	return p
}

func (p *pair) do(dial func() net.Conn, lines ...string) (last any) {
	p.t.Helper()
	c := importer.NewConn(dial())
	defer func() { _ = c.Close() }()
	for _, line := range lines {
		var err error
		if last, err = c.Do(p.t.Context(), strings.Fields(line)...); err != nil {
			p.t.Fatal(err)
		}
	}
	return last
}

func (p *pair) awaitLink(status string) {
	deadline := time.Now().Add(time.Minute)
	for !strings.Contains(fmt.Sprintf("%s", p.do(p.replica, "INFO replication")), "master_link_status:"+status) {
		if time.Now().After(deadline) {
			p.t.Fatalf("the replica's link is not %s after a minute", status)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// disconnect breaks the replication link, and then writes to the primary.
func (p *pair) disconnect() {
	p.do(p.primary, "ACL SETUSER default -psync -sync", "CLIENT KILL TYPE replica", "SET k new", "DEL gone")
	p.awaitLink("down")
}

// source returns an import from the replica that calls fn after its first pass.
func (p *pair) source(fn func()) (s *scan.Source, to *restorer) {
	var once sync.Once
	s, to = finishing(p.t, func(context.Context) (*importer.Conn, error) {
		return importer.NewConn(hookConn{p.replica(), "INFO", func() {
			if s.Copied.Load() {
				once.Do(fn)
			}
		}}), nil
	})
	s.Patience = 300 * time.Millisecond
	return s, to
}

// A replica that is disconnected from its primary looks idle. The import must neither start nor finish with its stale data.
func TestDisconnectedReplica(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	for _, copies := range []bool{true, false} {
		s, _ := p.source(p.disconnect)
		if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "not connected to its primary") || s.Copied.Load() != copies {
			t.Fatalf("the import has copied: %t, and ends with %v", s.Copied.Load(), err)
		}
	}
}

// A full sync replaces a replica's keys without keyspace events. The import must still pick up the changes.
func TestReplicaFullSync(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	s, to := p.source(func() {
		p.disconnect()
		for range 50 { // more than the backlog holds
			p.do(p.primary, "SET filler "+strings.Repeat("x", 20_000))
		}
		p.do(p.primary, "ACL SETUSER default +psync +sync")
		p.awaitLink("up")
	})
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	to.expect([][2]string{{"GET k", "new"}, {"EXISTS gone", ":0"}})
}
