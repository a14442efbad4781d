package usagereport

import (
	"cmp"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// report is a report that is being built.
type report struct {
	view    *tenant.View
	data    *store.Store
	now     time.Time
	elapsed time.Duration // Since the previous report.

	tokens     []*atollpb.TokenUse
	namespaces []*atollpb.NamespaceUse
	loaded     []*atollpb.NamespaceUse // The namespaces that have any load, whether or not they are in the report.
}

// addMarked adds the marked namespaces that have changed. If they may not all fit, those that have become idle go to the backlog.
func (r *Reporter) addMarked(p *report) {
	marks := slices.DeleteFunc(r.node.Queue.take(), func(st *Namespace) bool { return st.reported.packed })
	crowded := len(marks) > changedUsesMax
	if crowded { // The heavy ones go first, and then those that have waited longest.
		slices.SortStableFunc(marks, func(a, b *Namespace) int {
			return cmp.Or(cmp.Compare(b.HeavyNanos(), a.HeavyNanos()), cmp.Compare(a.reported.at, b.reported.at))
		})
	}
	for _, st := range marks {
		st.marked.Store(false) // Clear the mark first, so that later activity marks the namespace again.
		use := r.check(p, st, r.backlog.remove(st.ID))
		switch {
		case use == nil:
		case crowded && st.hasBecomeIdle(use):
			st.reported.window = window{} // Its small load would otherwise keep it active for loadSpan.
			r.backlog.add(st.ID, st.takeUnreported())
		default:
			r.addIfChanged(p, st, use, changedUsesMax)
		}
	}
}

// hasBecomeIdle reports whether all that is left of a namespace's activity is the fading of a small load. use was just measured.
func (n *Namespace) hasBecomeIdle(use *atollpb.NamespaceUse) bool {
	if use.Connections > 0 || hasTraffic(use) || n.reported.working {
		return false
	}
	// The backlog doesn't keep the warning about a large value, which only one measurement has.
	return n.HeavyNanos() == 0 && !slices.Contains(use.OverSoft, "value_bytes")
}

func hasTraffic(use *atollpb.NamespaceUse) bool {
	return use.CommandsPerSecond+use.InBytesPerSecond+use.OutBytesPerSecond > 0
}

// check measures a namespace. It returns nil if the namespace was deleted and has no sessions. pending is the namespace's
// activity from the backlog, or nil.
func (r *Reporter) check(p *report, st *Namespace, pending *unreported) *atollpb.NamespaceUse {
	ns := p.view.Namespace(st.ID)
	if (ns == nil || ns.Deleted()) && st.Connections() == 0 { // The ID of a deleted namespace is never reused.
		st.Forget()
		return nil
	}
	if pending != nil {
		st.restoreUnreported(pending)
	}
	use := r.measure(st, ns, p.data, p.elapsed, p.now)
	if feature.ShardCheck.EnabledAt(p.view.FormatVersion()) {
		use.ShardRefusals = st.Refused.Latest(&st.Queue.Clock, p.now)
	}
	st.reported.overSoft = len(use.OverSoft) > 0
	return use
}

// addIfChanged adds a namespace and its tokens if they have changed, while the report has fewer than limit of each. It marks the
// namespace again if something doesn't fit, or to report when its rates drop.
func (r *Reporter) addIfChanged(p *report, st *Namespace, use *atollpb.NamespaceUse, limit int) {
	again := hasTraffic(use) || len(st.reported.window.intervals) > 0
	if use.ExecutionNsPerSecond > 0 {
		p.loaded = append(p.loaded, use)
	}
	if st.activity() != st.reported.activity || !sameUse(use, st.reported.use) {
		if len(p.namespaces) < limit {
			p.namespaces = append(p.namespaces, st.buildEntry(use, p.now))
			r.sent = append(r.sent, st)
		} else {
			again = true
		}
	}
	var complete bool
	p.tokens, complete = st.appendTokenUsage(p.view, p.tokens, false, limit)
	if again || !complete {
		st.MarkForReport()
	}
}

// buildEntry returns the use as it goes into a report: with the activity since the namespace's last report. The use that is
// remembered has no activity, so that the rotation doesn't repeat any.
func (n *Namespace) buildEntry(use *atollpb.NamespaceUse, now time.Time) *atollpb.NamespaceUse {
	n.reported.use = use
	n.reported.at = now.UnixMilli()
	taken := n.takeUnreported()
	activity := taken.message()
	if activity == nil {
		return use
	}
	entry := proto.CloneOf(use)
	entry.Activity = activity
	return entry
}

// addBacklog adds namespaces of the backlog. They get the room that the marked namespaces have left, and finalUsesMax more.
func (r *Reporter) addBacklog(p *report) {
	const limit = changedUsesMax + finalUsesMax
	for room := finalUsesMax; room > 0 && len(p.tokens) < limit; {
		id, pending := r.backlog.removeOldest()
		if pending == nil {
			return
		}
		before := len(p.namespaces)
		switch st, packed := r.node.Find(id); {
		case st != nil:
			if use := r.check(p, st, pending); use != nil {
				r.addIfChanged(p, st, use, limit)
			}
		case packed != nil:
			r.addPacked(p, id, packed, pending)
		}
		if len(p.namespaces) > max(before, changedUsesMax) {
			room -= 1 + len(p.namespaces[before].Shards)/shardsPerUse
		}
	}
}

// addPacked adds a namespace that was packed while it waited in the backlog.
func (r *Reporter) addPacked(p *report, id uint64, packed *Packed, pending *unreported) {
	ns := p.view.Namespace(id)
	if ns == nil || ns.Deleted() {
		return
	}
	use := &atollpb.NamespaceUse{NamespaceId: id, Activity: pending.message()}
	use.Keys, use.Bytes, use.Shards = r.sizes(ns, p.data)
	p.tokens = packed.describe(use, p.tokens, p.view, &r.node.Queue.Clock)
	p.namespaces = append(p.namespaces, use)
	if r.sentPacked == nil {
		r.sentPacked = make(map[uint64]bool)
	}
	r.sentPacked[id] = true
}
