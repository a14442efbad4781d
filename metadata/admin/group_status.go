package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/region/regionstatus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	"github.com/atolldb/atoll/rpc/group"
)

func (a *api) getGroup(ctx context.Context, in *GroupInput) (*tagged[adminapi.GroupStatus], error) {
	state := callerOf(ctx).state
	g, err := in.groupOf(state)
	if err != nil {
		return nil, err
	}
	reports, err := a.reports(ctx)
	if err != nil {
		return nil, err
	}
	known, err := a.Control.Group(ctx, in.ID)
	if err != nil {
		return nil, a.toProblem(err)
	}
	out := adminapi.GroupStatus{
		Group: groupJSON(g), PrimarySince: primarySince(state, g), Stuck: known.Stuck, Members: membersJSON(state, g, known, reports), LastFailover: failoverJSON(known.Last),
	}
	// The leader's record of the last failover doesn't cover forced ones, so show whichever is more recent.
	if forced := forcedFailover(state, g); forced != nil && (out.LastFailover == nil || !out.LastFailover.NoticedAt.After(forced.NoticedAt)) {
		out.LastFailover = forced
	}
	if out.WaitsFor, err = a.nodesDelayingFailover(ctx, state, g); err != nil {
		return nil, a.toProblem(err)
	}
	return &tagged[adminapi.GroupStatus]{adminapi.ETag(g.ModifiedRevision), out}, nil
}

// epochRecord returns the audit record of the change that began the group's current epoch. It returns nil if the audit
// log no longer has that record.
func epochRecord(state *raftfsm.State, g *atollpb.Group) *audit.Record {
	for r := range state.Audit(max(g.Epoch, 1) - 1) {
		if r.Revision == g.Epoch {
			return r
		}
		break
	}
	return nil
}

// primarySince returns when the current epoch began, or nil if the audit log no longer has that record.
func primarySince(state *raftfsm.State, g *atollpb.Group) *time.Time {
	if r := epochRecord(state, g); r != nil {
		return &r.At
	}
	return nil
}

// forcedFailover describes the forced failover (accept_loss) that began the group's current epoch. It returns nil if
// the epoch began in another way. Only the audit log records forced failovers, because they bypass the failover
// controller.
func forcedFailover(state *raftfsm.State, g *atollpb.Group) *adminapi.GroupFailover {
	r := epochRecord(state, g)
	if r == nil || r.Action != "force-promotion" {
		return nil
	}
	f := &adminapi.GroupFailover{
		Cause: "forced", Reason: "an operator accepted the loss of the writes that node " + g.Primary + " lacked", To: g.Primary, Epoch: g.Epoch, NoticedAt: r.At, LostUnknown: true,
	}
	for _, c := range r.Changes {
		if c.Field == "primary" {
			f.From = c.Before
		}
	}
	return f
}

// nodesDelayingFailover returns the ids of the nodes that delay enabling automatic failover. These are the nodes that need
// an upgrade or, if none does, the primary.
func (a *api) nodesDelayingFailover(ctx context.Context, state *raftfsm.State, g *atollpb.Group) ([]string, error) {
	word := failoverWord(g.Record)
	if word == adminapi.FailoverOn || word == adminapi.FailoverOff {
		return nil, nil
	}
	behind, err := a.Control.Behind(ctx)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, b := range behind {
		ids = append(ids, b.NodeID)
	}
	if len(ids) == 0 && g.Primary != "" {
		ids = []string{g.Primary}
	}
	return ids, nil
}

func membersJSON(state *raftfsm.State, g *atollpb.Group, known *control.GroupState, reports map[string]control.Report) []adminapi.GroupMember {
	r, recorded := group.RecordOf(g)
	list := []adminapi.GroupMember{}
	for _, id := range slices.Sorted(slices.Values(append([]string{g.Primary}, g.Replicas...))) {
		if id == "" {
			continue
		}
		m := adminapi.GroupMember{ID: id, Role: "replica", State: "silent", InSync: slices.Contains(g.InSync, id)}
		if id == g.Primary {
			m.Role = "primary"
		}
		if report, ok := reports[id]; ok && report.Live {
			m.State, m.Note = reportJSON(report).State, report.Note
			m.BehindEntries = behind(reports[g.Primary], report)
			for _, f := range reports[g.Primary].GetFollowers() {
				if f.NodeId == id && m.BehindEntries != nil {
					m.BehindEntries, m.BehindBytes, m.BehindMs = &f.Entries, &f.Bytes, &f.Ms
				}
			}
		}
		m.Region = regionField(state, state.Node(id).GetRegion())
		m.Standby = r.IsStandby(id)
		if m.Standby {
			m.BehindMs = regionstatus.Reports(reports).CopyOn(g, id).LagMs
		}
		for _, s := range known.Members {
			if s.NodeId == id {
				m.Note = cmp.Or(s.Unfit, m.Note)
			}
		}
		if i := slices.IndexFunc(r.Nodes, func(n group.Node) bool { return n.Node == id }); recorded && i >= 0 {
			m.NeverLeads, m.Draining = r.Nodes[i].Follows, r.Nodes[i].Draining
			m.Restarted = m.InSync && !slices.Contains(r.InSync, r.Nodes[i].Member)
		}
		list = append(list, m)
	}
	return list
}

// behind returns how many log entries a replica lags behind the primary, according to their status reports. It returns
// nil if the primary is not live, or if the two logs have different history ids and so can't be compared.
func behind(primary, member control.Report) *uint64 {
	if !primary.Live || primary.Written.GetHistoryId() != member.Written.GetHistoryId() {
		return nil
	}
	has, all := member.Written.GetIndex(), primary.Written.GetIndex()
	return new(all - min(all, has))
}

func failoverJSON(f *atollpb.GroupState_Failover) *adminapi.GroupFailover {
	if f == nil {
		return nil
	}
	ms := func(us int64) float64 { return float64(us) / 1000 }
	return &adminapi.GroupFailover{
		Cause: f.Cause, Reason: f.Reason, From: f.From, To: f.To, Epoch: f.Epoch, NoticedAt: timeOf(f.NoticedMs),
		PromisedMs: ms(f.PromisedUs), ChosenMs: ms(f.ChosenUs), DecidedMs: ms(f.DecidedUs), Failed: f.Failed,
		LostEntries: f.Lost, LostUnknown: !f.LostExact && f.To != "",
	}
}
