package promotion

import (
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Voters with older disks usually elect a leader, which then meets a node with newer metadata (package witness). But if the disks are from
// before a switch, their nodes take themselves for standbys. So do the real standbys, and no leader is ever elected.
//
// A majority of the voters has stored each committed entry. So if a node has a committed revision that most voters' logs don't reach,
// those have lost it. Every node without a leader checks that, and then refuses requests with the reason.
//
// The old log can't be continued without a leader. The recovery is therefore a promotion of the region that should be active, in which
// the other regions take part too: they give their Raft logs, and their data nodes are candidates. A group whose longest log is on a
// standby has its primary there until an active node has caught up.

const rollbackCheckEvery = time.Second

// rollback is the evidence that the voters have older disks.
type rollback struct {
	newest *node   // It has the newest metadata.
	older  []*node // The voters that lack it, which are most of them.
	region string  // Theirs.
}

// CheckNoRollback returns a *raftfsm.Error if this node has no leader because the voters have older disks. It names no node, because the
// caller may not be authenticated.
func (c *Coordinator) CheckNoRollback() error {
	if _, _, hasLeader := c.Node.Leader(); hasLeader || c.rollback.Load() == nil {
		return nil
	}
	return &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: lineage.OutdatedField, Message: "the metadata service has no leader, " +
		"because the active region has started from older disks, and other nodes have newer metadata: start all nodes, and run atoll meta recover"}
}

// Run looks for a rollback whenever this node has no leader, until ctx ends.
func (c *Coordinator) Run(ctx context.Context) {
	var known newestCluster
	for retry.Sleep(ctx, rollbackCheckEvery) {
		found := c.findRollback(ctx, &known)
		if before := c.rollback.Swap(found); before == nil && found != nil {
			c.Log.Error("the voters have older disks, and can't elect a leader: see atoll status", "region", found.region,
				"newest_node", found.newest.id, "newest_revision", found.newest.answer.Claim.Revision)
		}
	}
}

// newestCluster remembers a cluster's record, so that a view is fetched only once.
type newestCluster struct {
	claim   *lineage.Claim
	cluster *atollpb.ClusterInfo
}

func (c *Coordinator) findRollback(ctx context.Context, known *newestCluster) *rollback {
	if _, _, hasLeader := c.Node.Leader(); hasLeader || c.Node.Successor() != nil {
		return nil
	}
	local, err := c.LocalState()
	if err != nil || !feature.Regions.EnabledAt(local.Format()) || len(local.Regions()) < 2 {
		return nil
	}
	nodes := nodesIn(&atollpb.ViewFrame{Cluster: local.Cluster(), Nodes: slices.Collect(local.Nodes())})
	c.inspectAll(ctx, nodes, &atollpb.InspectRequest{})
	newest := newestNode(local.Cluster().ClusterId, nodes)
	if newest == nil {
		return nil
	}
	if committed := c.Node.Committed(); lineage.Compare(committed.Claim(), newest.answer.Claim) == lineage.Same {
		*known = newestCluster{committed.Claim(), committed.Cluster()}
	}
	if lineage.Compare(known.claim, newest.answer.Claim) != lineage.Same {
		answer, err := c.fetchView(ctx, newest)
		if err != nil {
			return nil
		}
		*known = newestCluster{answer.Claim, answer.Frame.Cluster}
	}
	older := c.olderVoters(ctx, known.cluster, nodes)
	if older == nil {
		return nil
	}
	return &rollback{newest: newest, older: older, region: region.Voting(known.cluster)}
}

// olderVoters returns the voters whose logs lack the newest revision that one of the nodes has answered with. It returns nil unless they are
// a majority, and no metadata node has a leader. It asks after those answers, so a log that was merely growing meanwhile doesn't count.
func (c *Coordinator) olderVoters(ctx context.Context, cluster *atollpb.ClusterInfo, answered []*node) []*node {
	newest := newestNode(cluster.ClusterId, answered)
	if newest == nil {
		return nil
	}
	listed := nodesIn(&atollpb.ViewFrame{Cluster: cluster})
	var addrs []string
	for _, n := range listed {
		isSilent := func(asked *node) bool { return asked.metadata && asked.addr == n.addr && asked.answer == nil }
		if !slices.ContainsFunc(answered, isSilent) {
			addrs = append(addrs, n.addr)
		}
	}
	return findOlderVoters(cluster, newest.answer.Claim.Revision, c.Succession.Describe(ctx, addrs))
}

// findOlderVoters is olderVoters with the descriptions of the logs, by address.
func findOlderVoters(cluster *atollpb.ClusterInfo, revision uint64, logs map[string]*atollpb.SuccessionVote) (older []*node) {
	// While the votes move, the former voters may have committed the revision, and may elect a leader when they are back.
	if cluster.GetRegions().GetSwitching() != nil && len(logs) < len(cluster.MetadataNodes) {
		return nil
	}
	voters := 0
	for _, n := range nodesIn(&atollpb.ViewFrame{Cluster: cluster}) {
		log := logs[n.addr]
		if log.GetLeader() != "" {
			return nil
		}
		if n.region != region.Voting(cluster) {
			continue
		}
		voters++
		if log.GetNode() == n.id && log.LogId == lineage.RaftLogID(cluster) && log.LastIndex < revision {
			older = append(older, n)
		}
	}
	if 2*len(older) <= voters {
		return nil
	}
	return older
}
