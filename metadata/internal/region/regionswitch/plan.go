package regionswitch

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/voting/suffrage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// reasonsMax bounds the reasons in one message.
const reasonsMax = 4

// plan is the progress of a switch, and what the leader does next.
type plan struct {
	adminapi.RegionSwitch
	switchovers []switchover
	command     raftfsm.Command // May be nil.
}

type switchover struct {
	group      uint32
	successors []string // Not empty.
}

// planRound decides the next step of the cluster's switch. It calls servers only once the groups are done, because that can be slow.
func planRound(cluster *atollpb.ClusterInfo, groups []observedGroup, servers func() []suffrage.Server) plan {
	switching := cluster.Regions.Switching
	if switching.Aborting { // A group without a record has nothing to undo.
		groups = slices.DeleteFunc(slices.Clone(groups), func(g observedGroup) bool { return len(g.record.Nodes) == 0 })
	}
	next := plan{RegionSwitch: adminapi.RegionSwitch{
		Target: switching.Target, BegunAt: time.UnixMilli(switching.BegunMs).UTC(), Aborting: switching.Aborting, Groups: len(groups),
	}}
	moving := next.planSwitchovers(groups)
	obstacles := groupObstacles(groups)
	switch {
	case len(obstacles) > 0:
		next.Step = adminapi.SwitchStepInSync
		next.WaitsFor = summarize(obstacles)
		if !switching.Aborting { // Don't spread the primaries over both regions for a switch that may not end.
			next.switchovers = nil
		}
	case len(moving) > 0:
		next.Step = adminapi.SwitchStepPrimaries
		next.WaitsFor = summarize(moving)
	default:
		next.planVotes(cluster, servers())
	}
	return next
}

// planSwitchovers returns a description of each group whose primary has yet to change.
func (p *plan) planSwitchovers(groups []observedGroup) (moving []string) {
	for _, g := range groups {
		if g.hasSwitched() {
			p.SwitchedGroups++
		}
		if g.hasSwitched() && g.switchover == nil {
			continue
		}
		text := fmt.Sprintf("group %d is changing its primary", g.id)
		if failure := g.leaderView.GetLast().GetFailed(); failure != "" {
			text += fmt.Sprintf(" (at the last attempt, %s)", failure)
		}
		moving = append(moving, text)
		if g.switchover == nil && g.obstacle() == "" {
			p.switchovers = append(p.switchovers, switchover{g.id, g.successors()})
		}
	}
	return moving
}

func (p *plan) planVotes(cluster *atollpb.ClusterInfo, servers []suffrage.Server) {
	destination := region.Destination(cluster)
	revision := cluster.Regions.Switching.Revision
	if suffrage.IsSettled(servers) {
		p.Step = adminapi.SwitchStepFinish
		p.WaitsFor = "the other region is leaving the in-sync sets"
		p.command = &raftfsm.FinishRegionSwitch{SwitchRevision: revision}
		return
	}
	p.Step = adminapi.SwitchStepVoters
	p.WaitsFor = fmt.Sprintf("the metadata nodes of region %s are becoming the voters", destination)
	if obstacles := voterObstacles(servers, destination); len(obstacles) > 0 {
		p.WaitsFor = summarize(obstacles)
	} else if region.Voting(cluster) != destination {
		p.command = &raftfsm.MoveRegionVotes{SwitchRevision: revision}
	}
}

func groupObstacles(groups []observedGroup) (obstacles []string) {
	for _, g := range groups {
		if obstacle := g.obstacle(); obstacle != "" {
			obstacles = append(obstacles, obstacle)
		}
	}
	return obstacles
}

func voterObstacles(servers []suffrage.Server, destination string) []string {
	if suffrage.HasCurrentMajority(servers) {
		return nil
	}
	failed := serverIDs(servers, func(s suffrage.Server) bool { return s.Wanted && !s.Current })
	if len(failed) == 0 {
		return []string{fmt.Sprintf("region %s has no metadata node", destination)}
	}
	return []string{fmt.Sprintf("region %s has too few current metadata nodes for a majority (down, behind or out of disk space: %s)", destination, strings.Join(failed, ", "))}
}

func serverIDs(servers []suffrage.Server, matches func(suffrage.Server) bool) (ids []string) {
	for _, s := range servers {
		if matches(s) {
			ids = append(ids, s.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

func summarize(reasons []string) string {
	if len(reasons) <= reasonsMax {
		return strings.Join(reasons, "; ")
	}
	return fmt.Sprintf("%s; and %d more groups", strings.Join(reasons[:reasonsMax], "; "), len(reasons)-reasonsMax)
}
