package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	namesMax      = 3 // the most namespace names in one message
	commitWaitMax = 5 * time.Second
)

func (f *finder) checkGroup(g *atollpb.Group) {
	if raftfsm.Vacant(g) || f.State.IsGroupDrained(g.Id) { // It owns nothing, so no client is affected.
		return
	}
	about := subject.Group(g.Id)
	withPrimary := f.checkPrimary(about, g)
	r, ok := group.RecordOf(g)
	if !ok { // Groups have no failover configuration before format version 2. The problem upgrade_pending covers that case.
		return
	}
	if f.Groups[g.Id] == nil {
		f.addProblem(trouble.NotReported, about, "the metadata leader did not report whether it can reach the group's members", "try again in a few seconds")
	}
	replicated := f.replicatedNamespaces(g)
	if withPrimary {
		f.checkInSync(about, g, r, replicated)
		f.checkCommits(about, g)
	}
	switch {
	case r.MinInSync >= 2:
	case r.ActiveNodeCount() >= 2 && r.MinSet:
		f.addProblem(trouble.MinInSyncLow, about, "min-insync is 1, so a replicated or durable write can be acknowledged with a single copy",
			fmt.Sprintf("atoll group update %d --min-insync 2", g.Id))
	case replicated != "":
		action := "add a data node (atoll node invite), or wait until a replica has caught up"
		if r.ActiveNodeCount() == 1 && len(r.Nodes) > 1 && !r.IsStandby(g.Primary) {
			action = "add a data node in the active region (atoll node invite), because standbys never count"
		}
		f.addProblem(trouble.MinInSyncLow, about, "only the primary is in sync, so the writes of "+replicated+" are acknowledged with a single copy", action)
	}
	switch {
	case r.ActiveNodeCount() < 2:
	case r.Failover == group.Off:
		f.addProblem(trouble.FailoverOff, about, "failover is off, so a failed primary is not replaced", fmt.Sprintf("atoll group update %d --failover on", g.Id))
	case r.Failover == group.Arming:
		f.addProblem(trouble.FailoverOff, about, "automatic failover is not active yet, because the primary has not confirmed the setting",
			"make sure that node "+g.Primary+" is running and can reach the metadata nodes")
	}
	for _, n := range r.Nodes {
		if n.Draining && f.isServing(n.Node) {
			f.addProblem(trouble.NodeDraining, subject.DataNode(n.Node), "is drained, and can't take over as the primary", "restart it, or run atoll node drain "+n.Node+" --undo")
		}
	}
}

// checkPrimary reports whether the group has a primary that serves.
func (f *finder) checkPrimary(about subject.Ref, g *atollpb.Group) bool {
	wait := "wait a few seconds for the failover; if none comes, start the node or see atoll group status"
	record, _ := group.RecordOf(g)
	if g.Record.GetFailover() != atollpb.Failover_FAILOVER_ON || record.ActiveNodeCount() < 2 {
		wait = "start the node, or make a replica the primary: atoll group set-primary"
	}
	switch r := f.reports[g.Primary]; {
	case record.IsOrphan():
		f.addProblem(trouble.NoPrimary, about, "serves nothing, because no node of the promoted region had its data",
			fmt.Sprintf("start a node that has its data, in any region, and run atoll group set-primary %d NODE --accept-loss", g.Id))
	case raftfsm.AwaitsData(g):
		f.addProblem(trouble.NoPrimary, about, "is waiting for its data to be restored",
			fmt.Sprintf("start its data nodes with --from PLACE; only if its backups are lost, start one with --group %d --begin-empty", g.Id))
	case g.Primary == "":
		f.addProblem(trouble.NoPrimary, about, "no data node has joined", "start one: atoll data --join ADDR, with a token from atoll node invite")
	case g.Record.GetWitness() != "":
		f.addProblem(trouble.NewerData, about,
			fmt.Sprintf("has stopped: node %s has committed writes that the primary, node %s, lacks, as after a rollback of the other nodes' disks", g.Record.Witness, g.Primary),
			fmt.Sprintf("to continue with those writes, run atoll group set-primary %d %s --accept-loss; to continue without them, name node %s instead. "+
				"The other side's data is kept in a save", g.Id, g.Record.Witness, g.Primary))
	case f.Groups[g.Id].GetForcible() == g.Primary && !feature.OlderDisks.EnabledAt(f.State.Format()): // A forced failover can't name the primary yet.
		f.addProblem(trouble.NoPrimary, about, "has no primary that answers: "+f.Groups[g.Id].Stuck, "start these nodes; to continue without them, remove them with atoll node remove")
	case f.Groups[g.Id].GetForcible() != "" || f.Groups[g.Id].GetStuck() != "":
		f.addProblem(trouble.NoPrimary, about, "has no primary that answers: "+f.Groups[g.Id].Stuck, f.adviseStuckGroup(g, record))
	case f.State.Node(g.Primary) == nil || f.isDown(g.Primary):
		f.addProblem(trouble.NoPrimary, about, "its primary, node "+g.Primary+", is down or cut off", wait)
	case !f.hasReported(g.Primary): // checkNode reports this case
	case !f.isServing(g.Primary):
		f.addProblem(trouble.NoPrimary, about, "its primary, node "+g.Primary+", is "+stateText(r), "wait, or see atoll node show "+g.Primary+" and its log")
	default:
		return true
	}
	return false
}

// checkCommits reports writes that don't commit, whatever the cause is.
func (f *finder) checkCommits(about subject.Ref, g *atollpb.Group) {
	h := f.reports[g.Primary].GetHealth()
	wait := millis(h.GetCommitWaitMs())
	if wait <= f.TimeoutScale.Scale(commitWaitMax) || h.GetRefusesReplicated() { // checkInSync reports members that don't answer.
		return
	}
	awaited := "a node that is joining the in-sync set"
	if len(h.Awaited) > 0 {
		awaited = "node " + strings.Join(h.Awaited, " and node ")
	}
	f.addProblem(trouble.CommitsStalled, about, fmt.Sprintf("a write has waited for %s for at least %s, so replicated and durable writes time out, and replicas serve old data", awaited, rounded(wait)),
		"check the disks and processors of these nodes, and their network to node "+g.Primary+"; or reduce the load")
}

func (f *finder) checkInSync(about subject.Ref, g *atollpb.Group, r group.Record, replicated string) {
	answering := 0
	for _, m := range r.InSync {
		if !f.isDown(m.Node) && !r.IsStale(m) {
			answering++
		}
	}
	// This count is only an estimate, so the primary's own report overrides it below. A member that the metadata leader
	// can't reach may still acknowledge the primary's writes, and vice versa.
	refuses := answering < r.MinInSync
	if h := f.reports[g.Primary].GetHealth(); h != nil {
		refuses = h.RefusesReplicated
	}
	if !refuses {
		return
	}
	why := fmt.Sprintf("fewer than min-insync (%d) members answer the primary", r.MinInSync)
	action := fmt.Sprintf("bring back the missing members (atoll group status), or accept fewer copies: atoll group update %d --min-insync %d", g.Id, max(1, r.MinInSync-1))
	if replicated == "" {
		f.addProblem(trouble.TooFewInSync, about, why+", so writes with the durability replicated or durable would be refused (no namespace in the group uses these at present)", action)
		return
	}
	f.addProblem(trouble.WritesRefused, about, "writes to "+replicated+" are refused with NOREPLICAS: "+why, action)
}

// replicatedNamespaces lists the names of the group's namespaces with durability `replicated` or `durable`. It returns
// "" if there are none.
func (f *finder) replicatedNamespaces(g *atollpb.Group) string {
	count := f.State.ReplicatedNamespaceCount(g.Id)
	if count == 0 {
		return ""
	}
	candidates := f.State.Namespaces("")
	if f.Replicated != nil {
		candidates = f.Replicated(g.Id)
	}
	var names []string
	for n := range candidates {
		if !slices.Contains(raftfsm.ReplicatedGroupIDs(n), g.Id) {
			continue
		}
		if names = append(names, n.Name); len(names) == namesMax {
			break
		}
	}
	if count > namesMax {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), count-namesMax)
	}
	return strings.Join(names, ", ")
}

// checkReplica checks the replication state of a replica that serves clients.
func (f *finder) checkReplica(id string, g *atollpb.Group) {
	if !f.isServing(g.Primary) { // without a primary, no replica can be in sync
		return
	}
	r, recorded := group.RecordOf(g)
	i := slices.IndexFunc(r.Nodes, func(n group.Node) bool { return n.Node == id })
	switch report := f.reports[id]; {
	case r.IsStandby(id): // See checkRegionLag.
	case report.Syncing:
		f.addProblem(trouble.ReplicaNotInSync, subject.DataNode(id), "is in a full sync, and serves out-of-date data meanwhile", "wait for it; its log shows the progress")
	case report.Health != nil && !report.Health.Following:
		f.addProblem(trouble.ReplicaNotInSync, subject.DataNode(id), "does not receive the primary's log, and serves old data", "check its log, and its network to node "+g.Primary)
	case f.isSwitchingRegions() && region.Of(f.State.Cluster(), f.State.Node(id).Region) != region.Active(f.State.Cluster()): // It is joining.
	case recorded && i >= 0 && !r.Nodes[i].Draining && !slices.Contains(r.InSync, r.Nodes[i].Member):
		f.addProblem(trouble.ReplicaNotInSync, subject.DataNode(id), "is not in sync, so it can't take over as the primary", "atoll group status shows its lag; if that grows, check its disk and CPU")
	}
}
