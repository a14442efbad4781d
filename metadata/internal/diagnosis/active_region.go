package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// checkActiveRegion names the way to a standby when the disks of the active region hang. Its nodes still answer then, so no other problem
// says that nothing will replace them.
func (f *finder) checkActiveRegion() {
	if f.checkVoterDisks() {
		return
	}
	for g := range f.State.Groups() {
		f.checkGroupDisks(g)
	}
}

// checkVoterDisks reports whether too few voters can store a change, in a cluster with another region.
func (f *finder) checkVoterDisks() (stalled bool) {
	voters := f.votingNodes()
	var faulty []string
	working := 0
	for _, v := range voters {
		switch {
		case v.Health.GetStopped() != "":
			faulty = append(faulty, v.ID)
		case v.Reached:
			working++
		}
	}
	if len(faulty) == 0 || 2*working > len(voters) {
		return false
	}
	cluster := f.State.Cluster()
	regionOf := func(id string) string { return region.Of(cluster, f.metadataNode(id).GetRegion()) }
	stalledRegion := regionOf(faulty[0])
	i := slices.IndexFunc(f.Voters, func(v Voter) bool { return regionOf(v.ID) != stalledRegion && v.Reached && v.Health.GetStopped() == "" })
	if i < 0 {
		return false
	}
	successor := f.metadataNode(f.Voters[i].ID)
	f.stalledRegion = stalledRegion
	f.addProblem(trouble.DiskStalled, subject.Region(stalledRegion),
		"can't commit a change, a failover or a switch, because the disks of these metadata nodes don't work: "+strings.Join(faulty, ", "),
		fmt.Sprintf("check their volumes: the region recovers by itself with them. If the region is lost, run atoll region promote --accept-loss --admin-addr %s, "+
			"which makes region %s active without the writes that have not reached it", successor.GetHttpAddr(), regionOf(successor.GetId())))
	return true
}

// deferToStalledRegion replaces the actions that need a change of the metadata while none can be committed. Such a command would only time
// out, and might take effect when the disks are back.
func (f *finder) deferToStalledRegion() {
	if f.stalledRegion == "" {
		return
	}
	for i, p := range f.found {
		if p.isCritical() && p.kind != trouble.DiskStalled {
			f.found[i].action = "first see the problem disk_stalled of region " + f.stalledRegion
		}
	}
}

func (f *finder) metadataNode(id string) *atollpb.MetadataNode {
	for _, node := range f.State.Cluster().GetMetadataNodes() {
		if node.Id == id {
			return node
		}
	}
	return nil
}

// checkGroupDisks reports a group whose primary's disk hangs, and in which only a standby could take over.
func (f *finder) checkGroupDisks(g *atollpb.Group) {
	isStalled := func(id string) bool { return f.memberState(id).GetStalledMs() > 0 }
	record, ok := group.RecordOf(g)
	if !ok || !isStalled(g.Primary) {
		return
	}
	couldTakeOver := func(n group.Node) bool { return !n.Standby && !isStalled(n.Node) && !f.isDown(n.Node) }
	if slices.ContainsFunc(record.Nodes, couldTakeOver) {
		return
	}
	if successor := f.newestNode(g, record); successor != "" {
		f.addProblem(trouble.DiskStalled, subject.Group(g.Id), "takes no writes, because none of its nodes in the active region has a working disk",
			fmt.Sprintf("check their volumes: the group recovers by itself with them. If those disks are lost, run atoll group set-primary %d %s --accept-loss --insist, "+
				"which continues on that standby without the writes that have not reached it", g.Id, successor))
	}
}
