package tenant

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/metaroute"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/outage"
	"google.golang.org/grpc"
)

const (
	// watchBackoffMin and watchBackoffMax bound the pause before the next metadata node is tried.
	watchBackoffMin = 50 * time.Millisecond
	watchBackoffMax = 2 * time.Second
	// watchSilenceMax is how long a stream may be silent before the next metadata node is tried. Heartbeats come every
	// second. The timeout is short because the metadata node may have failed together with the primary, and this node
	// must then learn quickly whether it is the new primary.
	watchSilenceMax = 2500 * time.Millisecond
	// watchBuffer is the number of frames that can queue up during an install.
	watchBuffer = 256
)

// Watcher streams view changes from a metadata node, and installs them in Views.
type Watcher struct {
	Views       *Views
	NodeID      string
	Incarnation string
	// ClusterID is the cluster that the node has joined. It is only used until there is a view.
	ClusterID string
	// Seeds are cluster addresses of metadata nodes. They are tried in addition to the addresses in the view.
	Seeds []string
	// Region is the node's configured region, whose metadata nodes it prefers.
	Region string
	// Newer, if set, returns the highest revision that other nodes are known to have, and further addresses of metadata nodes.
	Newer func() (revision uint64, addresses []string)
	// Dial opens a connection to a cluster address.
	Dial func(address string) (*grpc.ClientConn, error)
	Log  *slog.Logger

	router *metaroute.Router
}

// Run follows one metadata node at a time until ctx ends, and then returns nil. Whenever a stream ends, it moves on to
// the next node, because a node that is cut off from the others would serve its stale state forever. It returns an
// error if a view can't be stored.
func (w *Watcher) Run(ctx context.Context) error {
	backoff := retry.Backoff{Min: watchBackoffMin, Max: watchBackoffMax}
	var ended outage.Teller
	w.router = &metaroute.Router{Region: w.Region}
	for next := 0; ctx.Err() == nil; next++ {
		addresses := w.addresses()
		if len(addresses) == 0 {
			return errors.New("watch metadata: no address of a metadata node is known")
		}
		address := addresses[next%len(addresses)]
		progress, err := w.installFromStream(ctx, address)
		if ctx.Err() != nil {
			return nil
		}
		if w.Views.DiskError() != nil {
			return fmt.Errorf("watch metadata: %w", err)
		}
		w.router.Record(w.cluster(), address, progress)
		if errors.Is(err, errLineageRefused) { // Each attempt downloads a full view.
			progress = false
		}
		if progress {
			backoff.Reset()
		}
		delay := backoff.Peek()
		if tell, times := ended.RecordFailure(time.Now(), fmt.Sprint(err)); tell {
			w.Log.Info("view stream ended", "addr", address, "err", err, "times", times, "retry_in", delay)
		}
		if !retry.Sleep(ctx, delay/2+rand.N(delay)) {
			return nil
		}
		if !progress {
			backoff.Next()
		}
	}
	return nil
}

// addresses returns the router's choice of the metadata addresses in the view and the seeds, and then those that are known to have
// newer metadata. There are no duplicates.
func (w *Watcher) addresses() []string {
	cluster := w.cluster()
	var list []string
	for _, m := range cluster.GetMetadataNodes() {
		list = append(list, m.GetClusterAddr())
	}
	list = w.router.Round(cluster, appendMissing(list, w.Seeds))
	_, learned := w.newer()
	return appendMissing(list, learned)
}

func appendMissing(list, more []string) []string {
	for _, s := range more {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

// cluster returns the cluster's record, or nil if there is no view yet.
func (w *Watcher) cluster() *atollpb.ClusterInfo {
	if v := w.Views.Current(); v != nil {
		return v.Cluster()
	}
	return nil
}

func (w *Watcher) newer() (revision uint64, addresses []string) {
	if w.Newer == nil {
		return 0, nil
	}
	return w.Newer()
}

// installFromStream installs what one metadata node sends, until the stream ends. progress says whether it sent
// anything.
func (w *Watcher) installFromStream(ctx context.Context, address string) (progress bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := w.Dial(address)
	if err != nil {
		return false, fmt.Errorf("dial %s: %w", address, err)
	}
	defer conn.Close()
	stream, err := atollpb.NewMetadataClient(conn).Watch(ctx, w.request())
	if err != nil {
		return false, fmt.Errorf("watch: %w", err)
	}
	frames := make(chan *atollpb.ViewFrame, watchBuffer)
	failed := make(chan error, 1)
	go func() {
		failed <- receive(ctx, stream, frames)
		close(frames)
	}()
	defer func() { // Wait for the receiving goroutine before the connection is closed.
		cancel()
		for range frames {
		}
	}()
	return w.installFrames(address, frames, failed)
}

func (w *Watcher) request() *atollpb.WatchRequest {
	r := &atollpb.WatchRequest{ClusterId: w.ClusterID, NodeId: w.NodeID, Incarnation: w.Incarnation, WireVersion: rpc.WireVersion}
	if v := w.Views.Current(); v != nil {
		r.ClusterId = v.Cluster().GetClusterId()
		r.MetadataHistoryId = v.Cluster().GetMetadataHistoryId()
		r.Revision = v.Revision()
	}
	return r
}

// receive sends the stream's frames to the channel. It is the stream's only reader.
func receive(ctx context.Context, stream grpc.ServerStreamingClient[atollpb.ViewFrame], frames chan<- *atollpb.ViewFrame) error {
	for {
		f, err := stream.Recv()
		if err != nil {
			return err
		}
		select {
		case frames <- f:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// installFrames assembles changes, and installs all that have arrived with one fsync.
func (w *Watcher) installFrames(address string, frames <-chan *atollpb.ViewFrame, failed <-chan error) (progress bool, err error) {
	var assembler Assembler
	// expected is the revision that other nodes had at the previous heartbeat. A metadata node that hasn't sent it by
	// the next heartbeat is behind, and may be cut off from the others.
	var expected uint64
	silence := time.NewTimer(watchSilenceMax)
	defer silence.Stop()
	for {
		var frame *atollpb.ViewFrame
		var open bool
		select {
		case frame, open = <-frames:
		case <-silence.C:
			return progress, fmt.Errorf("watch: the metadata node has sent nothing for %v", watchSilenceMax)
		}
		isHeartbeat := frame.GetHeartbeat()
		var ready []*Change
		for more := true; more && open; { // Take all frames that have already arrived.
			progress = true
			w.Views.RecordContact()
			change, err := assembler.Add(frame)
			if err != nil {
				return progress, fmt.Errorf("watch: %w", err)
			}
			if change != nil {
				ready = append(ready, change)
			}
			select {
			case frame, open = <-frames:
			default:
				more = false
			}
		}
		if len(ready) > 0 {
			if _, err := w.Views.Install(ready...); err != nil {
				return progress, err
			}
		}
		if !open {
			return progress, <-failed
		}
		if isHeartbeat {
			if w.Views.Revision() < expected {
				return progress, errors.New("watch: other nodes have newer metadata than this metadata node")
			}
			if w.router.IsLastResort(w.cluster(), address) {
				return progress, errors.New("watch: looking for a metadata node in this node's region")
			}
			expected, _ = w.newer()
		}
		if assembler.change == nil { // No change is half received.
			w.Views.markCurrent()
		}
		silence.Reset(watchSilenceMax)
	}
}
