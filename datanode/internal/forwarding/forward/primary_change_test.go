package forward

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
	"google.golang.org/grpc"
)

// frozen is a fake primary that receives requests, but never answers.
type frozen struct {
	atollpb.UnimplementedReplicationServer
	asked chan struct{}
}

func (f *frozen) Forward(s grpc.BidiStreamingServer[atollpb.ForwardRequest, atollpb.ForwardResponse]) error {
	return f.take(s.Context(), func() error { _, err := s.Recv(); return err })
}

func (f *frozen) Session(s grpc.BidiStreamingServer[atollpb.SessionRequest, atollpb.SessionResponse]) error {
	if _, err := s.Recv(); err != nil { // The first message identifies the session.
		return err
	}
	return f.take(s.Context(), func() error { _, err := s.Recv(); return err })
}

func (f *frozen) take(ctx context.Context, recv func() error) error {
	if err := recv(); err != nil {
		return err
	}
	f.asked <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// newClient returns the Client of a replica that has no view yet.
func newClient(t *testing.T) *Client {
	views := tenanttest.OpenViews(t)
	conns := membership.NewConns(nil)
	t.Cleanup(func() {
		if err := conns.Close(); err != nil {
			t.Error(err)
		}
	})
	return NewClient(Config{
		NodeID: "n1", GroupID: func() uint32 { return 1 }, ClusterID: func() string { return "c" }, Views: views,
		Conn: conns.Get, Dial: conns.Dial, Silent: func(string) bool { return false },
	})
}

// setPrimary installs a view in which another node is the primary.
func (c *Client) setPrimary(t *testing.T, revision uint64, primary, address string) {
	t.Helper()
	tenanttest.Install(t, c.cfg.Views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: revision, Nodes: []*atollpb.Node{{Id: primary, ClusterAddr: address}},
		Cluster:    &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Namespaces: []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
		Groups:     []*atollpb.Group{{Id: c.cfg.GroupID(), Primary: primary, Epoch: revision, HistoryId: "h"}},
	})
}

// A call to a primary that never answers ends once another node is the primary. Its outcome is then unknown.
func TestCallsEndWithTheirPrimary(t *testing.T) {
	t.Parallel()
	primary := &frozen{asked: make(chan struct{})}
	c, address := newClient(t), grpctest.Serve(t, &atollpb.Replication_ServiceDesc, primary)
	var running sync.WaitGroup
	running.Go(func() { c.Run(t.Context()) })
	t.Cleanup(running.Wait)
	calls := [][][]byte{{[]byte("INCR"), []byte("k")}}
	from := command.ForwardOrigin{NamespaceID: 1, Proto: 2}
	revision := uint64(3)
	for what, call := range map[string]func() error{
		"a write": func() error { return c.Forward(t.Context(), from, calls, func(command.ForwardReply) {}) },
		"a session": func() error {
			v := c.NewSession(from)
			defer v.Close()
			_, err := v.Call(t.Context(), calls, command.PrimaryCallOptions{})
			return err
		},
	} {
		c.setPrimary(t, revision, "old", address)
		failed := make(chan error, 1)
		go func() { failed <- call() }()
		<-primary.asked
		c.setPrimary(t, revision+1, "new", "127.0.0.1:1")
		revision += 2
		if err := <-failed; err == nil || errors.Is(err, command.ErrNotForwarded) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
