package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// The margin above a namespace's limits on keys and bytes.
//
// A transaction or script is judged by what it adds as a whole (checkFinalQuota). That isn't enough for a job queue: a
// worker takes a job and records it as reserved, which adds a little, and only later deletes it. If that were refused, a
// full queue would stay full. Redis lets such a script exceed maxmemory without bound. Here a request that begins by
// removing something, or has the flag allow-oom, may exceed the limits by a margin.
//
// A write that leaves the namespace's size as it was doesn't count. Otherwise producers, which often send DEL or LTRIM
// before they write a key, would use up the workers' margin.

// The margin is a tenth of each limit, and at least marginKeysMin keys and marginBytesMin bytes.
const (
	marginShare    = 10
	marginKeysMin  = 16
	marginBytesMin = 256 << 10
)

// marginUse says whether the running transaction or script may use the margin. Its first write that changes
// anything decides.
type marginUse uint8

const (
	marginUndecided marginUse = iota
	marginDenied
	marginOpened // The first write has removed something. The margin is for the writes after it.
	marginAllowed
)

// allow lets the request use the margin, unless it has begun by adding data.
func (m *marginUse) allow() {
	if *m != marginDenied {
		*m = marginAllowed
	}
}

// noteMarginUse updates sc.margin after a transaction or script has called a command. A script in a shared batch never
// needs the margin, because it is restarted by itself if it doesn't fit.
func (sc *scratch) noteMarginUse(r *restrictions, p *planned, reply []byte) {
	if r == nil || !r.counted || sc.ctx.shared || p.kind != kindData || p.failed || p.cmd.Flags&family.FlagWrite == 0 {
		return
	}
	switch moves := p.cmd.movesData(); {
	case sc.margin == marginOpened:
		sc.margin = marginAllowed
	case sc.margin != marginUndecided:
	case moves && len(reply) > 1 && reply[0] == '$' && reply[1] != '-': // LMOVE has taken an element, which may leave the size as it was.
		sc.margin = marginOpened
	case sc.tx.CounterGrowth() == store.Counters{}:
	case moves || !p.cmd.addsData():
		sc.margin = marginOpened
	default:
		sc.margin = marginDenied
	}
}

// movesData reports whether a command adds data that it takes from another key, as LMOVE does.
func (c *command) movesData() bool {
	return c.addsData() && slices.ContainsFunc(c.Keys.Uses, func(u family.KeyUse) bool { return slices.Contains(u.Flags, "delete") })
}

// quotaMargin returns by how much a request that may use the margin can exceed the limits.
func (r *restrictions) quotaMargin() usage {
	limit := r.hard.Max()
	return usage{Keys: max(limit.Keys/marginShare, marginKeysMin), Bytes: max(limit.Bytes/marginShare, marginBytesMin)}
}

// marginCeiling is the usage up to which requests may use the margin, and the limits to which it belongs.
type marginCeiling struct {
	keys, bytes tenant.Limit
	top         usage
}

// computedFor reports whether the ceiling was computed for these limits. c may be nil.
func (c *marginCeiling) computedFor(l *tenant.Limits) bool {
	return c != nil && c.keys.Hard == l.Keys.Hard && c.bytes.Hard == l.Bytes.Hard
}

// usageCeiling returns the usage up to which requests may use the margin. That is normally the limits plus the margin. If a
// limit was lowered far below the namespace's usage, the margin begins at that usage instead, and follows it down.
func (r *restrictions) usageCeiling(now store.Counters) usage {
	limit, margin := r.hard.Max(), r.quotaMargin()
	top := usage{Keys: max(limit.Keys, now.Keys), Bytes: max(limit.Bytes, now.Bytes)}.Plus(margin)
	normal := limit.Plus(margin)
	if last := r.shard.marginCeiling.Load(); last.computedFor(&r.limits) {
		top = usage{Keys: min(top.Keys, last.top.Keys), Bytes: min(top.Bytes, last.top.Bytes)}
	} else {
		// Usage within the normal margin may come from before a restart or a failover, and must not raise the ceiling.
		if now.Keys <= normal.Keys {
			top.Keys = normal.Keys
		}
		if now.Bytes <= normal.Bytes {
			top.Bytes = normal.Bytes
		}
	}
	r.shard.marginCeiling.Store(&marginCeiling{r.limits.Keys, r.limits.Bytes, top})
	return top
}

// fitsMargin reports whether the running request, which adds need, may use the margin and stays within it. total also
// includes the reservations of other batches.
func (sc *scratch) fitsMargin(s *Session, need, total usage) bool {
	if sc.margin != marginAllowed || sc.reserved.exchanged { // UNFLUSH has the exact limits.
		return false
	}
	now := sc.ctx.NS.Counters()
	top := s.ns.restrictions.usageCeiling(now)
	return (need.Keys == 0 || now.Keys+total.Keys <= top.Keys) && (need.Bytes == 0 || now.Bytes+total.Bytes <= top.Bytes)
}
