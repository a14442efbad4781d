package membership

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// FlushWindow is the first window of a FlushReporter. Each window is twice as long as the one before while namespaces go on being
// emptied, up to an hour.
const FlushWindow = time.Minute

const flushWindowMax = time.Hour

// Flushes is who has emptied namespaces.
type Flushes interface {
	// Flushed holds an element once there is something to take.
	Flushed() <-chan struct{}
	TakeFlushes() []*atollpb.Flushes
}

// FlushReporter tells the metadata service who has emptied namespaces, for the audit. A tenant may empty its own all day, so all of a window
// are told together when the window is over. What was counted since is lost with the process; the node's log has it.
type FlushReporter struct {
	Flushes  Flushes
	Identity *Identity
	Client   *Client
	Views    *tenant.Views
	Window   time.Duration
}

// Run tells of flushes until ctx ends.
func (f *FlushReporter) Run(ctx context.Context) {
	window := retry.Backoff{Min: f.Window, Max: max(f.Window, flushWindowMax)}
	for {
		quiet := time.NewTimer(window.Peek())
		select {
		case <-ctx.Done():
		case <-quiet.C:
			window.Reset()
			continue
		case <-f.Flushes.Flushed():
		}
		quiet.Stop()
		if !window.Wait(ctx) {
			return
		}
		if v := f.Views.Current(); v == nil || v.Format() < 2 { // the metadata service couldn't note it: it is told with the next one
			continue
		}
		if !f.tell(ctx, f.Flushes.TakeFlushes()) {
			return
		}
	}
}

// tell tells of flushes until the service has answered; false says that the context has ended. All attempts have one id, so that each flush
// is counted once.
func (f *FlushReporter) tell(ctx context.Context, list []*atollpb.Flushes) bool {
	r := &atollpb.NamespacesRequest{
		ClusterId: f.Identity.ClusterID(), NodeId: f.Identity.NodeID(), Op: atollpb.NamespacesOp_NAMESPACES_OP_FLUSHED,
		RequestId: rand.Text(), Flushes: list,
	}
	for len(list) > 0 {
		maybe, err := f.Client.Try(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
			_, err := m.Namespaces(ctx, r)
			return err
		})
		if err == nil || !maybe && Refused(err) {
			break
		}
		if !retry.Sleep(ctx, f.Window) {
			return false
		}
	}
	return true
}
