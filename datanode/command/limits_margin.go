package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// The margin above a namespace's limits on keys and bytes.
//
// A transaction or script is judged by what it adds as a whole (checkOverdraft). That isn't enough for a job queue: a
// worker takes a job and records it as reserved, which adds a little, and only later deletes it. If that were refused, a
// full queue would stay full. Redis lets such a script exceed maxmemory without bound. Here a request that begins by
// removing something, or has the flag allow-oom, may exceed the limits by a margin.
//
// A removal that finds nothing doesn't count. Otherwise producers, which often send DEL before they write a key, would
// use up the workers' margin.

// The margin is a tenth of each limit, and at least marginKeysMin keys and marginBytesMin bytes.
const (
	marginShare    = 10
	marginKeysMin  = 16
	marginBytesMin = 256 << 10
)

// marginUse says whether the running transaction or script may use the margin. Its first write decides.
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

// noteCall decides by a command that the request has called, and by its reply.
func (m *marginUse) noteCall(p *planned, reply []byte) {
	switch {
	case p.failed || p.cmd.Flags&family.FlagWrite == 0:
	case *m == marginOpened:
		*m = marginAllowed
	case *m != marginUndecided:
	case !p.cmd.removes():
		*m = marginDenied
	case !foundNothing(reply):
		*m = marginOpened
	}
}

// removes reports whether a write takes data away, as LPOP and LMOVE do, or at least isn't meant to add any.
func (c *command) removes() bool {
	return !c.adds() || slices.ContainsFunc(c.Keys.Uses, func(u family.KeyUse) bool { return slices.Contains(u.Flags, "delete") })
}

// foundNothing reports whether a reply is zero, null or empty.
func foundNothing(reply []byte) bool {
	switch string(reply) {
	case ":0\r\n", "$-1\r\n", "*-1\r\n", "_\r\n", "*0\r\n", "~0\r\n":
		return true
	}
	return false
}

// margin returns by how much a request that may use the margin can exceed the limits.
func (r *rules) margin() usage {
	limit := r.hardLimits()
	return usage{max(limit.keys/marginShare, marginKeysMin), max(limit.bytes/marginShare, marginBytesMin)}
}

// marginCeiling is the usage up to which requests may use the margin, and the limits to which it belongs.
type marginCeiling struct{ limit, top usage }

// ceiling returns the usage up to which requests may use the margin. That is normally the limits plus the margin. If a
// limit was lowered far below the namespace's usage, the margin begins at that usage instead, and follows it down.
func (r *rules) ceiling(st *namespaceState, now store.Counters) usage {
	limit, margin := r.hardLimits(), r.margin()
	top := usage{max(limit.keys, now.Keys), max(limit.bytes, now.Bytes)}.plus(margin)
	normal := limit.plus(margin)
	if last := st.marginCeiling.Load(); last != nil && last.limit == limit {
		top = usage{min(top.keys, last.top.keys), min(top.bytes, last.top.bytes)}
	} else {
		// Usage within the normal margin may come from before a restart or a failover, and must not raise the ceiling.
		if now.Keys <= normal.keys {
			top.keys = normal.keys
		}
		if now.Bytes <= normal.bytes {
			top.bytes = normal.bytes
		}
	}
	st.marginCeiling.Store(&marginCeiling{limit, top})
	return top
}

// fitsMargin reports whether the running request, which adds need, may use the margin and stays within it. total also
// includes the reservations of other batches.
func (sc *scratch) fitsMargin(s *Session, need, total usage) bool {
	if sc.margin != marginAllowed || sc.reserved.exchanged { // UNFLUSH has the exact limits.
		return false
	}
	now := sc.ctx.NS.Counters()
	top := s.ns.rules.ceiling(s.ns.state, now)
	return (need.keys == 0 || now.Keys+total.keys <= top.keys) && (need.bytes == 0 || now.Bytes+total.bytes <= top.bytes)
}
