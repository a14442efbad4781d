package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	formatReportTimeout = 2 * time.Second  // How long a follower waits for the leader's reply to its format version.
	behindLogFirst      = 30 * time.Second // Delay of the first warning about nodes that block the format upgrade.
	behindLogEvery      = 10 * time.Minute
)

// Behind is a node that prevents raising the cluster's format version. Either the node runs a release that doesn't
// support the newest version, or the node is down and could come back with such a release.
type Behind struct {
	NodeID string
	Role   atollpb.NodeRole
	Format uint64 // The newest version that the node supports, or 0 if it has not reported to this leader recently.
}

// formatReport is the newest format version that a metadata node supports, and when the node reported it.
type formatReport struct {
	format uint64
	holds  bool // See Config.UpgradeHold.
	at     time.Time
}

// Behind returns the nodes that block raising the format version, as the leader knows them. If there are none, the
// cluster has the newest version that this program supports, or will have it within seconds unless the upgrade is held.
// On a follower, the call also reports this node's version to the leader.
func (c *Controller) Behind(ctx context.Context) ([]Behind, error) {
	state := c.node.State()
	if state.Format() >= rpc.FormatNewest {
		return nil, nil
	}
	if _, ok := c.leaderTerm(); ok {
		list, _ := c.outdatedNodes(state)
		return list, nil
	}
	leader, _, err := c.node.LeaderClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.TimeoutScale.Scale(formatReportTimeout))
	defer cancel()
	id, _, _ := c.node.Leader()
	r, err := leader.ReadIndex(ctx, &atollpb.ReadIndexRequest{
		ClusterId: c.node.ClusterID(), VoterId: c.node.NodeID(), FormatVersion: rpc.FormatNewest, UpgradeHold: c.config.UpgradeHold,
	})
	if err != nil {
		return nil, fmt.Errorf("this node's format version could not be reported to the leader: %w: %w", consensus.ErrNoLeader, err)
	}
	var list []Behind
	// A leader of an earlier release doesn't list itself, nor other nodes of its release. The first release reports no version.
	if r.FormatVersion < rpc.FormatNewest {
		list = append(list, Behind{id, atollpb.NodeRole_NODE_ROLE_META, max(r.FormatVersion, 1)})
	}
	for _, b := range r.Behind {
		list = append(list, Behind{b.NodeId, b.Role, b.FormatVersion})
	}
	return list, nil
}

// HandleReadIndex implements the Consensus.ReadIndex RPC. Followers also use that RPC to tell the leader which format
// version they support, and to learn which nodes still need an upgrade.
func (c *Controller) HandleReadIndex(ctx context.Context, r *atollpb.ReadIndexRequest) (*atollpb.ReadIndexResponse, error) {
	response, err := c.node.HandleReadIndex(ctx, r)
	if err != nil || r.VoterId == "" {
		return response, err
	}
	response.FormatVersion = rpc.FormatNewest
	if _, ok := c.leaderTerm(); !ok {
		return response, nil
	}
	c.mu.Lock()
	c.formats[r.VoterId] = formatReport{r.FormatVersion, r.UpgradeHold, time.Now()}
	c.mu.Unlock()
	list, _ := c.outdatedNodes(c.node.State())
	for _, b := range list {
		response.Behind = append(response.Behind, &atollpb.FormatOf{NodeId: b.NodeID, Role: b.Role, FormatVersion: b.Format})
	}
	return response, nil
}

// outdatedNodes returns the nodes of state that have not recently reported support for the newest format version. This node
// must be the leader.
//
// A hold can't be stored in the metadata, which the earlier release must still read. Instead it arrives in the same report as the
// node's version. So a node that holds the upgrade is either in the list or sets held, also just after an election.
func (c *Controller) outdatedNodes(state *raftfsm.State) (list []Behind, held bool) {
	held = c.config.UpgradeHold
	add := func(id string, role atollpb.NodeRole, format uint64) {
		if format < rpc.FormatNewest {
			list = append(list, Behind{id, role, format})
		}
	}
	// A voter that is being added or removed is only in the metadata or only in Raft's configuration, so take both.
	voters := map[string]bool{}
	for _, m := range state.Cluster().GetMetadataNodes() {
		voters[m.Id] = true
	}
	for _, v := range c.node.Status().Voters {
		voters[v.ID] = true
	}
	delete(voters, c.node.NodeID())
	c.mu.Lock()
	for _, id := range slices.Sorted(maps.Keys(voters)) {
		t := c.formats[id]
		held = held || t.holds
		if time.Since(t.at) > c.livenessTimeout() {
			t.format = 0
		}
		add(id, atollpb.NodeRole_NODE_ROLE_META, t.format)
	}
	c.mu.Unlock()
	for _, r := range c.localReports(&atollpb.ReportsRequest{}) {
		held = held || r.UpgradeHold
		switch {
		case !r.Live || r.State == atollpb.NodeState_NODE_STATE_UNSPECIFIED:
			add(r.NodeId, atollpb.NodeRole_NODE_ROLE_DATA, 0)
		default: // The first release supports version 1 and doesn't report it.
			add(r.NodeId, atollpb.NodeRole_NODE_ROLE_DATA, max(r.FormatVersion, 1))
		}
	}
	return list, held
}

// runFormatUpgrade raises the cluster's format version once every node supports the newest one. A follower periodically
// reports its version to the leader, and the leader proposes the change.
func (c *Controller) runFormatUpgrade(ctx context.Context) {
	report := func() {
		if !canRaiseFormat(c.node.State()) {
			return
		}
		if _, err := c.Behind(ctx); err != nil {
			c.log.Debug("can't report the format version to the leader", "err", err)
		}
	}
	loop := leadership.Loop{Node: c.loopNode(), Interval: tick, Follow: report}
	loop.Run(ctx, func(term *leadership.Term) {
		for term.Next() {
			state := c.node.State()
			if canRaiseFormat(state) {
				c.raiseFormat(ctx, term.Number, state)
			}
		}
	})
}

// canRaiseFormat reports whether the cluster exists, and this program supports a later format version than it has.
func canRaiseFormat(state *raftfsm.State) bool {
	return state.Cluster() != nil && state.Format() < rpc.FormatNewest
}

// raiseFormat proposes the newest format version if every node supports it and none holds the upgrade. The command lists the
// nodes that were checked, and the state machine refuses the command if another node has registered in the meantime.
func (c *Controller) raiseFormat(ctx context.Context, term uint64, state *raftfsm.State) {
	list, held := c.outdatedNodes(state)
	c.logOutdatedNodes(state, list)
	if len(list) > 0 || held {
		return
	}
	command := RaiseFormatCommand(state)
	if _, err := c.node.RaiseFormat(ctx, term, command); c.succeededOrLog(ctx, command, err) {
		c.log.Warn("the cluster's format version is raised: earlier programs can't run its nodes any more", "was", state.Format(), "is", rpc.FormatNewest)
	}
}

// RaiseFormatCommand returns the command that raises the format version to the newest. The caller must have checked the nodes
// after it has read state.
func RaiseFormatCommand(state *raftfsm.State) *raftfsm.RaiseFormat {
	command := &raftfsm.RaiseFormat{Version: rpc.FormatNewest, ClusterRevision: state.Cluster().ModifiedRevision}
	for n := range state.Nodes() {
		command.Nodes = append(command.Nodes, raftfsm.AskedOf(n))
	}
	return command
}

// logOutdatedNodes periodically logs the nodes that block the format upgrade.
func (c *Controller) logOutdatedNodes(state *raftfsm.State, list []Behind) {
	ids := make([]string, len(list))
	for i, b := range list {
		ids[i] = b.NodeID
	}
	now := time.Now()
	if !slices.Equal(ids, c.behindIDs) {
		c.behindIDs, c.behindAt = ids, now.Add(behindLogFirst)
	}
	if len(list) == 0 || now.Before(c.behindAt) {
		return
	}
	c.behindAt = now.Add(behindLogEvery)
	c.log.Warn("some features wait for nodes that run an earlier program or are down: upgrade, start or remove them",
		"format_version", state.Format(), "next", rpc.FormatNewest, "nodes", strings.Join(ids, " "))
}
