package control

import (
	"cmp"
	"context"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// haltForWitness stops the group if one of its nodes has committed entries that the primary lacks. It reports whether the group is
// stopped, or about to be.
func (fc *failoverController) haltForWitness(ctx context.Context, r group.Record) bool {
	witness := fc.bestWitness(r)
	if witness.Node == "" || witness.Node == r.Witness {
		return r.Witness != ""
	}
	if _, err := fc.proposeChange(ctx, group.Change{Kind: group.Halt, Revision: r.Revision, Member: witness}); err != nil {
		fc.log.Warn("the group is not stopped yet", "witness", witness.Node, "err", err)
		return true
	}
	fc.log.Error("stopped the group, because a node has committed writes that the primary lacks", "witness", witness.Node, "primary", r.Primary.Node)
	return true
}

// bestWitness returns the witness with the most up-to-date log, or the zero Member. It doesn't pass over a recorded witness that is absent.
func (fc *failoverController) bestWitness(r group.Record) (best group.Member) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if r.Witness != "" {
		best = memberOf(r, r.Witness)
		if fc.liveHeartbeat(best) == nil {
			return best
		}
	}
	for _, n := range r.Nodes {
		heartbeat := fc.liveHeartbeat(n.Member)
		isWitness := heartbeat.GetWitnessOf() == r.History
		if isWitness && isAhead(logEndOf(heartbeat), logEndOf(fc.liveHeartbeat(best))) {
			best = n.Member
		}
	}
	return best
}

func logEndOf(heartbeat *atollpb.AttendResponse) group.Position {
	return group.Position{Epoch: heartbeat.GetWritten().GetEpoch(), Index: heartbeat.GetWritten().GetIndex()}
}

func isAhead(a, b group.Position) bool {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Index, b.Index)) > 0
}

// bestRestartedNode returns the in-sync node with the best log, if all that have promised have restarted. The caller must hold mu.
func (fc *failoverController) bestRestartedNode(r group.Record) string {
	var best group.Promise
	for _, p := range fc.watch.Promises {
		if !p.Restarted && slices.Contains(r.InSync, p.Member) {
			return ""
		}
		if p.Log.History == r.History && isAhead(p.Log.End(), best.Log.End()) {
			best = p
		}
	}
	return best.Member.Node
}

// waitsForOperator reports whether a group is halted or orphaned, or waits for an absent member to vouch for the others.
func (c *Controller) waitsForOperator(ctx context.Context, g *atollpb.Group) (bool, error) {
	if g.Record == nil {
		return false, nil
	}
	record, _ := group.RecordOf(g)
	if record.IsOrphan() {
		return true, nil
	}
	state, err := c.Group(ctx, g.Id)
	if err != nil {
		return false, err
	}
	return g.Record.Witness != "" || state.Forcible != "", nil
}
