package command

import (
	"cmp"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

const (
	// usesMax is the maximum number of tokens, and of namespaces, in one report.
	usesMax = 1000
	// usageEvery is the minimum interval between two reports, and thus the shortest period over which rates are
	// measured.
	usageEvery = 900 * time.Millisecond
	// Each usage report repeats some unchanged namespaces in rotation. steadyStep is their usual number. After a start
	// or a call of Usage.ResendAll, the number is catchUpStep until all namespaces were reported.
	steadyStep, catchUpStep = 200, 1000
	// eventEvery is the minimum interval between two warnings about the same soft limit of a namespace.
	eventEvery = time.Minute
)

// usageReport remembers what was last reported and logged for a namespace.
type usageReport struct {
	use               *atollpb.NamespaceUse // Nil if nothing was reported.
	commands, in, out uint64
	limited           uint64
	limitedMS         int64                // When limited was last seen to grow, in Unix milliseconds.
	logged            map[string]time.Time // The time of the last warning, by the limit's name.
	activity          activityCounts       // The counters when the namespace was last put into a report.
	at                int64                // When that was, in Unix milliseconds.
}

// activityCounts holds the counters from which the metadata leader builds a namespace's history.
type activityCounts struct{ commands, nanos, hits, misses, limited uint64 }

// activity counts commands by the duration histograms, because those have a forwarded command on only one node.
func (nc *namespaceCounters) activity() activityCounts {
	a := activityCounts{hits: nc.hits.Load(), misses: nc.misses.Load(), limited: nc.limited.Load()}
	for i := range nc.families {
		if f := nc.families[i].Load(); f != nil {
			a.nanos += f.nanos.Load()
			for j := range f.buckets {
				a.commands += f.buckets[j].Load()
			}
		}
	}
	return a
}

// send returns the use as it goes into a report: with the activity since the namespace's last report, given the
// current counters. The use that is remembered has no activity, so that the rotation doesn't repeat any.
func (r *usageReport) send(use *atollpb.NamespaceUse, a activityCounts, now time.Time) *atollpb.NamespaceUse {
	last := r.activity
	r.use, r.activity, r.at = use, a, now.UnixMilli()
	if a == last {
		return use
	}
	use = proto.CloneOf(use)
	use.Activity = &atollpb.NamespaceActivity{
		Commands: a.commands - last.commands, ExecutionNs: a.nanos - last.nanos,
		Hits: a.hits - last.hits, Misses: a.misses - last.misses, Limited: a.limited - last.limited,
	}
	return use
}

// Usage builds this node's reports on the usage of tokens and namespaces. A report contains what has changed since the
// last one. It also repeats a limited number of unchanged namespaces in rotation, because the metadata leader that
// receives the reports may have changed. A Usage is not safe for concurrent use.
type Usage struct {
	GroupID func() uint32 // Returns the node's group. If it is nil, the group owns every namespace.

	ex         *Executor
	at         time.Time     // The time of the last report.
	covered    time.Duration // See CoveredDuration.
	cursor     uint64        // The ID of the last namespace that the rotation has reached.
	catchingUp bool          // The rotation uses catchUpStep until it has covered all namespaces.
	sent       []*namespaceState
}

// NewUsage returns a Usage for the executor's node.
func NewUsage(e *Executor) *Usage { return &Usage{ex: e, catchingUp: true} }

// Collect returns the next report, with at most 1,000 tokens and 1,000 namespaces; the rest follows in later reports.
// It returns nothing if the last report is less than 900 ms old.
func (u *Usage) Collect(v *tenant.View, data *store.Store, now time.Time) (tokens []*atollpb.TokenUse, namespaces []*atollpb.NamespaceUse) {
	elapsed := now.Sub(u.at)
	if u.covered = 0; elapsed < usageEvery || v == nil || data == nil {
		return nil, nil
	}
	if u.covered = elapsed; u.at.IsZero() {
		u.covered = usageEvery
	}
	u.at = now
	u.ex.stats.marksMu.Lock()
	marks := u.ex.stats.marks
	u.ex.stats.marks = nil
	u.ex.stats.marksMu.Unlock()
	u.sent = u.sent[:0]
	if len(marks) > usesMax { // Not all may fit, so those that have waited longest go first.
		slices.SortStableFunc(marks, func(a, b *namespaceState) int { return cmp.Compare(a.reported.at, b.reported.at) })
	}
	for _, st := range marks {
		st.marked.Store(false) // Clear the mark first, so that later activity marks the namespace again.
		ns := v.Namespace(st.id)
		if (ns == nil || ns.Deleted()) && st.count() == 0 { // The ID of a deleted namespace is never reused.
			u.ex.forgetNamespace(st)
			continue
		}
		use := u.measure(st, ns, data, elapsed, now)
		// Check an active namespace again, to report when its rates drop.
		again := use.CommandsPerSecond+use.InBytesPerSecond+use.OutBytesPerSecond > 0
		if counted := st.counters.activity(); counted != st.reported.activity || !sameUse(use, st.reported.use) {
			if len(namespaces) < usesMax {
				namespaces = append(namespaces, st.reported.send(use, counted, now))
				u.sent = append(u.sent, st)
			} else {
				again = true
			}
		}
		all := false
		if tokens, all = st.tokenUses(v, tokens, false); !all || again {
			u.ex.markForUsage(st)
		}
	}
	return u.step(v, data, tokens, namespaces)
}

// CoveredDuration returns the time that the activity in the last result of Collect covers, or 0 if that call collected nothing.
func (u *Usage) CoveredDuration() time.Duration { return u.covered }

// step appends the next namespaces of the rotation, in the order of their IDs, whether or not they have changed.
func (u *Usage) step(v *tenant.View, data *store.Store, tokens []*atollpb.TokenUse, namespaces []*atollpb.NamespaceUse) ([]*atollpb.TokenUse, []*atollpb.NamespaceUse) {
	left := steadyStep
	if u.catchingUp {
		left = catchUpStep
	}
	for ns := range v.NamespacesAfter(u.cursor) {
		if left == 0 || len(namespaces) >= usesMax || len(tokens) >= usesMax {
			return tokens, namespaces
		}
		left--
		if got, ok := u.ex.stats.namespaces.Load(ns.ID); ok {
			st := got.(*namespaceState)
			if tokens, ok = st.tokenUses(v, tokens, true); !ok {
				return tokens, namespaces
			}
			if st.reported.use != nil && !slices.ContainsFunc(namespaces, func(n *atollpb.NamespaceUse) bool { return n.NamespaceId == ns.ID }) {
				use := proto.CloneOf(st.reported.use) // Reuse the last reported rates. Any change to them was already reported.
				sum := u.size(ns, data)
				use.Keys, use.Bytes = atLeast0(sum.Keys), atLeast0(sum.Bytes)
				namespaces = append(namespaces, use)
				if use.Keys != st.reported.use.Keys || use.Bytes != st.reported.use.Bytes { // Changed by expiry or replication.
					u.ex.markForUsage(st)
				}
			}
		} else if sum := u.size(ns, data); sum.Keys > 0 {
			if ns.Limits != nil {
				u.ex.markForUsage(u.ex.namespaceState(ns.ID)) // The next report checks its soft limits.
			}
			namespaces = append(namespaces, &atollpb.NamespaceUse{NamespaceId: ns.ID, Keys: atLeast0(sum.Keys), Bytes: atLeast0(sum.Bytes)})
		}
		u.cursor = ns.ID
	}
	u.cursor, u.catchingUp = 0, false
	return tokens, namespaces
}

// size returns a namespace's counters, or zero if this node's rows of it are only the stale or incoming copy of a move.
func (u *Usage) size(ns *tenant.Namespace, data *store.Store) store.Counters {
	if ns == nil || u.GroupID != nil && ns.Owner() != u.GroupID() {
		return store.Counters{}
	}
	return data.Usage(ns.ID)
}

// ResendAll starts reporting everything again. Call it when the receiver may have missed or lost earlier reports.
func (u *Usage) ResendAll() {
	u.catchingUp, u.cursor = true, 0
	for _, st := range u.sent {
		st.reported.use = nil
		u.ex.markForUsage(st)
	}
	u.sent = u.sent[:0]
}

// measure returns a namespace's current usage, and lists and logs the soft limits that it exceeds. ns is nil if the
// namespace was deleted.
func (u *Usage) measure(st *namespaceState, ns *tenant.Namespace, data *store.Store, elapsed time.Duration, now time.Time) *atollpb.NamespaceUse {
	sum := u.size(ns, data)
	t := &st.reported
	commands, in, out := st.counters.commands.Load(), st.counters.in.Load(), st.counters.out.Load()
	use := &atollpb.NamespaceUse{
		NamespaceId: st.id, Keys: atLeast0(sum.Keys), Bytes: atLeast0(sum.Bytes), Connections: uint32(st.count()), Limited: st.counters.limited.Load(),
		CommandsPerSecond: perSecond(commands-t.commands, elapsed), InBytesPerSecond: perSecond(in-t.in, elapsed),
		OutBytesPerSecond: perSecond(out-t.out, elapsed),
	}
	t.commands, t.in, t.out = commands, in, out
	if use.Limited != t.limited {
		t.limited, t.limitedMS = use.Limited, now.UnixMilli()
	}
	use.LimitedMs = t.limitedMS
	large := st.largeValue.Swap(false)
	if ns == nil || ns.Limits == nil {
		return use
	}
	l := ns.Limits
	// A cache grows to its hard limits and stays there, so a soft limit below one of them would warn forever.
	softSize := func(limit tenant.Limit) uint64 {
		if ns.Eviction.Evicts() && limit.Hard != 0 {
			return 0
		}
		return limit.Soft
	}
	for _, bound := range []struct {
		name string
		now  uint64
		soft uint64
	}{
		{"keys", use.Keys, softSize(l.Keys)}, {"bytes", use.Bytes, softSize(l.Bytes)}, {"connections", uint64(use.Connections), l.Connections.Soft},
		{"commands_per_second", use.CommandsPerSecond, l.Commands.Soft}, {"in_bytes_per_second", use.InBytesPerSecond, l.InBytes.Soft},
		{"out_bytes_per_second", use.OutBytesPerSecond, l.OutBytes.Soft},
	} {
		if bound.soft != 0 && bound.now > bound.soft {
			use.OverSoft = append(use.OverSoft, bound.name)
			u.logSoftLimit(st, ns.Name, bound.name, now, "now", bound.now, "soft", bound.soft)
		}
	}
	if large {
		use.OverSoft = append(use.OverSoft, "value_bytes")
		u.logSoftLimit(st, ns.Name, "value_bytes", now, "soft", l.ValueBytes.Soft)
	}
	return use
}

// logSoftLimit warns that a namespace exceeds a soft limit, at most once a minute for each limit.
func (u *Usage) logSoftLimit(st *namespaceState, name, limit string, now time.Time, figures ...any) {
	if now.Sub(st.reported.logged[limit]) < eventEvery {
		return
	}
	if st.reported.logged == nil {
		st.reported.logged = make(map[string]time.Time)
	}
	st.reported.logged[limit] = now
	u.ex.log.Warn("a namespace exceeds a soft limit", append([]any{"namespace", name, "namespace_id", st.id, "limit", limit}, figures...)...)
}

// tokenUses appends the usage of a namespace's tokens to uses: of every token if all is set, and otherwise of those
// that have changed since the last report. complete is false if usesMax was reached. It also forgets deleted tokens.
func (st *namespaceState) tokenUses(v *tenant.View, uses []*atollpb.TokenUse, all bool) (_ []*atollpb.TokenUse, complete bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for s, as := range st.sessions {
		if t := st.tokens[as.token]; t != nil {
			t.lastMS = max(t.lastMS, s.activity.lastActiveMS.Load())
		}
	}
	for id, t := range st.tokens {
		switch {
		case t.connections == 0 && v.Token(id) == nil:
			delete(st.tokens, id)
			continue
		case !all && t.lastMS == t.reportedMS && t.connections == t.reportedConnections:
			continue
		case len(uses) >= usesMax:
			return uses, false
		}
		t.reportedMS, t.reportedConnections = t.lastMS, t.connections
		uses = append(uses, &atollpb.TokenUse{TokenId: id, LastUsedMs: t.lastMS, Connections: t.connections})
	}
	return uses, true
}

func sameUse(a, b *atollpb.NamespaceUse) bool {
	return b != nil && a.Keys == b.Keys && a.Bytes == b.Bytes && a.Connections == b.Connections && a.Limited == b.Limited &&
		a.CommandsPerSecond == b.CommandsPerSecond && a.InBytesPerSecond == b.InBytesPerSecond &&
		a.OutBytesPerSecond == b.OutBytesPerSecond && slices.Equal(a.OverSoft, b.OverSoft)
}

// perSecond returns the rate of n events in d. It rounds up, so that any activity gives a rate above 0.
func perSecond(n uint64, d time.Duration) uint64 {
	return uint64((time.Duration(n)*time.Second + d - 1) / max(d, 1))
}

func atLeast0(n int64) uint64 { return uint64(max(0, n)) }
