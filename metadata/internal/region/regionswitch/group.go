package regionswitch

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// lagMax is the highest lag with which a standby counts as current.
const lagMax = 5 * time.Second

// observedGroup is a group, as far as it matters for a move to one region.
type observedGroup struct {
	id          uint32
	record      group.Record // Zero if the group has none.
	switchover  *atollpb.Promotion
	destination string
	nodes       []group.Node // Those in the destination.
	leaderView  *control.GroupState
	reports     map[string]control.Report
}

func (g observedGroup) inDestination(id string) bool {
	return slices.ContainsFunc(g.nodes, func(n group.Node) bool { return n.Node == id })
}

func (g observedGroup) hasSwitched() bool { return g.inDestination(g.record.Primary.Node) }

// hasArrived reports whether the primary and the whole in-sync set are in the destination. The group's health then doesn't matter.
func (g observedGroup) hasArrived() bool {
	isElsewhere := func(m group.Member) bool { return !g.inDestination(m.Node) }
	return g.hasSwitched() && !slices.ContainsFunc(g.record.InSync, isElsewhere)
}

// memberState returns a member's last heartbeat, or nil if it doesn't answer the metadata leader.
func (g observedGroup) memberState(m group.Member) *atollpb.MemberState {
	for _, state := range g.leaderView.GetMembers() {
		if state.Contact == atollpb.Contact_CONTACT_ANSWERS && group.MemberOf(state.Member) == m {
			return state
		}
	}
	return nil
}

// nodeFault returns why a node can't be relied on, as a sentence without a subject, or "". A standby must be current, and any other
// node in sync.
func (g observedGroup) nodeFault(n group.Node) string {
	state := g.memberState(n.Member)
	switch {
	case state == nil:
		return "doesn't answer the metadata leader"
	case n.Draining:
		return "is draining"
	case state.Stopping:
		return "is shutting down"
	case g.reports[n.Node].GetSyncing():
		return "is in a full sync"
	case state.Unfit != "":
		return "is unfit, because " + state.Unfit
	case slices.Contains(g.record.InSync, n.Member):
		return ""
	case !n.Standby:
		return "is not in sync yet"
	}
	for _, standby := range g.reports[g.record.Primary.Node].GetStandbys() {
		if standby.NodeId != n.Node || !standby.Connected || standby.LagMs == nil {
			continue
		}
		if lag := time.Duration(*standby.LagMs) * time.Millisecond; lag > lagMax {
			return fmt.Sprintf("is %v behind", lag.Round(time.Second))
		}
		return ""
	}
	return "doesn't follow the primary"
}

// successors returns the nodes of the destination that may become the primary.
func (g observedGroup) successors() (ids []string) {
	for _, n := range g.nodes {
		if !n.Follows && g.nodeFault(n) == "" && g.memberState(n.Member).NotCurrent == "" {
			ids = append(ids, n.Node)
		}
	}
	return ids
}

// obstacle returns why the group can't run on the destination's nodes alone yet, or "".
func (g observedGroup) obstacle() string {
	switch {
	case g.hasArrived():
		return ""
	case len(g.record.Nodes) == 0:
		return fmt.Sprintf("group %d waits for its primary to register", g.id)
	case g.record.Witness != "":
		return fmt.Sprintf("group %d is halted (see atoll status)", g.id)
	case g.memberState(g.record.Primary) == nil:
		return fmt.Sprintf("the primary of group %d, node %s, doesn't answer the metadata leader", g.id, g.record.Primary.Node)
	}
	var faults []string
	for _, n := range g.nodes {
		if fault := g.nodeFault(n); fault != "" {
			faults = append(faults, fmt.Sprintf(", node %s %s", n.Node, fault))
		}
	}
	if current := len(g.nodes) - len(faults); current < g.record.MinInSync {
		return fmt.Sprintf("group %d has too few current nodes in region %s (%d, and min-insync is %d)%s",
			g.id, g.destination, current, g.record.MinInSync, strings.Join(faults, ""))
	}
	if g.hasSwitched() || len(g.successors()) > 0 {
		return ""
	}
	for _, n := range g.nodes {
		if why := g.memberState(n.Member).GetNotCurrent(); why != "" && !n.Follows {
			return fmt.Sprintf("group %d has no node in region %s that can take over: node %s %s", g.id, g.destination, n.Node, why)
		}
	}
	return fmt.Sprintf("all current nodes of group %d in region %s are set never to lead", g.id, g.destination)
}
