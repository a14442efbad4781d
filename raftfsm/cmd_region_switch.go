package raftfsm

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// BeginRegionSwitch starts a planned change of the active region, which lets the target's nodes join the in-sync sets. It also resumes a
// switch that is being aborted. If the region is active or being switched to, its only effect is an audit record.
type BeginRegionSwitch struct {
	Target string
}

func (c *BeginRegionSwitch) encodeOrDecode(f *fields) { f.str(&c.Target) }

func (c *BeginRegionSwitch) apply(t *txn) (Result, *Error) {
	if err := t.admitSwitchRequest(c.Target); err != nil {
		return Result{}, err
	}
	if region.Destination(t.Cluster()) != c.Target {
		t.putSwitch(&atollpb.RegionSwitch{Target: c.Target, Revision: t.index, BegunMs: t.timeMs})
		t.markStandbys()
	}
	return t.result(), nil
}

// admitSwitchRequest refuses an unknown region, and any but the target of a switch in progress. It names the region in the audit log.
func (t *txn) admitSwitchRequest(name string) *Error {
	if t.Cluster() == nil {
		return notInitialised()
	}
	switching := t.Cluster().Regions.GetSwitching()
	switch {
	case switching != nil && switching.Target == name: // Its nodes may have been removed since.
	case !slices.Contains(t.Regions(), name):
		return refuse(CodeNotFound, "", "region %q was not found: the cluster has nodes in %s", name, strings.Join(t.Regions(), ", "))
	case switching != nil:
		return refuse(CodePrecondition, "",
			"the switch to region %[1]s has not ended: complete it with atoll region switch %[1]s, or reverse it with atoll region switch %[1]s --abort", switching.Target)
	}
	t.details = append(t.details, audit.FieldChange{Record: "cluster", ID: t.Cluster().ClusterId, Field: "region", After: name})
	return nil
}

func (t *txn) putSwitch(switching *atollpb.RegionSwitch) {
	cluster := clone(t.Cluster())
	if cluster.Regions == nil {
		cluster.Regions = &atollpb.Regions{}
	}
	cluster.Regions.Switching = switching
	t.putCluster(cluster)
}

// AbortRegionSwitch reverses a switch. Both regions stay in the in-sync sets until the primaries have returned. If the region is a
// standby, or its switch is being reversed already, the command's only effect is an audit record.
type AbortRegionSwitch struct {
	Target string
}

func (c *AbortRegionSwitch) encodeOrDecode(f *fields) { f.str(&c.Target) }

func (c *AbortRegionSwitch) apply(t *txn) (Result, *Error) {
	if err := t.admitSwitchRequest(c.Target); err != nil {
		return Result{}, err
	}
	if region.Active(t.Cluster()) == c.Target {
		return Result{}, refuse(CodePrecondition, "", "region %s is active, and no switch is in progress: to leave it, switch to another region", c.Target)
	}
	if region.Destination(t.Cluster()) != c.Target {
		return t.result(), nil
	}
	t.putSwitch(&atollpb.RegionSwitch{Target: c.Target, Revision: t.index, BegunMs: t.timeMs, Aborting: true})
	for _, group := range slices.Collect(t.Groups()) {
		if group.Promotion != nil && region.Of(t.Cluster(), t.Node(group.Promotion.Target).GetRegion()) == c.Target {
			group = clone(group)
			group.Promotion = nil
			t.putGroup(group)
		}
	}
	return t.result(), nil
}

// switchAt returns the switch in progress, unless it has ended or changed its direction since a revision.
func (r reader) switchAt(revision uint64) (*atollpb.RegionSwitch, *Error) {
	switching := r.Cluster().GetRegions().GetSwitching()
	if switching == nil || switching.Revision != revision {
		return nil, refuse(CodeConflict, "switch_revision", "no region switch of revision %d is in progress", revision)
	}
	return switching, nil
}

// MoveRegionVotes tells the Raft leader to make the metadata nodes of a switch's target the voters.
type MoveRegionVotes struct {
	SwitchRevision uint64 // compare-and-set on RegionSwitch.Revision
}

func (c *MoveRegionVotes) encodeOrDecode(f *fields) { f.u64(&c.SwitchRevision) }

func (c *MoveRegionVotes) apply(t *txn) (Result, *Error) {
	switching, err := t.switchAt(c.SwitchRevision)
	if err != nil {
		return Result{}, err
	}
	switching = clone(switching)
	switching.TargetVotes = true
	t.putSwitch(switching)
	return t.result(), nil
}

// FinishRegionSwitch ends a switch or its reversal, and removes the other region from the in-sync sets. It is refused while a group still
// depends on that region, which a failover or a reboot may have brought about since the proposer looked.
type FinishRegionSwitch struct {
	SwitchRevision uint64 // compare-and-set on RegionSwitch.Revision
}

func (c *FinishRegionSwitch) encodeOrDecode(f *fields) { f.u64(&c.SwitchRevision) }

func (c *FinishRegionSwitch) apply(t *txn) (Result, *Error) {
	if _, err := t.switchAt(c.SwitchRevision); err != nil {
		return Result{}, err
	}
	cluster := clone(t.Cluster())
	cluster.Regions.Active = region.Destination(cluster)
	cluster.Regions.Switching = nil
	t.putCluster(cluster)
	t.markStandbys()
	for _, group := range slices.Collect(t.Groups()) {
		record, ok := grouprules.RecordOf(group)
		if !ok {
			continue
		}
		needed := append([]string{group.Primary, group.Promotion.GetTarget()}, group.InSync...)
		if i := slices.IndexFunc(needed, record.IsStandby); i >= 0 {
			return Result{}, refuse(CodePrecondition, "group", "group %d still depends on node %q", group.Id, needed[i])
		}
		if !record.MinSet && record.MinInSync == 1 && len(record.InSync) > 1 { // ChangeGroup doesn't raise min_insync during a switch.
			record.MinInSync = 2
			record.Revision = t.index
			t.putFailoverConfig(group, record)
		}
	}
	return t.result(), nil
}
