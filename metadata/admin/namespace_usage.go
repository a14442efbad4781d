package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/usage/pressure"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// setUsage adds the usage that the live nodes have reported to the description of a namespace and its shards. Every node
// of a group holds the same data, so keys and bytes are taken from the primaries alone.
func setUsage(out *adminapi.Namespace, state *raftfsm.State, reports []control.Report) {
	n, usage := state.Namespace(out.ID), usageJSON(reports, out.ID, out.Limits)
	if out.Usage = usage; usage == nil {
		return
	}
	parts, total := control.LiveShardUses(state, reports, n)
	for i, s := range out.Shards {
		if part := parts[i]; part != nil {
			out.Shards[i].Usage = &adminapi.ShardUsage{
				Keys: part.Keys, Bytes: part.Bytes, CommandsPerSecond: part.CommandsPerSecond, ExecutionMsPerSecond: float64(part.ExecutionNsPerSecond) / 1e6,
				PercentOfHard: pressure.PercentOfShares(n.Limits, hashslot.Range{First: s.FirstSlot, Last: s.LastSlot}, part),
			}
		}
	}
	if total != nil {
		usage.Keys, usage.Bytes = &total.Keys, &total.Bytes
		maps.Copy(usage.PercentOfHard, pressure.PercentOfShares(n.Limits, hashslot.All(), total))
	}
	if placement.Sharded(n) {
		usage.OverSoft = append(usage.OverSoft, pressure.OverSoft(n, total.GetKeys(), total.GetBytes())...)
	}
	slices.Sort(usage.OverSoft)
	usage.OverSoft = slices.Compact(usage.OverSoft)
}

// usageJSON sums the connections and rates of a namespace that the live nodes have reported, or returns nil if none has.
func usageJSON(reports []control.Report, id uint64, limits map[string]adminapi.Limit) *adminapi.NamespaceUsage {
	var out *adminapi.NamespaceUsage
	for _, r := range reports {
		i := slices.IndexFunc(r.GetNamespaceUses(), func(u *atollpb.NamespaceUse) bool { return u.NamespaceId == id })
		if !r.Live || i < 0 {
			continue
		}
		if out == nil {
			out = &adminapi.NamespaceUsage{PercentOfHard: map[string]uint64{}}
		}
		use := r.NamespaceUses[i]
		used := map[string]uint64{
			"connections": uint64(use.Connections), "commands_per_second": use.CommandsPerSecond,
			"in_bytes_per_second": use.InBytesPerSecond, "out_bytes_per_second": use.OutBytesPerSecond,
			"execution_ms_per_second": use.ExecutionNsPerSecond / 1e6,
		}
		for name, n := range used {
			if hard := limits[name].Hard; hard > 0 {
				out.PercentOfHard[name] = max(out.PercentOfHard[name], uint64(100*float64(n)/float64(hard)))
			}
		}
		out.Connections += uint64(use.Connections)
		out.CommandsPerSecond += use.CommandsPerSecond
		out.InBytesPerSecond += use.InBytesPerSecond
		out.OutBytesPerSecond += use.OutBytesPerSecond
		out.Load = pressure.AddLoad(out.Load, use)
		out.Limited += use.Limited
		out.LimitedAt = laterTime(out.LimitedAt, use.LimitedMs)
		out.ExhaustedAt = laterTime(out.ExhaustedAt, pressure.ExhaustedMs(use))
		out.OverSoft = append(out.OverSoft, use.OverSoft...)
	}
	return out
}

// laterTime returns the later of two times. Nil and 0 mean never.
func laterTime(at *time.Time, unixMs int64) *time.Time {
	if unixMs == 0 || at != nil && at.UnixMilli() >= unixMs {
		return at
	}
	return new(timeOf(unixMs))
}

// nodeLoadJSON converts a node's load, which may be nil. It leaves out the namespaces that have been deleted since.
func nodeLoadJSON(state *raftfsm.State, l *atollpb.NodeLoad) *adminapi.NodeLoad {
	if l == nil {
		return nil
	}
	out := &adminapi.NodeLoad{
		ProcessorMsPerSecond: uint64(l.ProcessorMsPerSecond), Processors: uint64(l.Processors),
		MemoryBytes: l.MemoryBytes, MemoryLimitBytes: l.MemoryLimitBytes, MemoryBudgetBytes: l.MemoryBudgetBytes,
	}
	for _, use := range l.Busiest {
		if n := state.Namespace(use.NamespaceId); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			out.Busiest = append(out.Busiest, adminapi.NamespaceLoad{Namespace: n.Name, CommandsPerSecond: use.CommandsPerSecond, Load: pressure.AddLoad(adminapi.Load{}, use)})
		}
	}
	return out
}

// importing reports whether data is being imported into a namespace, which locks the namespace. It uses the last
// status reports of its primaries.
func importing(state *raftfsm.State, reports []control.Report, n *atollpb.Namespace) bool {
	return slices.ContainsFunc(reports, func(r control.Report) bool {
		_, locked := slices.BinarySearch(r.GetImportingNamespaces(), n.Id)
		return locked && slices.ContainsFunc(raftfsm.OwnerGroupIDs(n), func(g uint32) bool { return state.Group(g).GetPrimary() == r.GetNodeId() })
	})
}

// addUsage adds the usage that the live nodes have reported to a page of namespaces.
func (a *api) addUsage(ctx context.Context, state *raftfsm.State, page []adminapi.Namespace) error {
	var ids []uint64
	for _, n := range page {
		ids = append(ids, n.ID)
	}
	reports, err := a.Control.UsesOf(ctx, ids)
	if err != nil {
		return a.toProblem(err)
	}
	uses := map[uint64][]control.Report{} // indexed by namespace, to avoid quadratic time on long pages
	for _, r := range reports {
		for _, use := range r.GetNamespaceUses() {
			one := r
			one.NodeReport = &atollpb.NodeReport{NodeId: r.NodeId, NamespaceUses: []*atollpb.NamespaceUse{use}}
			uses[use.NamespaceId] = append(uses[use.NamespaceId], one)
		}
	}
	for i := range page {
		setUsage(&page[i], state, uses[page[i].ID])
	}
	return nil
}

// tokenUses holds the usage of tokens, by token id.
type tokenUses map[string]*atollpb.TokenUse

func (a *api) fetchTokenUsage(ctx context.Context, namespaceID uint64) (tokenUses, error) {
	reports, err := a.Control.Uses(ctx, namespaceID)
	if err != nil {
		return nil, a.toProblem(err)
	}
	uses := a.localTokenUsage()
	for _, r := range reports {
		if !r.Live {
			continue
		}
		for _, use := range r.TokenUses {
			sum := uses[use.TokenId]
			if sum == nil {
				sum = &atollpb.TokenUse{TokenId: use.TokenId}
				uses[use.TokenId] = sum
			}
			sum.LastUsedMs = max(sum.LastUsedMs, use.LastUsedMs)
			sum.Connections += use.Connections
		}
	}
	return uses, nil
}

// usesMax limits the tokens whose last use this node remembers, for tenants and for other tokens each.
const usesMax = 10_000

// recordTokenUse records that a token was used on this API, which the data nodes' reports don't cover.
func (a *api) recordTokenUse(c caller) {
	a.usesMu.Lock()
	defer a.usesMu.Unlock()
	uses := &a.uses
	if c.isTenant() {
		uses = &a.tenantUses
	}
	if *uses == nil || len(*uses) >= usesMax {
		*uses = map[string]int64{}
	}
	(*uses)[c.tokenID] = a.Now().UnixMilli()
}

func (a *api) localTokenUsage() tokenUses {
	a.usesMu.Lock()
	defer a.usesMu.Unlock()
	uses := tokenUses{}
	for _, noted := range []map[string]int64{a.uses, a.tenantUses} {
		for id, at := range noted {
			uses[id] = &atollpb.TokenUse{TokenId: id, LastUsedMs: at}
		}
	}
	return uses
}

func (u tokenUses) describeToken(t *atollpb.Token, namespace string) adminapi.Token {
	out := tokenJSON(t, namespace)
	if use := u[t.Id]; use != nil {
		out.Connections = uint64(use.Connections)
		if use.LastUsedMs > 0 {
			out.LastUsedAt = new(timeOf(use.LastUsedMs))
		}
	}
	return out
}
