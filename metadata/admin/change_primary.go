package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

type changePrimaryInput struct {
	GroupInput
	ChangeParams
	TrialParams
	Body adminapi.Promote
}

func (a *api) changePrimary(ctx context.Context, in *changePrimaryInput) (*reply[adminapi.PromoteReply], error) {
	state := callerOf(ctx).state
	g, err := in.groupOf(state)
	if err != nil {
		return nil, err
	}
	if in.Body.Insist && !in.Body.AcceptLoss {
		return nil, newProblem(adminapi.CodeInvalid, "insist requires accept_loss: set both to force a failover that may lose writes, or omit insist")
	}
	o, target, lost := a.proposeOptions(ctx, in.ChangeParams), in.Body.Target, uint64(0)
	// a retry gets the remembered result, whatever the group's state is now
	if _, repeated := state.LookupRequest(o.RequestID, o.Digest); !repeated || in.DryRun {
		if target, lost, err = a.chooseSuccessor(ctx, g, in.Body); err != nil {
			return nil, err
		}
	}
	if in.DryRun {
		if err := a.checkPrimaryChange(ctx, target, in.Body.AcceptLoss); err != nil {
			return nil, err
		}
		change := adminapi.Change{Revision: state.Revision(), DryRun: true}
		return &reply[adminapi.PromoteReply]{adminapi.PromoteReply{Change: change, Target: target, Group: groupJSON(g), LostEntries: lost, LostUnknown: in.Body.AcceptLoss}}, nil
	}

	result, err := a.Control.Promote(ctx, target, in.Body.AcceptLoss, o)
	if err != nil {
		p := a.writeErrorToProblem(err)
		if refusal, ok := errors.AsType[*raftfsm.Error](err); ok && refusal.Field == "node" {
			p.Errors[0].Location = "body.target"
		}
		return nil, p
	}
	if state, err = a.stateAt(ctx, result.Revision); err != nil {
		return nil, err
	}

	out := adminapi.PromoteReply{Group: groupJSON(state.Group(in.ID)), LostEntries: lost, LostUnknown: in.Body.AcceptLoss}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.PromoteReply]{out}, nil
}

// checkPrimaryChange makes the checks of the controller and of the state machine, and changes nothing.
func (a *api) checkPrimaryChange(ctx context.Context, target string, acceptLoss bool) error {
	if a.PlanPromotion == nil {
		return newProblem(adminapi.CodePrecondition, "this server has no dry run of a change of primary")
	}
	command, err := a.PlanPromotion(ctx, target, acceptLoss, a.proposeOptions(ctx, ChangeParams{}))
	if err != nil {
		return a.toProblem(err)
	}
	_, _, err = a.proposeOrDryRun(ctx, command, ChangeParams{}, TrialParams{DryRun: true})
	return err
}

// chooseSuccessor chooses the replica to make primary, or validates the replica that the request names. It returns that replica
// and the number of log entries known to be lost, or an error if the replica should not become primary. It doesn't
// repeat the checks that the state machine and the controller make.
func (a *api) chooseSuccessor(ctx context.Context, g *atollpb.Group, in adminapi.Promote) (target string, lost uint64, err error) {
	if other := callerOf(ctx).state.GroupOfNode(in.Target); other.GetId() != g.Id && raftfsm.HasMember(other, in.Target) {
		return "", 0, newProblem(adminapi.CodePrecondition, "node %q is in group %d, not in group %d", in.Target, other.Id, g.Id)
	}
	read := a.Control.Reports
	if in.AcceptLoss { // fetch fresh reports, to count the most recent writes too
		read = a.Control.ReportsNow
	}
	reports, err := a.readReports(ctx, read)
	if err != nil {
		return "", 0, err
	}
	for id, r := range reports {
		if callerOf(ctx).state.Node(id).GetIncarnation() != r.Incarnation { // a report from the node's former data directory
			delete(reports, id)
		}
	}
	c := candidates{g, reports}
	if target = in.Target; target == "" {
		target = c.bestReplica(!in.AcceptLoss, nil)
		if !in.AcceptLoss {
			target = cmp.Or(c.bestReplica(true, a.unreadyMembers(ctx, g.Id)), target)
		}
		if target == "" {
			return "", 0, newProblem(adminapi.CodePrecondition, "group %d has no node that can become primary: %s%s", g.Id, c.describeInSyncSet(),
				c.describeStandbys(callerOf(ctx).state, in.AcceptLoss))
		}
	}
	if target == g.Primary || !slices.Contains(g.Replicas, target) {
		return target, 0, nil
	}
	if in.AcceptLoss {
		lost = c.countMissingEntries(target)
		if !in.Insist {
			err = c.checkForcedFailover(target)
		}
	} else {
		err = c.checkSwitchover(target)
	}
	if err != nil {
		p := newProblem(adminapi.CodePrecondition, "%s", err.Error())
		p.Errors = []adminapi.ProblemField{{Message: err.Error(), Location: "body.target"}}
		return "", 0, p
	}
	return target, lost, nil
}

// unreadyMembers returns the nodes that the metadata leader would not choose for a switchover now. It returns none if the leader can't be
// asked, because the leader checks the target again before it stops the primary.
func (a *api) unreadyMembers(ctx context.Context, id uint32) (nodes []string) {
	known, err := a.Control.Group(ctx, id)
	if err != nil {
		return nil
	}
	for _, m := range known.GetMembers() {
		if m.NotCurrent != "" || m.Unfit != "" || m.Stopping {
			nodes = append(nodes, m.NodeId)
		}
	}
	return nodes
}

// candidates holds a group and its nodes' status reports, from which the next primary is chosen.
type candidates struct {
	group   *atollpb.Group
	reports map[string]control.Report
}

// logEnd returns the end of a node's log according to its status report. ok is false if the node has no data, or if its
// log doesn't have the group's current history id.
func (c candidates) logEnd(id string) (at group.Position, ok bool) {
	w := c.reports[id].GetWritten()
	return group.Position{Epoch: w.GetEpoch(), Index: w.GetIndex()}, w.GetHistoryId() != "" && w.GetHistoryId() == c.group.HistoryId
}

func (c candidates) isLive(id string) bool {
	r, ok := c.reports[id]
	return ok && r.Live && r.State != atollpb.NodeState_NODE_STATE_UNSPECIFIED
}

// later reports whether log position a is later than b.
func later(a, b group.Position) bool {
	return a.Epoch > b.Epoch || a.Epoch == b.Epoch && a.Index > b.Index
}

// bestReplica returns the live, serving replica with the most recent log, or "" if there is none. If lossless is set, the
// replica must be certain to have every acknowledged replicated or durable write.
func (c candidates) bestReplica(lossless bool, except []string) (best string) {
	var most group.Position
	r, recorded := group.RecordOf(c.group)
	for _, id := range c.group.Replicas {
		if r.IsStandby(id) { // Only an operator who names it moves a primary to a standby region.
			continue
		}
		if slices.Contains(except, id) {
			continue
		}
		at, ok := c.logEnd(id)
		usable := c.reports[id].GetState() == atollpb.NodeState_NODE_STATE_SERVING || !lossless && c.reports[id].GetNote() == group.NoteUncommittedSync
		if !ok || !c.isLive(id) || !usable || c.reports[id].Syncing {
			continue
		}
		if i := slices.IndexFunc(r.Nodes, func(n group.Node) bool { return n.Node == id }); recorded && i >= 0 &&
			(r.Nodes[i].Draining || r.Nodes[i].Follows || lossless && !r.MayLead(r.Nodes[i].Member)) {
			continue
		}
		if best == "" || later(at, most) {
			best, most = id, at
		}
	}
	return best
}

// checkSwitchover returns an error if a switchover to target could lose acknowledged writes of durability
// `replicated` or `durable`.
func (c candidates) checkSwitchover(target string) error {
	r, ok := group.RecordOf(c.group)
	i := slices.IndexFunc(r.Nodes, func(n group.Node) bool { return n.Node == target })
	if !ok || i >= 0 && r.MayLead(r.Nodes[i].Member) {
		return nil
	}
	if r.IsStandby(target) {
		return fmt.Errorf("node %q is in a standby region: use atoll region switch or, if the group has lost its other nodes, --accept-loss", target)
	}
	return fmt.Errorf("node %q is not in sync, and may lack acknowledged replicated or durable writes: %s", target, c.describeInSyncSet())
}

// countMissingEntries returns how many log entries the target lacks, compared with the node that has reported the longest log.
func (c candidates) countMissingEntries(target string) (lost uint64) {
	for id := range c.reports {
		n, _ := c.entriesAhead(id, target)
		lost = max(lost, n)
	}
	return lost
}

// entriesAhead reports whether a node's last report shows more of the log than the target's, and by how many entries.
func (c candidates) entriesAhead(id, target string) (entries uint64, is bool) {
	has, ok := c.logEnd(id)
	at, known := c.logEnd(target)
	if !ok || !known || !later(has, at) {
		return 0, false
	}
	return has.Index - min(has.Index, at.Index), true
}

// checkForcedFailover refuses a forced failover if choosing another node would lose less. Replicas that have stopped
// reporting count too: they may return in a moment, and may have acknowledged more writes than their last report shows.
// A primary that has stopped reporting doesn't count, since accept_loss means continuing without it.
func (c candidates) checkForcedFailover(target string) error {
	if _, ok := c.logEnd(target); !ok { // A log with another history id can't be compared here, so the controller decides.
		return nil
	}
	if target == c.group.Record.GetWitness() { // The other logs only seem newer, because of their epoch.
		return nil
	}
	lossless := c.group.Record != nil && c.checkSwitchover(target) == nil
	var better []string
	for _, id := range append([]string{c.group.Primary}, c.group.Replicas...) {
		_, ahead := c.entriesAhead(id, target)
		// No write waits for a standby, so it matters only if it is known to have more than a target that is not in sync.
		if slices.Contains(standbysOf(c.group), id) && (lossless || !ahead) {
			continue
		}
		mayBeAhead := !c.isLive(id) && !lossless && (slices.Contains(c.group.InSync, id) || c.reports[id].GetWritten() == nil)
		if id != target && (ahead || mayBeAhead) && (c.isLive(id) || id != c.group.Primary) {
			better = append(better, id)
		}
	}
	if len(better) == 0 {
		return nil
	}
	best := slices.MaxFunc(better, c.compare)
	entries, _ := c.entriesAhead(best, target)
	insist := fmt.Sprintf("use --insist to choose node %q anyway", target)
	if !c.isLive(best) {
		return fmt.Errorf("%s; start it and make it the primary instead; %s", c.describeUnresponsive(best, target, lossless), insist)
	}
	instead := "make it the primary instead"
	if best == c.group.Primary {
		instead = "it is the current primary, so omit --accept-loss to switch over without losing writes"
	}
	return fmt.Errorf("node %q is live and has %d entries that node %q lacks, which would be lost: %s; %s", best, entries, target, instead, insist)
}

// compare orders two nodes by their suitability as primary. Members of the in-sync set are preferred, and then the node
// that has reported the longer log.
func (c candidates) compare(a, b string) int {
	inA, inB := slices.Contains(c.group.InSync, a), slices.Contains(c.group.InSync, b)
	switch {
	case inA && !inB:
		return 1
	case inB && !inA:
		return -1
	}
	x, _ := c.logEnd(a)
	y, _ := c.logEnd(b)
	return cmp.Or(cmp.Compare(x.Epoch, y.Epoch), cmp.Compare(x.Index, y.Index))
}

// describeUnresponsive builds the part of an error message about a replica that has stopped reporting: its last known state,
// and what a failover to target instead may lose. lossless means that target has every `replicated` and `durable` write.
func (c candidates) describeUnresponsive(id, target string, lossless bool) string {
	r := c.reports[id]
	report := "it has not reported to this metadata leader"
	if r.GetWritten() != nil {
		entries, _ := c.entriesAhead(id, target)
		report = fmt.Sprintf("its last report, %s ago, had %d entries that node %q lacks, and it may have more", r.Age.Round(time.Second), entries, target)
	}
	stake := "acknowledged async and local writes are at stake"
	switch {
	case c.group.Record != nil && !lossless && slices.Contains(c.group.InSync, id):
		stake = fmt.Sprintf("it is in the in-sync set and node %q is not, so acknowledged replicated and durable writes are at stake", target)
	case c.group.Record != nil && !lossless:
		stake = "acknowledged writes of any durability are at stake"
	}
	return fmt.Sprintf("node %q is not reporting, but is the better choice: %s; %s", id, report, stake)
}

// describeInSyncSet lists the members of the in-sync set with their states, for an error message.
func (c candidates) describeInSyncSet() string {
	var members []string
	for _, id := range c.group.InSync {
		state := "silent"
		if c.isLive(id) {
			state = reportJSON(c.reports[id]).State
		}
		if id == c.group.Primary {
			state = "the primary, " + state
		}
		members = append(members, fmt.Sprintf(" %s (%s)", id, state))
	}
	return "the in-sync nodes are" + strings.Join(members, ",")
}

// describeStandbys returns the end of an error message for a group whose only candidates are standbys, or "" if it has none.
func (c candidates) describeStandbys(state *raftfsm.State, acceptLoss bool) string {
	standbys := standbysOf(c.group)
	if len(standbys) == 0 {
		return ""
	}
	onlyStandbys := len(standbys) == len(c.group.Replicas)
	name := region.Of(state.Cluster(), state.Node(standbys[0]).GetRegion())
	if onlyStandbys && !acceptLoss && c.isLive(c.group.Primary) {
		return "; its other nodes are standbys, so use atoll region switch " + name + ", which loses nothing"
	}
	return "; a standby (" + strings.Join(standbys, ", ") + ") becomes the primary only if it is named, with --accept-loss"
}
