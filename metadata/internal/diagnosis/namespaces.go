package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/metadata/internal/usage/pressure"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// refusalWindow is how long a namespace counts as a problem after one of its commands was rejected by a quota.
	// Usage alone doesn't show that a tenant is blocked: a write is rejected before it would exceed the byte limit.
	// Limits on rates and on execution time don't count, because throttling a tenant is their purpose.
	refusalWindow = time.Minute
	// A data import into a namespace counts as abandoned after importAbandonedMin without progress, if no client is
	// connected to the namespace. Connected clients may only be reading, so after importStallMax it counts as abandoned
	// in any case.
	importAbandonedMin = 3 * time.Second
	importStallMax     = time.Minute
	// dominantMin is how long a namespace must have taken most of a busy node. A shorter burst is no problem.
	dominantMin = 30 * time.Second
)

// Watched returns the ids of the namespaces whose usage statistics Find needs: those that may be at a hard limit, which
// control.Controller.NamespacesAtLimit returns, and those into which data is being imported.
func Watched(atLimit []uint64, reports []control.Report) []uint64 {
	ids := slices.Clone(atLimit)
	for _, r := range reports {
		ids = append(ids, r.ImportingNamespaces...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// namespaceUse is a namespace's usage, combined over all nodes.
type namespaceUse struct {
	keys, bytes    uint64 // on the primary
	connections    uint64 // on all nodes
	connectionsMax uint64 // on the node that has the most
	refusedAt      time.Time
	shards         []*atollpb.ShardUse // by slot; nil unless the namespace is sharded
}

func (f *finder) namespaceUsage() map[uint64]namespaceUse {
	all := map[uint64]namespaceUse{}
	for id, r := range f.reports {
		if !f.reportIsCurrent(id) {
			continue
		}
		for _, u := range r.NamespaceUses {
			sum := all[u.NamespaceId]
			if f.State.OwnerGroup(f.State.Namespace(u.NamespaceId)).GetPrimary() == id {
				sum.keys, sum.bytes = u.Keys, u.Bytes
			}
			sum.connections += uint64(u.Connections)
			sum.connectionsMax = max(sum.connectionsMax, uint64(u.Connections))
			refusedMs := pressure.ExhaustedMs(u)
			// refusedMs and TimeMs are from the node's clock, so only their difference is used.
			if at := f.Now.Add(-r.Age - millis(r.TimeMs-refusedMs)); refusedMs != 0 && at.After(sum.refusedAt) {
				sum.refusedAt = at
			}
			all[u.NamespaceId] = sum
		}
	}
	return all
}

func (f *finder) checkNamespaces() {
	uses := f.namespaceUsage()
	var limited []*atollpb.Namespace
	for id := range uses {
		if n := f.State.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE && n.Limits != nil {
			limited = append(limited, n)
		}
	}
	slices.SortFunc(limited, func(a, b *atollpb.Namespace) int { return strings.Compare(a.Name, b.Name) })
	for _, n := range limited {
		use := uses[n.Id]
		if placement.Sharded(n) {
			var total *atollpb.ShardUse
			use.shards, total = control.LiveShardUses(f.State, f.Reports, n)
			use.keys, use.bytes = total.GetKeys(), total.GetBytes()
		}
		f.checkLimits(n, use)
	}
	idle := map[uint64]int64{} // An import is idle only if it advances in no shard.
	for g := range f.State.Groups() {
		if !f.reportIsCurrent(g.Primary) {
			continue
		}
		r := f.reports[g.Primary]
		for _, id := range r.ImportingNamespaces {
			if n := f.State.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE && slices.Contains(raftfsm.OwnerGroupIDs(n), g.Id) {
				if least, ok := idle[id]; !ok || r.Health.GetImportIdleMs()[id] < least {
					idle[id] = r.Health.GetImportIdleMs()[id]
				}
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(idle)) {
		f.checkImport(f.State.Namespace(id).Name, millis(idle[id]), uses[id])
	}
}

func (f *finder) checkLimits(n *atollpb.Namespace, use namespaceUse) {
	if n.Eviction.Evicts() { // A cache is meant to be full. If it can't make room, its refusals are reported below.
		use.keys, use.bytes = 0, 0
	}
	var reached []string
	for _, l := range []struct {
		name      string
		use, hard uint64
	}{
		{"keys", use.keys, n.Limits.Keys.GetHard()}, {"bytes", use.bytes, n.Limits.Bytes.GetHard()}, {"connections", use.connectionsMax, n.Limits.Connections.GetHard()},
	} {
		if isFull(l.use, l.hard) {
			reached = append(reached, fmt.Sprintf("%d of %d %s", l.use, l.hard, l.name))
		}
	}
	action := "compare usage and limits with atoll ns show " + n.Name + "; raise a limit with atoll ns update " + n.Name + " --limit"
	switch ago := f.Now.Sub(use.refusedAt); {
	case len(reached) > 0:
		f.addProblem(trouble.NamespaceAtLimit, subject.Namespace(n.Name), "is at its hard limit: "+strings.Join(reached, ", "), action)
	case f.checkShardLimits(n, use.shards):
	// A rejection from before the namespace's last change is ignored, because that change may have raised the limit.
	case ago < refusalWindow && use.refusedAt.UnixMilli() > n.ModifiedMs:
		f.addProblem(trouble.NamespaceAtLimit, subject.Namespace(n.Name), "a hard limit refused a command "+rounded(ago)+" ago", action)
	}
}

// isFull reports whether 99% of a hard limit is in use, since another write then rarely fits.
func isFull(use, hard uint64) bool { return hard != 0 && use >= hard-hard/100 }

// checkLoad names the namespace that takes most of a busy node. The node decides whether one does, because that needs each second's
// figures. A hard limit on execution time means that the operator has chosen how much the namespace may take.
func (f *finder) checkLoad(node string) {
	load := f.reports[node].GetLoad()
	if !f.reportIsCurrent(node) || len(load.GetBusiest()) == 0 || millis(int64(load.DominantMs)) < dominantMin {
		return
	}
	n, executionMs := f.State.Namespace(load.Busiest[0].NamespaceId), load.Busiest[0].ExecutionNsPerSecond/1e6
	if n.GetState() != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE || n.Limits.GetExecutionMsPerSecond().GetHard() != 0 {
		return
	}
	summary := fmt.Sprintf("has taken most of node %s for %s: its commands execute for %d ms per second, and the node uses %d%% of its processors",
		node, rounded(millis(int64(load.DominantMs))), executionMs, min(100, load.ProcessorMsPerSecond/10/max(load.Processors, 1)))
	action := fmt.Sprintf("see its commands with atoll cli --namespace %s SLOWLOG GET; limit it with atoll ns update %[1]s --limit execution_ms_per_second=%d",
		n.Name, max(executionMs/200, 1)*100)
	f.addProblem(trouble.NamespaceDominates, subject.Namespace(n.Name), summary, action)
}

func (f *finder) checkImport(name string, idle time.Duration, use namespaceUse) {
	action := "run the import again to resume it, or abandon it with atoll ns end-import " + name
	switch {
	case use.connections == 0 && idle >= importAbandonedMin:
		f.addProblem(trouble.ImportStalled, subject.Namespace(name), "refuses writes because of an abandoned import: no importer is connected", action)
	case idle >= importStallMax:
		f.addProblem(trouble.ImportStalled, subject.Namespace(name), "refuses writes because of an import that has not advanced for "+rounded(idle), "if the import's source server simply has no new writes, do nothing; otherwise "+action)
	}
}
