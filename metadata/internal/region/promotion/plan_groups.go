package promotion

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// settleGroup gives a group a primary among the nodes that take part, or leaves it waiting for an operator.
func (p *plan) settleGroup(g *atollpb.Group) {
	if g.Primary == "" { // It has no nodes.
		return
	}
	isStandby := func(id string) bool {
		n := findDataNode(p.found.nodes, id)
		return n == nil || n.region != p.found.region
	}
	record := p.recordOf(g).MarkStandbys(isStandby, p.revision)
	if record.Witness != "" {
		p.lossf("group %d had stopped for the writes of node %s, and may continue without them", g.Id, record.Witness)
	}
	if candidates := p.candidates(g, record); len(candidates) > 0 {
		primary := p.choosePrimary(record, candidates)
		p.reportLongerLog(g, record, primary)
		record = record.PromoteStandby(primary.promise(), p.revision).MarkStandbys(isStandby, p.revision)
		p.copies[g.Id] = primary.candidacy().Copies
		p.groups = append(p.groups, &atollpb.PromotedGroup{Id: g.Id, ReachedMs: primary.candidacy().ReachedMs})
	} else {
		record = record.Orphan(p.revision)
	}
	record.WriteProto(g)
	g.Promotion = nil
	g.MinDataRevision = p.revision // A node serves again only once it has the new epoch, and so none of the lost writes.
	g.ModifiedRevision = p.revision
}

// reportLongerLog names a node that takes no part, although it answers and has more of a group's log than the new primary.
func (p *plan) reportLongerLog(g *atollpb.Group, record group.Record, primary *node) {
	for _, registered := range record.Nodes {
		n := findDataNode(p.found.nodes, registered.Node)
		if n != nil && !p.found.takesPart(n) && n.hasLongerLog(primary) {
			p.lossf("%v of region %s has newer writes of group %d than node %s: atoll lost list shows them after the failback", n, n.region, g.Id, primary.id)
			return
		}
	}
}

// recordOf returns a group's record. After a restore of the metadata, a group has none until its primary registers.
func (p *plan) recordOf(g *atollpb.Group) group.Record {
	if record, ok := group.RecordOf(g); ok {
		return record
	}
	record := group.Record{
		History: g.HistoryId, Epochs: group.StartsOf(g.Epochs), Primary: group.Member{Node: g.Primary, Incarnation: g.PrimaryIncarnation},
		MinInSync: 1, FailoverAfter: raftfsm.FailoverAfter, Failover: group.Arming,
	}
	for _, n := range p.view.Nodes {
		if raftfsm.HasMember(g, n.Id) {
			record = record.Register(group.Node{Member: group.Member{Node: n.Id, Incarnation: n.Incarnation}}, p.revision)
		}
	}
	return record
}

// candidates returns the nodes whose logs a group can continue with. A node amid a full sync takes part with its former data.
func (p *plan) candidates(g *atollpb.Group, record group.Record) (list []*node) {
	answering := p.found.dataNodes()
	for _, registered := range record.Nodes {
		n := findDataNode(answering, registered.Node)
		if n == nil {
			continue
		}
		if why := p.whyIneligible(g, registered, n); why != "" {
			p.notef("%v can't lead group %d: %s", n, g.Id, why)
			continue
		}
		list = append(list, n)
	}
	return list
}

func (p *plan) whyIneligible(g *atollpb.Group, registered group.Node, n *node) string {
	data, log := n.answer.Data, n.promise().Log
	switch {
	case log.History == "":
		return cmp.Or(n.candidacy().GetUnfit(), "it has not finished its first full sync")
	case data.Member.GetIncarnation() != registered.Incarnation:
		return "another data directory has registered under its id"
	case log.History != g.HistoryId, max(data.MinRevision, log.End().Epoch) < g.MinDataRevision:
		return "its data is from before an earlier promotion or recovery"
	case data.MinRevision > p.view.Revision, lineage.Compare(p.found.claim(), n.answer.Claim) == lineage.Forked:
		return "its data needs other metadata than the region continues with"
	}
	return ""
}

// choosePrimary returns the most current of the candidates that can take writes, or of all if none can.
func (p *plan) choosePrimary(record group.Record, candidates []*node) *node {
	longest := mostCurrent(record, candidates)
	fit := slices.DeleteFunc(slices.Clone(candidates), func(n *node) bool { return n.candidacy().Unfit != "" })
	if len(fit) == 0 {
		return longest
	}
	chosen := mostCurrent(record, fit)
	if chosen.promise().Log.End() != longest.promise().Log.End() {
		p.lossf("%v has newer writes than node %s, but can't lead: %s", longest, chosen.id, longest.candidacy().Unfit)
	}
	return chosen
}

// mostCurrent prefers, among equal logs, a node of the promoted region that the operator hasn't kept from leading.
func mostCurrent(record group.Record, candidates []*node) *node {
	var preferred, others, standbys []group.Promise
	for _, registered := range record.Nodes {
		n := findDataNode(candidates, registered.Node)
		switch {
		case n == nil:
		case registered.Standby:
			standbys = append(standbys, n.promise())
		case registered.Follows || registered.Draining:
			others = append(others, n.promise())
		default:
			preferred = append(preferred, n.promise())
		}
	}
	return findDataNode(candidates, group.MostCurrent(slices.Concat(preferred, others, standbys)).Member.Node)
}

// hasLongerLog reports whether the node's log has the same history as another's, and is more current.
func (n *node) hasLongerLog(other *node) bool {
	own, theirs := n.promise(), other.promise()
	return own.Log.History == theirs.Log.History && group.MostCurrent([]group.Promise{theirs, own}).Member.Node != other.id
}

func (n *node) candidacy() *atollpb.Candidacy { return n.answer.GetData().GetCandidacy() }

func (n *node) promise() group.Promise {
	c := n.candidacy()
	member := n.answer.GetData().GetMember()
	return group.Promise{
		Member: group.Member{Node: n.id, Incarnation: member.GetIncarnation(), Boot: member.GetBoot()},
		Log:    group.Log{History: c.GetHistoryId(), Epochs: group.StartsOf(c.GetEpochs()), Last: c.GetLastIndex()},
	}
}
