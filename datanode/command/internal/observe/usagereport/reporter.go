// Package usagereport builds the reports in which a data node tells the metadata leader how its namespaces and tokens are
// used, and warns about soft limits. Activity marks a namespace, so the cost of a report depends on the active
// namespaces and not on all of them.
package usagereport

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

const (
	// usesMax is the maximum number of tokens, and of namespaces, in one report.
	usesMax = 1000
	// finalUsesMax is how many more may be those of namespaces that have become idle.
	finalUsesMax = 4000
	// shardsPerUse is the number of shards that count as one more namespace towards finalUsesMax.
	shardsPerUse = 8
	// usageEvery is the minimum interval between two reports, and thus the shortest period over which rates are
	// measured.
	usageEvery = 900 * time.Millisecond
	// Each usage report repeats some unchanged namespaces in rotation. steadyStep is their usual number. After a start
	// or a call of Reporter.ResendAll, the number is catchUpStep until all namespaces were reported.
	steadyStep, catchUpStep = 200, 1000
	// changedUsesMax leaves room for the rotation, without which a new leader would never learn of a busy node's idle namespaces.
	changedUsesMax = usesMax - steadyStep
	// eventEvery is the minimum interval between two warnings about the same soft limit of a namespace.
	eventEvery = time.Minute
)

// Reporter builds this node's reports on the usage of tokens and namespaces. A report contains what has changed since the
// last one. It also repeats a limited number of unchanged namespaces in rotation, because the metadata leader that
// receives the reports may have changed. A Reporter is not safe for concurrent use.
type Reporter struct {
	GroupID func() uint32 // Returns the node's group. If it is nil, the group owns every namespace.

	node       Node
	began      time.Time       // The start of the time that the first report covers.
	at         time.Time       // The time of the last report.
	covered    time.Duration   // See CoveredDuration.
	cursor     uint64          // The ID of the last namespace that the rotation has reached.
	catchingUp bool            // The rotation uses catchUpStep until it has covered all namespaces.
	sent       []*Namespace    // The namespaces in the last report, apart from the rotation.
	sentPacked map[uint64]bool // Likewise, the IDs of the packed ones.
	backlog    backlog
	view       *tenant.View // That of the last report.
	load       nodeLoad
}

// Node gives a Reporter access to the namespaces of a node.
type Node struct {
	Queue *Queue
	// Find returns a namespace in one of its two forms. Both are nil if it has not been used on this node.
	Find func(id uint64) (*Namespace, *Packed)
	Open func(id uint64) *Namespace // Unpacks or creates the Namespace if necessary.
	// AfterReport is called at the end of each report, and may pack idle namespaces.
	AfterReport func()
	Process     func() Process
	Log         *slog.Logger // Receives the warnings about soft limits.
}

// NewReporter returns a Reporter for a node.
func NewReporter(n Node) *Reporter { return &Reporter{node: n, catchingUp: true} }

// Collect returns the next report, with at most 1,000 tokens and 1,000 namespaces, besides those that have become idle. The rest
// follows in later reports. It returns nothing if the last report is less than 900 ms old.
func (r *Reporter) Collect(v *tenant.View, data *store.Store, now time.Time) (tokens []*atollpb.TokenUse, namespaces []*atollpb.NamespaceUse) {
	elapsed := now.Sub(r.at)
	if r.covered = 0; elapsed < usageEvery || v == nil || data == nil {
		return nil, nil
	}
	if r.covered = elapsed; r.at.IsZero() {
		r.covered, r.began = usageEvery, now.Add(-usageEvery)
	}
	r.at = now
	r.node.Queue.Clock.Advance(now.Sub(r.began), r.epoch(v))
	defer r.node.AfterReport()
	r.markChangedRecords(v)
	r.sent = nil
	r.sentPacked = nil
	p := &report{view: v, data: data, now: now, elapsed: elapsed}
	r.addMarked(p)
	r.addBacklog(p)
	r.load.update(now, r.node.Process(), p.loaded, func(u *atollpb.NamespaceUse) bool {
		return u.NamespaceId != v.Cluster().GetDefaultNamespaceId() || u.Keys > 0 // Admins and health checks are in the default namespace.
	})
	return r.appendNextInRotation(v, data, p.tokens, p.namespaces)
}

// markChangedRecords marks the used namespaces that were deleted, or may have new limits, since the last report.
func (r *Reporter) markChangedRecords(v *tenant.View) {
	last := cmp.Or(r.view, v)
	r.view = v
	for record := range v.DifferingNamespaces(last) {
		if now := v.Namespace(record.ID); now != nil && !now.Deleted() && now.ModifiedRevision == record.ModifiedRevision {
			continue
		}
		if st, packed := r.node.Find(record.ID); st != nil || packed != nil {
			r.node.Open(record.ID).MarkForReport()
		}
	}
}

// NodeLoad returns the load of the node as of the last report that Collect has built, or nil before the first.
func (r *Reporter) NodeLoad() *atollpb.NodeLoad { return proto.CloneOf(r.load.last) }

// CoveredDuration returns the time that the activity in the last result of Collect covers, or 0 if that call collected nothing.
func (r *Reporter) CoveredDuration() time.Duration { return r.covered }

// appendNextInRotation appends the next namespaces of the rotation, in the order of their IDs, whether or not they have changed.
func (r *Reporter) appendNextInRotation(v *tenant.View, data *store.Store, tokens []*atollpb.TokenUse, namespaces []*atollpb.NamespaceUse) ([]*atollpb.TokenUse, []*atollpb.NamespaceUse) {
	left := steadyStep
	if r.catchingUp {
		left = catchUpStep
	}
	namespacesMax := max(usesMax, len(namespaces)+steadyStep)
	tokensMax := max(usesMax, len(tokens)+steadyStep)
	start := r.cursor
	for ns := range v.NamespacesAfter(r.cursor) {
		if left == 0 || len(namespaces) >= namespacesMax || len(tokens) >= tokensMax {
			return tokens, namespaces
		}
		if left--; ns.Sharded() && !ns.Deleted() { // Its shards may have changed without any activity. Empty ones are reported too.
			r.node.Open(ns.ID).MarkForReport()
		}
		if st, packed := r.node.Find(ns.ID); st != nil {
			var complete bool
			tokens, complete = st.appendTokenUsage(v, tokens, true, tokensMax)
			// If the tokens of the first namespace don't fit, they may never do so. It reports a random part of them in each rotation.
			if !complete && r.cursor != start {
				return tokens, namespaces
			}
			if st.reported.use != nil && st.reported.at != r.at.UnixMilli() {
				use := proto.CloneOf(st.reported.use) // Reuse the last reported rates. Any change to them was already reported.
				if !ns.Sharded() {
					use.Keys, use.Bytes, _ = r.sizes(ns, data)
				}
				st.reportUnshardable(use)
				namespaces = append(namespaces, use)
				if use.Keys != st.reported.use.Keys || use.Bytes != st.reported.use.Bytes { // Changed by expiry or replication.
					st.MarkForReport()
				}
			}
		} else if keys, bytes, _ := r.sizes(ns, data); (keys > 0 || bytes > 0 || packed != nil) && !r.sentPacked[ns.ID] {
			if exceedsSoftSize(ns, keys, bytes) {
				r.node.Open(ns.ID).MarkForReport() // The next report lists and logs the limit.
			}
			use := &atollpb.NamespaceUse{NamespaceId: ns.ID, Keys: keys, Bytes: bytes}
			if packed != nil {
				tokens = packed.describe(use, tokens, v, &r.node.Queue.Clock)
			}
			namespaces = append(namespaces, use)
		}
		r.cursor = ns.ID
	}
	r.cursor, r.catchingUp = 0, false
	return tokens, namespaces
}

// ResendAll starts reporting everything again. Call it when the receiver may have missed or lost earlier reports.
func (r *Reporter) ResendAll() {
	r.catchingUp, r.cursor = true, 0
	for _, st := range r.sent {
		if st.reported.packed {
			r.backlog.add(st.ID, unreported{})
			continue
		}
		st.reported.use = nil
		st.MarkForReport()
	}
	for id := range r.sentPacked {
		r.backlog.add(id, unreported{})
	}
	r.sent = nil
	r.sentPacked = nil
}
