package membership

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	reportEvery = time.Second           // at least
	reportCheck = 20 * time.Millisecond // how soon a change that isn't the view's is told
)

// Subject is what a Reporter tells of. One goroutine calls it.
type Subject interface {
	// Report returns what can be had at every check, whatever the number of namespaces.
	Report() *atollpb.NodeReport
	// Awaited reports whether writers wait until this node has applied what there is, since it is to become the primary.
	Awaited() bool
	// AddTotals adds what costs a walk over the namespaces.
	AddTotals(r *atollpb.NodeReport)
	// AddUses adds what was used since the last call. Where again is set, what the last call added may not have got there.
	AddUses(r *atollpb.NodeReport, again bool)
}

// Reporter tells the metadata leader what this node has applied, and how it is.
type Reporter struct {
	Subject   Subject
	ClusterID func() string
	Client    *Client
	Views     *tenant.Views
	Log       *slog.Logger
}

// Run reports until ctx ends: at once when the view changes, soon when something else does that a controller waits for, and every second
// anyway.
func (r *Reporter) Run(ctx context.Context) {
	tick := time.NewTicker(reportCheck)
	defer tick.Stop()
	var told *atollpb.NodeReport
	var at, summed time.Time
	failing, begin := false, true // what a leader knows is from before the start
	for ctx.Err() == nil {
		changed := r.Views.Changed()
		report := r.Subject.Report()
		if r.urgent(told, report) || time.Since(at) >= reportEvery {
			if told == nil || time.Since(summed) >= reportEvery { // a change of the view must not cost a walk over the namespaces
				r.Subject.AddTotals(report)
				summed = time.Now()
			} else {
				report.Keys, report.Bytes = told.GetKeys(), told.GetBytes()
			}
			r.Subject.AddUses(report, failing)
			report.UsesBegin, report.TimeMs = begin, time.Now().UnixMilli()
			err := r.Client.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
				_, err := m.Report(ctx, &atollpb.ReportRequest{ClusterId: r.ClusterID(), Report: report})
				return err
			})
			at, told = time.Now(), report // after an error it is told again in a second
			begin = begin && err != nil
			if err != nil && ctx.Err() == nil && !failing {
				r.Log.Warn("can't report to the metadata service", "err", err)
			}
			failing = err != nil
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-tick.C:
		}
	}
}

// urgent reports whether somebody may be waiting for the difference between two reports.
func (r *Reporter) urgent(told, now *atollpb.NodeReport) bool {
	return told == nil || told.GetViewRevision() != now.GetViewRevision() || told.GetState() != now.GetState() ||
		told.GetQuiescedRevision() != now.GetQuiescedRevision() || told.GetWritten().GetEpoch() != now.GetWritten().GetEpoch() ||
		told.GetNote() != now.GetNote() || !slices.Equal(told.GetPurgedNamespaces(), now.GetPurgedNamespaces()) ||
		!slices.Equal(told.GetImportingNamespaces(), now.GetImportingNamespaces()) ||
		((told.GetAppliedIndex() != now.GetAppliedIndex() || told.GetSyncedIndex() != now.GetSyncedIndex()) && r.Subject.Awaited())
}
