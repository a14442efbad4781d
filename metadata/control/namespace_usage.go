package control

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// sweepMin is the number of usage entries that a node may accumulate before stale entries are swept.
const sweepMin = 1024

// nodeUsage accumulates the per-namespace and per-token usage statistics from one node's reports. Entries for unknown
// namespaces and tokens are dropped, so its size is bounded by the metadata.
type nodeUsage struct {
	tokens     map[string]*tokenUsage
	namespaces map[uint64]storedUse
	since      time.Time // When the first of these reports arrived.
	sweepAt    int       // Number of entries at which the next sweep runs.
	activityAt int64     // The time_ms of the last report whose activity was added to the past usage.
}

// tokenUsage is a TokenUse without its ID, in a fifth of the memory.
type tokenUsage struct {
	lastUsedMs  int64
	connections uint32
}

// storedUse is an immutable NamespaceUse. That of an idle namespace without shards is rarely read or replaced, so it is kept in its wire
// form, which takes a tenth of the memory. The zero value holds none.
type storedUse struct {
	message *atollpb.NamespaceUse
	encoded []byte
}

func storeUse(use *atollpb.NamespaceUse) storedUse {
	active := use.Connections > 0 || use.CommandsPerSecond > 0 || use.ExecutionNsPerSecond > 0
	// The uses of all sharded namespaces are read together under Controller.mu, which leases need too.
	if active || len(use.Shards) > 0 {
		return storedUse{message: use}
	}
	encoded, err := proto.Marshal(use)
	if err != nil {
		return storedUse{message: use}
	}
	return storedUse{encoded: encoded}
}

// load returns the use, which the caller must not change, or nil if there is none.
func (s storedUse) load() *atollpb.NamespaceUse {
	if s.encoded == nil {
		return s.message
	}
	use := new(atollpb.NamespaceUse)
	_ = proto.Unmarshal(s.encoded, use) // storeUse has encoded it.
	return use
}

// forNamespace returns the usage of a namespace, or nil if the node has not reported any. u may be nil.
func (u *nodeUsage) forNamespace(id uint64) *atollpb.NamespaceUse {
	if u == nil {
		return nil
	}
	return u.namespaces[id].load()
}

// accumulateUsage moves the usage statistics out of a report into the node's accumulated statistics, which it returns. The
// caller must hold mu.
func (c *Controller) accumulateUsage(state *raftfsm.State, r *atollpb.NodeReport) *nodeUsage {
	last := c.reports[r.NodeId]
	u, now := last.uses, time.Now()
	// A node sends a report again, to another metadata node, if it gets no answer. Its activity must count only once.
	counts := r.ActivityMs != 0 && (u == nil || u.activityAt != r.TimeMs)
	if u == nil || r.UsesBegin || last.report.Incarnation != r.Incarnation {
		u = &nodeUsage{tokens: map[string]*tokenUsage{}, namespaces: map[uint64]storedUse{}, since: now, sweepAt: sweepMin}
	}
	if counts {
		u.activityAt = r.TimeMs
		c.pastUsage.AddReport(now, r, c.silentNodeCount())
	} else if last.uses != nil {
		u.activityAt = last.uses.activityAt
	}
	// This runs under mu, so the state is consulted only for entries that are new or have changed.
	for _, use := range r.TokenUses {
		usage := tokenUsage{use.LastUsedMs, use.Connections}
		if old := u.tokens[use.TokenId]; old != nil {
			*old = usage
		} else if token := state.Token(use.TokenId); token != nil {
			u.tokens[token.Id] = new(usage) // The key shares its bytes with the state.
		}
	}
	var group *atollpb.Group
	if len(r.NamespaceUses) > 0 {
		group = state.GroupOfNode(r.NodeId)
	}
	for _, use := range r.NamespaceUses {
		old := u.forNamespace(use.NamespaceId)
		if old == nil && state.Namespace(use.NamespaceId) == nil {
			continue
		}
		changed := old == nil || !sameUse(old, use)
		if counts && (changed || use.Activity != nil) {
			c.addToPastUsage(state, group, r, use, now)
		}
		if changed && c.rescore != nil {
			c.rescore[use.NamespaceId] = struct{}{}
		}
		if counts && len(use.Shards) > 0 {
			c.shardRates.add(use.Shards, time.Duration(r.ActivityMs)*time.Millisecond, now)
		}
		use.Activity = nil
		u.namespaces[use.NamespaceId] = storeUse(use)
	}
	r.TokenUses, r.NamespaceUses, r.UsesBegin = nil, nil, false
	manyPurged := len(u.namespaces) > sweepMin+state.NamespaceRecordCount()*5/4
	if manyPurged || len(u.tokens)+len(u.namespaces) >= u.sweepAt {
		u.pruneDeleted(state)
	}
	return u
}

func sameUse(a, b *atollpb.NamespaceUse) bool {
	return a.Keys == b.Keys && a.Bytes == b.Bytes && a.Connections == b.Connections && a.LimitedMs == b.LimitedMs &&
		a.CommandsPerSecond == b.CommandsPerSecond && a.InBytesPerSecond == b.InBytesPerSecond &&
		a.OutBytesPerSecond == b.OutBytesPerSecond && slices.Equal(a.OverSoft, b.OverSoft) &&
		a.ExecutionNsPerSecond == b.ExecutionNsPerSecond && a.DiskReadBytesPerSecond == b.DiskReadBytesPerSecond &&
		a.LoggedBytesPerSecond == b.LoggedBytesPerSecond && a.LatencyMeanNs == b.LatencyMeanNs && a.LatencyP99Ns == b.LatencyP99Ns &&
		slices.EqualFunc(a.Shards, b.Shards, func(a, b *atollpb.ShardUse) bool {
			return a.ShardId == b.ShardId && a.Keys == b.Keys && a.Bytes == b.Bytes
		})
}

// pruneDeleted removes the entries of namespaces and tokens that no longer exist.
func (u *nodeUsage) pruneDeleted(state *raftfsm.State) {
	maps.DeleteFunc(u.tokens, func(id string, _ *tokenUsage) bool { return state.Token(id) == nil })
	maps.DeleteFunc(u.namespaces, func(id uint64, _ storedUse) bool { return state.Namespace(id) == nil })
	u.sweepAt = max(sweepMin, 2*(len(u.tokens)+len(u.namespaces)))
}

// reportWithUsage returns a copy of the report that includes the usage statistics that r asks for. If r asks for none, it returns
// the report itself.
func (u *nodeUsage) reportWithUsage(report *atollpb.NodeReport, state *raftfsm.State, r *atollpb.ReportsRequest) *atollpb.NodeReport {
	ids := r.NamespaceIds
	if r.NamespaceId != 0 {
		ids = []uint64{r.NamespaceId}
	}
	if len(ids) == 0 {
		return report
	}
	report = proto.CloneOf(report)
	for _, id := range ids {
		if use := u.forNamespace(id); use != nil {
			report.NamespaceUses = append(report.NamespaceUses, use)
		}
	}
	if r.NamespaceId == 0 {
		return report
	}
	for token := range state.Tokens(r.NamespaceId) {
		if usage := u.tokens[token.Id]; usage != nil {
			use := &atollpb.TokenUse{TokenId: token.Id, LastUsedMs: usage.lastUsedMs, Connections: usage.connections}
			report.TokenUses = append(report.TokenUses, use)
		}
	}
	return report
}
