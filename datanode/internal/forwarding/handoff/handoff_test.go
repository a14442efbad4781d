package handoff

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"google.golang.org/protobuf/proto"
)

// connect opens a stream from a Service to itself.
func connect(t *testing.T, s *Service, accept func(Inbound)) *multiplex.Stream {
	t.Helper()
	t.Cleanup(s.Close)
	near, far := net.Pipe()
	s.Serve(far, accept)
	conn, err := s.startConn(near, nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	stream, err := conn.Open()
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// TestReceive checks which requests reach the executor, and what the sender learns about the others.
func TestReceive(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*atollpb.HandoffRequest)
		want   string // Part of the sender's error, or empty if the session is taken.
		final  bool   // The client gets the error.
	}{
		{"valid", func(*atollpb.HandoffRequest) {}, "", false},
		{"other version", func(r *atollpb.HandoffRequest) { r.WireVersion++ }, "wire_version", false},
		{"other cluster", func(r *atollpb.HandoffRequest) { r.ClusterId = "other" }, "cluster_id", false},
		{"other node", func(r *atollpb.HandoffRequest) { r.ToNodeId = "other" }, "to_node_id", false},
		{"view that never comes", func(r *atollpb.HandoffRequest) { r.MinRevision++ }, ErrViewBehind.Error(), false},
		{"oversized", func(r *atollpb.HandoffRequest) { r.Session.Name = strings.Repeat("n", messageBytesMax) }, " ", false},
		{"no proxy token", func(r *atollpb.HandoffRequest) { r.Session.ProxyTokenId = "" }, "proxy_token_id", false},
		{"unknown database", func(r *atollpb.HandoffRequest) { r.Session.Db = 16 }, "malformed", false},
		{"replaced secret", func(r *atollpb.HandoffRequest) { r.Session.TokenHash = commandtest.Hash("old") }, "NOAUTH", true},
		{"admin token", func(r *atollpb.HandoffRequest) {
			r.Session.TokenId, r.Session.TokenHash = "t-admin", commandtest.Hash(commandtest.AdminSecret)
		}, "NOAUTH", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.New(t)
				s, session := New(Config{NodeID: commandtest.NodeID, Views: b.Node.Views, Log: slog.New(slog.DiscardHandler)}), b.Session(t, "")
				request := &atollpb.HandoffRequest{
					WireVersion: rpc.WireVersion, ClusterId: "cluster", ToNodeId: commandtest.NodeID, MinRevision: b.Node.Views.Revision(),
					Session: &atollpb.HandoffSession{TokenId: "t-a-rw", TokenHash: commandtest.Hash(commandtest.AWriteSecret), ProxyTokenId: "t-a-rw", Protocol: 2},
				}
				c.change(request)
				var receiver sync.WaitGroup
				stream := connect(t, s, func(in Inbound) {
					receiver.Go(func() {
						defer in.Close()
						_ = s.Receive(t.Context(), in, func(v *tenant.View, state *atollpb.HandoffSession) error {
							return b.Executor.ResumeAfterHandoff(session, v, state)
						})
					})
				})
				err := exchange(stream, request, new(atollpb.HandoffResponse))
				receiver.Wait()
				_, final := errors.AsType[command.Error](err)
				if taken := c.want == ""; session.Authenticated() != taken || (err == nil) != taken || final != c.final || !taken && !strings.Contains(err.Error(), c.want) {
					t.Errorf("authenticated: %v, error: %v", session.Authenticated(), err)
				}
			})
		})
	}
}

// The receiver may not know of a revocation yet, so the proxy itself must stop the client's next bytes (P3).
func TestLinkStopsAtARevocation(t *testing.T) {
	b := commandtest.New(t)
	s := New(Config{Views: b.Node.Views, Log: slog.New(slog.DiscardHandler)})
	link := s.addLink(&Link{Stream: connect(t, s, func(Inbound) {}), service: s, grant: *b.Session(t, commandtest.AWriteSecret).Grant()})
	f := commandtest.FullView(b.Node.Views.Revision() + 1)
	f.Tokens = f.Tokens[:1]
	b.InstallView(t, f)
	if _, err := link.Write([]byte("PING\r\n")); !errors.Is(err, errRevoked) {
		t.Errorf("the write got %v", err)
	}
}

// A primary of an earlier release keeps a balanced session after a switchover, so the proxy must end it.
func TestBalancedLinkToEarlierRelease(t *testing.T) {
	for _, returns := range []bool{true, false} {
		b := commandtest.New(t)
		s := New(Config{NodeID: "proxy", Views: b.Node.Views, HoldTimeout: time.Minute, TimeoutScale: 30, Log: slog.New(slog.DiscardHandler)})
		var receiver sync.WaitGroup
		near, far := net.Pipe()
		s.Serve(far, func(in Inbound) {
			receiver.Go(func() {
				_ = errors.Join(readMessage(in, new(atollpb.HandoffRequest)), writeMessage(in, &atollpb.HandoffResponse{FollowsPrimary: returns}))
			})
		})
		conn, _ := s.startConn(near, nil, func() {})
		s.dialed[commandtest.NodeID] = &dialedConn{ready: make(chan struct{}), conn: conn, nc: near}
		close(s.dialed[commandtest.NodeID].ready)
		h := &command.Handoff{Grant: *b.Session(t, commandtest.AWriteSecret).Grant(), Session: &atollpb.HandoffSession{Balanced: true}}
		link, err := s.Send(t.Context(), h, func() bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		at := b.Node.Views.Revision()
		b.InstallView(t, &atollpb.ViewFrame{FromRevision: at, Revision: at + 1, Last: true, Groups: []*atollpb.Group{{Id: 1, Primary: "next", Epoch: 2}}})
		if _, err := link.Write([]byte("GET k\r\n")); (err == nil) != returns {
			t.Errorf("the receiver returns sessions: %t, and the write got %v", returns, err)
		}
		receiver.Wait()
		s.Close()
	}
}

func FuzzReadMessage(f *testing.F) {
	var seed bytes.Buffer
	if err := writeMessage(&seed, &atollpb.HandoffRequest{ToNodeId: "n", Session: &atollpb.HandoffSession{Db: 3}}); err != nil {
		f.Fatal(err)
	}
	f.Add(seed.Bytes())
	f.Add([]byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		var first, second atollpb.HandoffRequest
		if readMessage(bytes.NewReader(b), &first) != nil {
			return
		}
		var again bytes.Buffer
		if err := errors.Join(writeMessage(&again, &first), readMessage(&again, &second)); err != nil || !proto.Equal(&first, &second) {
			t.Errorf("%v became %v: %v", &first, &second, err)
		}
	})
}
