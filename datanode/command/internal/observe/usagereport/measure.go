package usagereport

import (
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// measure returns a namespace's current usage, and lists and logs the soft limits that it exceeds. ns is nil if the
// namespace was deleted.
func (r *Reporter) measure(st *Namespace, ns *tenant.Namespace, data *store.Store, elapsed time.Duration, now time.Time) *atollpb.NamespaceUse {
	keys, bytes, shards := r.sizes(ns, data)
	t := &st.reported
	commands, in, out := st.Counters.Load(stats.Commands), st.Counters.Load(stats.InBytes), st.Counters.Load(stats.OutBytes)
	use := &atollpb.NamespaceUse{
		NamespaceId: st.ID, Keys: keys, Bytes: bytes, Shards: shards, Connections: uint32(st.Connections()),
		CommandsPerSecond: perSecond(commands-t.commands, elapsed), InBytesPerSecond: perSecond(in-t.in, elapsed),
		OutBytesPerSecond: perSecond(out-t.out, elapsed),
	}
	t.commands, t.in, t.out = commands, in, out
	st.measureLoad(use, r.covered)
	st.measureShards(use, r.covered, now)
	st.reportUnshardable(use)
	t.limited.observe(st, now)
	t.limited.describe(use)
	large := st.largeValue.Swap(false)
	if ns == nil || ns.Limits == nil {
		return use
	}
	l := ns.Limits
	for _, bound := range []struct {
		name string
		now  uint64
		soft uint64
	}{
		{"keys", use.Keys, softSize(ns, l.Keys)}, {"bytes", use.Bytes, softSize(ns, l.Bytes)}, {"connections", uint64(use.Connections), l.Connections.Soft},
		{"commands_per_second", use.CommandsPerSecond, l.Commands.Soft}, {"in_bytes_per_second", use.InBytesPerSecond, l.InBytes.Soft},
		{"out_bytes_per_second", use.OutBytesPerSecond, l.OutBytes.Soft}, {"execution_ms_per_second", use.ExecutionNsPerSecond / 1e6, l.Execution.Soft},
	} {
		if bound.soft != 0 && bound.now > bound.soft {
			use.OverSoft = append(use.OverSoft, bound.name)
			r.logSoftLimit(st, ns.Name, bound.name, now, "now", bound.now, "soft", bound.soft)
		}
	}
	if large {
		use.OverSoft = append(use.OverSoft, "value_bytes")
		r.logSoftLimit(st, ns.Name, "value_bytes", now, "soft", l.ValueBytes.Soft)
	}
	return use
}

// softSize returns the soft limit on a namespace's keys or bytes that this node checks, or 0. A cache grows to its hard limits and
// stays there, so a soft limit below one of them would warn forever. Only the metadata leader knows the size of a sharded namespace.
func softSize(ns *tenant.Namespace, limit tenant.Limit) uint64 {
	if ns.Eviction.Evicts() && limit.Hard != 0 || ns.Sharded() {
		return 0
	}
	return limit.Soft
}

func exceedsSoftSize(ns *tenant.Namespace, keys, bytes uint64) bool {
	exceeds := func(size, soft uint64) bool { return soft != 0 && size > soft }
	return ns.Limits != nil && (exceeds(keys, softSize(ns, ns.Limits.Keys)) || exceeds(bytes, softSize(ns, ns.Limits.Bytes)))
}

func (n *Namespace) totalWork() work {
	return work{n.Counters.Load(stats.ExecutionNanos), n.Counters.Load(stats.DiskReadBytes), n.Counters.Load(stats.LoggedBytes)}
}

// measureLoad adds the namespace's work during the time that has elapsed to its window, and sets the load in use.
func (n *Namespace) measureLoad(use *atollpb.NamespaceUse, elapsed time.Duration) {
	t, delaying := &n.reported, n.Execution.Update()
	all := n.totalWork()
	latest := interval{elapsed, all.minus(t.measured), latenciesOf(n.Execution.TakeLatencies())}
	t.measured = all
	t.latencies.add(latest.latencies)
	t.working = delaying || !latest.isIdle()
	t.window.add(&latest, delaying)
	t.window.setLoad(use)
	heavy := uint64(0)
	if use.ExecutionNsPerSecond >= heavyNanos {
		heavy = use.ExecutionNsPerSecond
		use.CommandsPerSecond = max(use.CommandsPerSecond, 1) // Slow commands don't end in every second.
	}
	n.heavyNanos.Store(heavy)
}

// logSoftLimit warns that a namespace exceeds a soft limit, at most once a minute for each limit.
func (r *Reporter) logSoftLimit(st *Namespace, name, limit string, now time.Time, figures ...any) {
	if now.Sub(st.reported.logged[limit]) < eventEvery {
		return
	}
	if st.reported.logged == nil {
		st.reported.logged = make(map[string]time.Time)
	}
	st.reported.logged[limit] = now
	r.node.Log.Warn("a namespace exceeds a soft limit", append([]any{"namespace", name, "namespace_id", st.ID, "limit", limit}, figures...)...)
}

func sameUse(a, b *atollpb.NamespaceUse) bool {
	return b != nil && a.Keys == b.Keys && a.Bytes == b.Bytes && a.Connections == b.Connections && a.Limited == b.Limited &&
		a.CommandsPerSecond == b.CommandsPerSecond && a.InBytesPerSecond == b.InBytesPerSecond &&
		a.OutBytesPerSecond == b.OutBytesPerSecond && slices.Equal(a.OverSoft, b.OverSoft) && sameLoad(a, b) &&
		sameShards(a, b) && a.UnshardableRequests == b.UnshardableRequests && len(a.ShardRefusals) == 0
}

// perSecond returns the rate of n events in d. It rounds up, so that any activity gives a rate above 0.
func perSecond(n uint64, d time.Duration) uint64 {
	return uint64(math.Ceil(float64(n) / max(d, 1).Seconds()))
}

func atLeast0(n int64) uint64 { return uint64(max(0, n)) }
