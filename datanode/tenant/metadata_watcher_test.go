package tenant

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// source is a fake metadata service. It answers each Watch call with the next script of frames.
type source struct {
	atollpb.UnimplementedMetadataServer
	mu       sync.Mutex
	requests []*atollpb.WatchRequest
	scripts  [][]*atollpb.ViewFrame
}

func (s *source) Watch(r *atollpb.WatchRequest, stream grpc.ServerStreamingServer[atollpb.ViewFrame]) error {
	s.mu.Lock()
	s.requests = append(s.requests, r)
	var script []*atollpb.ViewFrame
	last := len(s.scripts) <= 1
	if len(s.scripts) > 0 {
		script, s.scripts = s.scripts[0], s.scripts[1:]
	}
	s.mu.Unlock()
	for _, f := range script {
		if err := stream.Send(f); err != nil {
			return err
		}
	}
	if last {
		<-stream.Context().Done()
	}
	return errors.New("the node goes away")
}

func framesOf(changes ...*Change) (list []*atollpb.ViewFrame) {
	for _, c := range changes {
		for f := range c.Frames() {
			list = append(list, f)
		}
		list = append(list, &atollpb.ViewFrame{Heartbeat: true, Revision: c.Revision})
	}
	return list
}

// watch runs a Watcher against s until the test ends. It returns a channel of the addresses that the Watcher dials.
func watch(t *testing.T, s *source, views *Views, seeds ...string) <-chan string {
	t.Helper()
	asked := make(chan string, 100)
	ln := bufconn.Listen(1 << 20)
	srv := grpc.NewServer()
	atollpb.RegisterMetadataServer(srv, s)
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ln) })
	w := &Watcher{
		Views: views, NodeID: "n", Incarnation: "i", ClusterID: "c", Seeds: seeds, Log: slog.New(slog.DiscardHandler),
		Dial: func(address string) (*grpc.ClientConn, error) {
			select {
			case asked <- address:
			default:
			}
			if address == "unreachable" {
				return nil, errors.New("no route")
			}
			return grpc.NewClient("passthrough:"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))
		},
	}
	ctx, cancel := context.WithCancel(t.Context())
	wg.Go(func() {
		if err := w.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		srv.Stop()
		wg.Wait()
	})
	return asked
}

func TestWatcherFollows(t *testing.T) {
	bubbletest.Run(t, testWatcherFollows) // On a real clock, a stall of watchSilenceMax would skip a script.
}

func testWatcherFollows(t *testing.T) {
	s := &source{scripts: [][]*atollpb.ViewFrame{
		framesOf(full(t, 10), nth(t, 1)),
		framesOf(nth(t, 2), nth(t, 3))[:1], // The stream ends after the first frame.
		framesOf(nth(t, 3), nth(t, 4)),
	}}
	views := open(t, vfs.NewMem())
	watch(t, s, views, "unreachable", "seed")
	v, err := views.Wait(t.Context(), 14)
	if err != nil {
		t.Fatal(err)
	}
	if v.NamespaceByName("n104") == nil || v.NamespaceCount() != 7 {
		t.Errorf("the view has %d namespaces", v.NamespaceCount())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, want := range []uint64{0, 11, 12} {
		if r := s.requests[i]; r.GetRevision() != want || r.GetClusterId() != "c" || r.GetNodeId() != "n" {
			t.Errorf("request %d says %v, want revision %d", i, r, want)
		}
	}
}

// A metadata node that is cut off from the others serves stale state, and therefore ends the stream. The watcher must then
// try another node first.
func TestWatcherAsksAnotherNode(t *testing.T) {
	bubbletest.Run(t, testWatcherAsksAnotherNode) // On a real clock, a stall of watchSilenceMax would skip a script.
}

func testWatcherAsksAnotherNode(t *testing.T) {
	s := &source{scripts: [][]*atollpb.ViewFrame{framesOf(full(t, 10)), framesOf(nth(t, 1)), framesOf(nth(t, 2)), nil}}
	views := open(t, vfs.NewMem())
	asked := watch(t, s, views, "a", "b")
	if _, err := views.Wait(t.Context(), 12); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"a", "b", "a"} {
		if got := <-asked; got != want {
			t.Errorf("node %d is %s, want %s", i, got, want)
		}
	}
}

// TestWatcherGetsOverAGap sends a change that doesn't continue the current revision. The watcher must reconnect, and gets a
// full view on the next stream.
func TestWatcherGetsOverAGap(t *testing.T) {
	bubbletest.Run(t, testWatcherGetsOverAGap) // On a real clock, a stall of watchSilenceMax would skip a script.
}

func testWatcherGetsOverAGap(t *testing.T) {
	s := &source{scripts: [][]*atollpb.ViewFrame{
		framesOf(full(t, 10), nth(t, 3)), framesOf(full(t, 20)),
	}}
	views := open(t, vfs.NewMem())
	watch(t, s, views, "seed")
	if _, err := views.Wait(t.Context(), 20); err != nil {
		t.Fatal(err)
	}
}

// If a view can't be stored, the watcher returns the error instead of continuing with it.
func TestWatcherEndsWhenTheDiskFails(t *testing.T) {
	views := open(t, vfs.NewMem())
	frames := make(chan *atollpb.ViewFrame, 10)
	for _, f := range framesOf(full(t, 10)) {
		frames <- f
	}
	views.broken = errors.New("disk")
	w := &Watcher{Views: views, Log: slog.New(slog.DiscardHandler)}
	if _, err := w.installFrames("", frames, nil); !errors.Is(err, views.broken) {
		t.Errorf("got %v", err)
	}
}
