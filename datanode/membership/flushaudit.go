package membership

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// FlushWindow is the first aggregation window of a FlushReporter. While flushes continue, each window is twice as long
// as the previous one, up to an hour.
const FlushWindow = time.Minute

const flushWindowMax = time.Hour

// Flushes counts the FLUSHDB and FLUSHALL commands that clients have run.
type Flushes interface {
	// Flushed becomes readable when TakeFlushes has something to return.
	Flushed() <-chan struct{}
	TakeFlushes() []*atollpb.Flushes
}

// FlushReporter reports FLUSHDB and FLUSHALL commands to the metadata service's audit log. A tenant may flush its
// namespace constantly, so all flushes in a window are reported together at its end. Unreported counts are lost if the
// process exits, but the node's log still has them.
type FlushReporter struct {
	Flushes  Flushes
	Identity *Identity
	Client   *Client
	Views    *tenant.Views
	Window   time.Duration
}

// Run reports flushes until ctx ends.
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
		// Below cluster format 2 the service can't record flushes. The counts are kept for a later window.
		if v := f.Views.Current(); v == nil || !feature.FlushAudit.EnabledAt(v.FormatVersion()) {
			continue
		}
		if !f.report(ctx, f.Flushes.TakeFlushes()) {
			return
		}
	}
}

// report retries until the service accepts or refuses the report, and returns false if ctx ends first. All attempts use
// the same request ID, so that each flush is counted once.
func (f *FlushReporter) report(ctx context.Context, list []*atollpb.Flushes) bool {
	r := &atollpb.NamespacesRequest{
		ClusterId: f.Identity.ClusterID(), NodeId: f.Identity.NodeID(), Op: atollpb.NamespacesOp_NAMESPACES_OP_FLUSHED,
		RequestId: rand.Text(), Flushes: list,
	}
	for len(list) > 0 {
		maybe, err := f.Client.CallWithOutcome(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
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
