package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/metadata/internal/region/regionstatus"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// No client of the active region depends on a standby, so a standby's problems are warnings. One broken link affects all of a region's
// nodes and groups, so each kind of problem is reported once for the region.

const (
	standbyLagMax   = 10 * time.Second
	regionSwitchMax = 2 * time.Minute
)

// standbyStatus is what checkRegions has found, for the checks of single nodes.
type standbyStatus struct {
	nodes       []string // All nodes of standby regions, except primaries and voters.
	unreachable []string // The nodes of regions that are reported as unreachable.
}

func (f *finder) isSwitchingRegions() bool {
	return f.State.Cluster().GetRegions().GetSwitching() != nil
}

func (f *finder) checkRegions() {
	var target adminapi.Region // It stays empty if all of its nodes have been removed.
	for _, r := range regionstatus.Describe(f.State, f.reports, nil) {
		if r.Role == adminapi.RegionTarget {
			target = r
		}
		if r.Role != adminapi.RegionStandby {
			continue
		}
		nodes := slices.DeleteFunc(slices.Concat(r.MetadataNodes, r.DataNodes), f.isPrimaryOrVoter)
		f.standbys.nodes = append(f.standbys.nodes, nodes...)
		f.checkRegionIsComplete(r)
		f.checkRetainedLogs(r)
		if f.isRegionReachable(r) {
			f.checkRegionLag(r)
			continue
		}
		f.standbys.unreachable = append(f.standbys.unreachable, nodes...)
		summary := "none of its nodes answers, so revoked tokens may still work there"
		if r.LagMs != nil {
			summary += ", and it may lack the writes of the last " + rounded(millis(*r.LagMs))
		}
		action := "check the link between the regions, and that its nodes run: they catch up by themselves. "
		if promotion := f.State.Cluster().GetRegions().GetPromotion(); promotion != nil && promotion.Region != r.Name {
			action += "They may hold the only copy of the writes that the promotion lost. "
		}
		action += "If the region is permanently gone, run atoll node remove and atoll meta remove"
		f.addProblem(trouble.StandbyUnreachable, subject.Region(r.Name), summary, action)
	}
	if f.isSwitchingRegions() {
		f.checkRegionSwitch(target)
	}
}

func (f *finder) isPrimaryOrVoter(id string) bool {
	isVoter := slices.ContainsFunc(f.Voters, func(v Voter) bool { return v.ID == id && !v.NonVoter })
	return isVoter || f.State.GroupOfNode(id).GetPrimary() == id
}

func (f *finder) isRegionReachable(r adminapi.Region) bool {
	if slices.ContainsFunc(r.DataNodes, func(id string) bool { return !f.isDown(id) }) {
		return true
	}
	return slices.ContainsFunc(f.Voters, func(v Voter) bool { return v.Reached && slices.Contains(r.MetadataNodes, v.ID) })
}

func (f *finder) checkRegionSwitch(target adminapi.Region) {
	switching := f.State.Cluster().GetRegions().GetSwitching()
	age := f.Now.Sub(time.UnixMilli(switching.GetBegunMs()))
	cause := "the switch to it has not ended after " + rounded(age)
	if !f.isRegionReachable(target) {
		cause = "the switch to it can't continue, because none of its nodes answers"
		f.standbys.unreachable = slices.Concat(f.standbys.unreachable, target.MetadataNodes, target.DataNodes)
	} else if age <= f.TimeoutScale.Scale(regionSwitchMax) {
		return
	}
	action := "atoll region list shows what it waits for"
	if !switching.Aborting {
		action += "; to reverse it, run atoll region switch " + switching.Target + " --abort"
	}
	f.addProblem(trouble.RegionSwitchStuck, subject.Region(switching.Target),
		cause+"; meanwhile replicated writes may wait for both regions, and no move begins", action)
}

// checkRegionIsComplete reports what a standby region lacks for a promotion, and the primaries that don't belong there.
func (f *finder) checkRegionIsComplete(r adminapi.Region) {
	about := subject.Region(r.Name)
	if len(r.MetadataNodes) == 0 {
		f.addProblem(trouble.StandbyNoMetadata, about, "has no metadata node, so it can't become the active region",
			"start one there: atoll meta --join ADDR --region "+r.Name)
	}
	var missing []string
	for _, g := range r.Groups {
		switch g.State {
		case adminapi.RegionGroupMissing:
			missing = append(missing, fmt.Sprint("group ", g.ID))
		case adminapi.RegionGroupPrimary:
			f.addGeneralProblem(trouble.PrimaryInStandby, subject.Group(g.ID), "its primary is in the standby region "+r.Name+", so it depends on the link between the regions")
		}
	}
	if len(missing) > 0 {
		f.addProblem(trouble.StandbyMissing, about, "has no node of "+listSome(missing)+", whose namespaces a promotion would leave without data",
			"start one there for each group: atoll data --join ADDR --group ID --region "+r.Name)
	}
}

func (f *finder) copyOn(node string) regionstatus.Copy {
	return regionstatus.Reports(f.reports).CopyOn(f.State.GroupOfNode(node), node)
}

func (f *finder) checkRetainedLogs(r adminapi.Region) {
	var nodes []string
	for _, g := range r.Groups {
		for _, id := range g.Nodes {
			if f.copyOn(id).LogGone {
				nodes = append(nodes, id)
			}
		}
	}
	if len(nodes) > 0 {
		f.addProblem(trouble.StandbyLogGone, subject.Region(r.Name), "the primaries no longer retain the log that these nodes lack, so each needs a full sync: "+listSome(nodes),
			"bring the nodes back, and wait: the full syncs begin by themselves")
	}
}

// checkRegionLag reports the groups that lag in a region. In the other groups, it reports the single nodes that lag.
func (f *finder) checkRegionLag(r adminapi.Region) {
	var lagging []string
	for _, g := range r.Groups {
		if len(g.Nodes) == 0 || !f.isServing(f.State.Group(g.ID).Primary) { // Other problems describe these.
			continue
		}
		if lag := f.describeLag(g.LagMs); lag != "" {
			lagging = append(lagging, fmt.Sprintf("group %d %s (%s)", g.ID, lag, g.State))
			continue
		}
		for _, id := range g.Nodes {
			own := f.copyOn(id)
			lag := f.describeLag(own.LagMs)
			if lag != "" && f.isServing(id) {
				lagging = append(lagging, fmt.Sprintf("node %s %s (%s)", id, lag, own.State))
			}
		}
	}
	if len(lagging) > 0 {
		f.addProblem(trouble.StandbyLagging, subject.Region(r.Name), listSome(lagging),
			"wait for a full sync to finish; otherwise check the link to the primaries, and the standbys' disks and logs (atoll region list)")
	}
}

// describeLag returns "" for a lag that is no problem.
func (f *finder) describeLag(lagMs *int64) string {
	switch {
	case lagMs == nil:
		return "has no known copy"
	case millis(*lagMs) > f.TimeoutScale.Scale(standbyLagMax):
		return "is " + rounded(millis(*lagMs)) + " behind"
	}
	return ""
}

// foldStandbyProblems drops the problems of single nodes in an unreachable region, and makes warnings of the other standbys' critical
// problems. Differing copies stay critical, because the wrong one may be the primary's.
func (f *finder) foldStandbyProblems() {
	concerns := func(p problem, nodes []string) bool { return p.about.IsNode() && slices.Contains(nodes, p.about.Name) }
	f.found = slices.DeleteFunc(f.found, func(p problem) bool { return concerns(p, f.standbys.unreachable) })
	for i, p := range f.found {
		if p.isCritical() && p.kind != trouble.CopiesDiffer && concerns(p, f.standbys.nodes) {
			f.found[i].kind = trouble.StandbyFaulty
		}
	}
}
