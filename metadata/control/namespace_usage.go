package control

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// sweepMin is the number of usage entries that a node may accumulate before stale entries are swept.
const sweepMin = 1024

// nodeUsage accumulates the per-namespace and per-token usage statistics from one node's reports. Entries for unknown
// namespaces and tokens are dropped, so its size is bounded by the metadata.
type nodeUsage struct {
	tokens     map[string]*atollpb.TokenUse
	namespaces map[uint64]*atollpb.NamespaceUse
	sweepAt    int // Number of entries at which the next sweep runs.
}

// takeUses moves the usage statistics out of a report into the node's accumulated statistics, which it returns. The
// caller must hold mu.
func (c *Controller) takeUses(state *raftfsm.State, r *atollpb.NodeReport) *nodeUsage {
	last := c.reports[r.NodeId]
	u := last.uses
	if u == nil || r.UsesBegin || last.report.Incarnation != r.Incarnation {
		u = &nodeUsage{tokens: map[string]*atollpb.TokenUse{}, namespaces: map[uint64]*atollpb.NamespaceUse{}, sweepAt: sweepMin}
	}
	// Only new entries are looked up in the state. Every active namespace is reported each second, and this runs under mu.
	for _, use := range r.TokenUses {
		if u.tokens[use.TokenId] != nil || state.Token(use.TokenId) != nil {
			u.tokens[use.TokenId] = use
		}
	}
	for _, use := range r.NamespaceUses {
		if u.namespaces[use.NamespaceId] != nil || state.Namespace(use.NamespaceId) != nil {
			u.namespaces[use.NamespaceId] = use
		}
	}
	r.TokenUses, r.NamespaceUses, r.UsesBegin = nil, nil, false
	if len(u.tokens)+len(u.namespaces) >= u.sweepAt {
		u.sweep(state)
	}
	return u
}

// sweep removes the entries of namespaces and tokens that no longer exist.
func (u *nodeUsage) sweep(state *raftfsm.State) {
	maps.DeleteFunc(u.tokens, func(id string, _ *atollpb.TokenUse) bool { return state.Token(id) == nil })
	maps.DeleteFunc(u.namespaces, func(id uint64, _ *atollpb.NamespaceUse) bool { return state.Namespace(id) == nil })
	u.sweepAt = max(sweepMin, 2*(len(u.tokens)+len(u.namespaces)))
}

// with returns a copy of the report that includes the usage statistics that r asks for. If r asks for none, it returns
// the report itself.
func (u *nodeUsage) with(report *atollpb.NodeReport, state *raftfsm.State, r *atollpb.ReportsRequest) *atollpb.NodeReport {
	ids := r.NamespaceIds
	if r.NamespaceId != 0 {
		ids = []uint64{r.NamespaceId}
	}
	if len(ids) == 0 {
		return report
	}
	report = proto.CloneOf(report)
	for _, id := range ids {
		if use := u.namespaces[id]; use != nil {
			report.NamespaceUses = append(report.NamespaceUses, use)
		}
	}
	if r.NamespaceId == 0 {
		return report
	}
	for token := range state.Tokens(r.NamespaceId) {
		if use := u.tokens[token.Id]; use != nil {
			report.TokenUses = append(report.TokenUses, use)
		}
	}
	return report
}
