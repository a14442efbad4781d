package control

import (
	"context"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// UsageHistory returns the last hour of a namespace's usage, oldest first. It is empty if the leader runs an earlier release.
func (c *Controller) UsageHistory(ctx context.Context, namespaceID uint64) ([]*atollpb.UsagePoint, error) {
	response, err := c.requestReportsFromLeader(ctx, &atollpb.ReportsRequest{HistoryOf: namespaceID})
	return response.GetHistory(), err
}

func (c *Controller) localPastUsage(id uint64) []*atollpb.UsagePoint {
	state := c.node.State()
	n := state.Namespace(id)
	if n == nil {
		return nil
	}
	return c.namespacePoints(state, n, pastusage.Period{Span: pastusage.Span, Step: pastusage.Step})
}

func (c *Controller) namespacePoints(state *raftfsm.State, n *atollpb.Namespace, period pastusage.Period) []*atollpb.UsagePoint {
	now := time.Now()
	var recent pastusage.Recent
	if period.Step == pastusage.Step {
		c.mu.Lock()
		recent = pastusage.Recent{Writer: c.recorder.Writer(), Points: c.pastUsage.Points(now, c.pastUsageQuery(state, n, now))}
		c.mu.Unlock()
	}
	return c.archive.Points(now, pastusage.SubjectOf(n), period, recent)
}

// pastUsageQuery returns what the store of past usage needs to know about a namespace. The caller must hold mu.
func (c *Controller) pastUsageQuery(state *raftfsm.State, n *atollpb.Namespace, now time.Time) pastusage.Query {
	g := state.OwnerGroup(n)
	var moved time.Time
	if past := n.Placement.GetPast(); len(past) > 0 {
		moved = time.UnixMilli(past[len(past)-1].UntilMs)
	}
	size := c.reportedNamespaceSize(n, g.GetPrimary())
	if placement.Sharded(n) { // The reports of any group may cover a step.
		size, moved = c.reportedSizeOfShards(state, n, "", nil), now
	}
	return pastusage.Query{
		ID: n.Id, Created: time.UnixMilli(n.CreatedMs), Primary: g.GetPrimary(), Members: g.GetReplicas(), Size: size, Moved: moved,
	}
}

// reportedNamespaceSize returns the size of a namespace that its primary has last reported, or nil if that is unknown. The caller must
// hold mu.
func (c *Controller) reportedNamespaceSize(n *atollpb.Namespace, primary string) *pastusage.Size {
	uses := c.reports[primary].uses
	use := uses.forNamespace(n.Id)
	// Nodes don't report namespaces that were always empty. But a namespace that is older than the node's first report
	// may also be missing because the node has not listed it yet.
	if use == nil && (uses == nil || n.CreatedMs < uses.since.UnixMilli()) {
		return nil
	}
	if use.GetKeys() == 0 && n.Placement.GetPlacedBy() != 0 { // The zero may be from before the move to this group.
		return nil
	}
	return &pastusage.Size{Keys: use.GetKeys(), Bytes: use.GetBytes()}
}

// reportedSizeOfShards is reportedNamespaceSize for a sharded namespace. latest replaces what is stored for one node.
func (c *Controller) reportedSizeOfShards(state *raftfsm.State, n *atollpb.Namespace, node string, latest *atollpb.NamespaceUse) *pastusage.Size {
	_, total := sumShards(n, func(group uint32) *atollpb.NamespaceUse {
		if primary := state.Group(group).GetPrimary(); primary != node {
			return c.reports[primary].uses.forNamespace(n.Id)
		}
		return latest
	})
	if total == nil {
		return nil
	}
	return &pastusage.Size{Keys: total.Keys, Bytes: total.Bytes}
}

// addToPastUsage records what a report says about one namespace. group is the reporting node's group. The caller must hold
// mu, and must not have stored the use yet.
func (c *Controller) addToPastUsage(state *raftfsm.State, group *atollpb.Group, r *atollpb.NodeReport, use *atollpb.NamespaceUse, now time.Time) {
	sample := pastusage.Sample{Activity: use.Activity, Size: pastusage.Size{Keys: use.Keys, Bytes: use.Bytes}}
	// Looking up the namespace is the main cost of a report. A replica's sample needs it only to start a series, and the
	// owner's only after a change of the metadata.
	known, found := c.pastUsage.Lookup(now, use.NamespaceId)
	here := pastusage.Placement{Revision: state.Revision(), Group: group.GetId()}
	isNew, isPrimary := !found, r.NodeId == group.GetPrimary()
	if isPrimary && known == here && use.Keys > 0 {
		sample.Owner = true
	} else if isNew || isPrimary {
		n := state.Namespace(use.NamespaceId)
		switch {
		case n == nil:
			return
		case placement.Sharded(n):
			if isNew {
				sample.Before = c.reportedSizeOfShards(state, n, "", nil)
			}
			if size := c.reportedSizeOfShards(state, n, r.NodeId, use); size != nil {
				sample.Size, sample.Owner = *size, true
			} else if isNew { // The series would begin with the size of a part.
				return
			}
		default:
			if isNew {
				sample.Before = c.reportedNamespaceSize(n, state.OwnerGroup(n).GetPrimary())
			}
			// The target of a move reports the size as zero until its view shows that it is the owner.
			sample.Owner = isPrimary && placement.Owner(n.Placement) == group.Id &&
				(use.Keys > 0 || n.Placement.GetPlacedBy() == 0 || r.ViewRevision >= n.ModifiedRevision)
			if sample.Owner {
				sample.Placement = here
			}
		}
	}
	c.pastUsage.Add(now, use.NamespaceId, sample)
}
