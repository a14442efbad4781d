package command_test

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/handoff"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"pgregory.net/rapid"
)

// TestOracleThroughHandoff is TestOracle for a client of a node in another group. The cluster port has no TLS.
func TestOracleThroughHandoff(t *testing.T) {
	dial := compare.Redis(t, oneNode...)
	setChecks(t, 1, len(families)*4)
	for i, f := range families {
		t.Run(f.name, func(t *testing.T) {
			o := &oracle{redis: dial(), atoll: newHandedOffServer(t), proto: 2 + i%2}
			rapid.Check(t, func(t *rapid.T) { o.check(t, f.gen) })
		})
	}
}

// newHandedOffServer returns a server in group 2, whose client is connected to a node of group 1.
func newHandedOffServer(t *testing.T) *memoryServer {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	log, clients, mux := slog.New(slog.DiscardHandler), listen(), rpc.Split(listen())
	entry, owner := commandtest.New(t), commandtest.New(t)
	owner.Env.Data.Limits = datatype.DefaultLimits
	owner.Executor = command.NewExecutor(command.Config{
		Node: owner.Node, GroupID: func() uint32 { return 2 }, Sessions: owner.Registry, Specs: command.All(), Env: owner.Env, Log: log,
	})
	ctx, cancel := context.WithCancel(t.Context())
	var servers sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		servers.Wait()
		_ = mux.Close()
	})
	serve := func(b *commandtest.Bench, nodeID string, l resp.Listener) {
		f := commandtest.FullView(101)
		f.Nodes = append(f.Nodes, &atollpb.Node{Id: "node-2", ClusterAddr: mux.Handoff().Addr().String()})
		f.Groups = append(f.Groups, &atollpb.Group{Id: 2, Primary: "node-2", Epoch: 1})
		f.Namespaces[1].Placement = &atollpb.Placement{Owner: 2}
		b.Install(t, f)
		s := resp.NewServer(resp.Config{
			Listeners: []resp.Listener{l}, Executor: b.Executor, Sessions: b.Registry, Views: b.Node.Views, Log: log,
			Handoffs: handoff.New(handoff.Config{NodeID: nodeID, Views: b.Node.Views, HoldTimeout: time.Minute, Log: log}),
		})
		servers.Go(func() { _ = s.Run(ctx) })
	}
	serve(entry, commandtest.NodeID, resp.Listener{Listener: clients})
	serve(owner, "node-2", resp.Listener{Listener: mux.Handoff(), Handoffs: true})
	nc, err := net.Dial("tcp", clients.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	m := &memoryServer{tb: t, bench: owner, remote: compare.NewConn(nc)}
	if r, err := m.Do([]string{"AUTH", commandtest.AWriteSecret}); err != nil || r[0].Text != "OK" || owner.Registry.Len() != 1 {
		t.Fatalf("AUTH: %v, %v; the owner has %d sessions", r, err, owner.Registry.Len())
	}
	return m
}
