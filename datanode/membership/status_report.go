package membership

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	reportEvery = time.Second           // The longest interval between reports.
	reportCheck = 20 * time.Millisecond // The interval at which the node is polled for urgent changes.
	// After idleAfter without a write, a new view or another urgent change, the node is polled only every idleCheck. Waking up is
	// most of an idle node's work.
	idleAfter = 10 * time.Second
	idleCheck = 200 * time.Millisecond
)

// Subject supplies the content of a Reporter's reports. It is called from one goroutine.
type Subject interface {
	// Report returns the fields that are cheap to compute, regardless of the number of namespaces.
	Report() *atollpb.NodeReport
	// Awaited reports whether writes are paused until this node catches up, because it is about to become the primary.
	Awaited() bool
	// AddTotals adds the fields that require iterating over the namespaces that have changed.
	AddTotals(r *atollpb.NodeReport)
	// AddUses adds the namespaces' usage since the last call. again means that the previous report may have been lost.
	AddUses(r *atollpb.NodeReport, again bool)
}

// Reporter sends the node's log position and health to the metadata leader.
type Reporter struct {
	Subject   Subject
	ClusterID func() string
	Client    *Client
	Views     *tenant.Views
	Log       *slog.Logger
	// Heard, if set, keeps what the leader answers about the other nodes.
	Heard *Liveness
}

// Liveness is what the metadata leader has last said about the data nodes of all groups. Any goroutine may use it.
type Liveness struct {
	last atomic.Pointer[heardLiveness]
}

type heardLiveness struct {
	*atollpb.Liveness
	at time.Time
}

// RecentAnswer returns the leader's last answer, or nil if there was none in the last ageMax. The caller must not change it.
func (l *Liveness) RecentAnswer(ageMax time.Duration) *atollpb.Liveness {
	if last := l.last.Load(); last != nil && time.Since(last.at) <= ageMax {
		return last.Liveness
	}
	return nil
}

// Run sends reports until ctx ends. It reports at once when the view changes, and otherwise every second. A change that
// the metadata leader may be waiting for, as during a failover, is reported at the next poll.
func (r *Reporter) Run(ctx context.Context) {
	var sent *atollpb.NodeReport
	var at, summed, activeAt time.Time
	// begin tells the leader that this process is new, so the usage figures that the leader has are outdated.
	failing, begin := false, true
	for ctx.Err() == nil {
		changed := r.Views.Changed()
		report := r.Subject.Report()
		urgent := r.isUrgent(sent, report)
		if urgent || report.GetWritten().GetIndex() != sent.GetWritten().GetIndex() {
			activeAt = time.Now()
		}
		if urgent || time.Since(at) >= reportEvery {
			// The totals require a pass over the namespaces that have changed, so compute them at most once per reportEvery.
			if sent == nil || time.Since(summed) >= reportEvery {
				r.Subject.AddTotals(report)
				summed = time.Now()
			} else {
				report.Keys, report.Bytes = sent.GetKeys(), sent.GetBytes()
			}
			r.Subject.AddUses(report, failing)
			report.UsesBegin, report.TimeMs = begin, time.Now().UnixMilli()
			err := r.Client.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
				reply, err := m.Report(ctx, &atollpb.ReportRequest{ClusterId: r.ClusterID(), Report: report})
				if err == nil && r.Heard != nil {
					r.Heard.last.Store(&heardLiveness{reply.GetLiveness(), time.Now()})
				}
				return err
			})
			at, sent = time.Now(), report // After an error, the next periodic report is the retry.
			begin = begin && err != nil
			if err != nil && ctx.Err() == nil && !failing {
				r.Log.Warn("can't report to the metadata service", "err", err)
			}
			failing = err != nil
		}
		wait := reportCheck
		if time.Since(activeAt) >= idleAfter {
			wait = idleCheck
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// isUrgent reports whether the new report differs from the last one sent in a field that the metadata leader may be
// waiting for.
func (r *Reporter) isUrgent(sent, now *atollpb.NodeReport) bool {
	return sent == nil || sent.GetViewRevision() != now.GetViewRevision() || sent.GetState() != now.GetState() ||
		sent.GetQuiescedRevision() != now.GetQuiescedRevision() || sent.GetWritten().GetEpoch() != now.GetWritten().GetEpoch() ||
		sent.GetNote() != now.GetNote() || !slices.Equal(sent.GetPurgedNamespaces(), now.GetPurgedNamespaces()) ||
		!slices.Equal(sent.GetImportingNamespaces(), now.GetImportingNamespaces()) ||
		((sent.GetAppliedIndex() != now.GetAppliedIndex() || sent.GetSyncedIndex() != now.GetSyncedIndex()) && r.Subject.Awaited())
}
