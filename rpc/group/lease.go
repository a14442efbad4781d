package group

import (
	"math"
	"time"
)

// All times are durations on the clock of the node that notes them, which must go on while the process is stopped. No two nodes compare theirs: they only
// have to run equally fast, within the quarter that the primary leaves of failover_after.

// Answers reports whether the primary may send a reply that rests on nothing but its own word: to a read, or to an `async` or `local` write. It is asked
// once the work is done, not before: the process may have been stopped in between.
func (p Primary) Answers(now time.Duration) bool { return now >= p.Opens && now < p.Until() }

// Until returns when the primary's lease ends.
//
// The lease counts from the moment at which the primary asked, since the answer may have been long on its way. Either the metadata leader has
// confirmed the epoch with its majority, or every other member that the primary waits for has, among which the next primary is. A
// group of one needs nobody.
func (p Primary) Until() time.Duration {
	if p.Known.Failover == Off { // nobody replaces it without its promise, except for an operator who insists
		return math.MaxInt64
	}
	end := func(asked time.Duration) time.Duration {
		if asked == 0 {
			return 0
		}
		return asked + p.Known.FailoverAfter*3/4
	}
	members := time.Duration(math.MaxInt64)
	p.eachAwaited(func(peer Peer) { members = min(members, end(peer.Confirmed)) })
	return max(end(p.Leased), members)
}

// Lease notes that the metadata service has confirmed the epoch, as the primary asked it to at a moment.
func (p Primary) Lease(asked time.Duration) Primary {
	p.Leased = max(p.Leased, asked)
	return p
}

// Given is what a member remembers of the leases that it has given, since a primary may answer by them.
type Given struct {
	Epoch uint64        // of the last one; 0: none since the process began
	Last  time.Duration // when it gave the last one, or when its process began, which has forgotten those before
	Older time.Duration // when it gave the last one of an epoch before that, or its process began
}

// Began is what a new process knows: the one before it may have given a lease just now.
func Began(now time.Duration) Given { return Given{Last: now, Older: now} }

// Give notes a lease that the member gives to the primary of an epoch.
func (g Given) Give(epoch uint64, now time.Duration) Given {
	if epoch != g.Epoch {
		g.Epoch, g.Older = epoch, g.Last
	}
	g.Last = now
	return g
}

// opens returns when the primary of a new epoch may begin to answer: once nobody can rely any more on what this node has confirmed. Where the primary of
// the epoch before has ended, only those before it count.
func (g Given) opens(r Record) time.Duration {
	switch {
	case r.Before.Epoch == 0, r.Before.Ended && r.Before.Opened:
		return 0
	case r.Before.Ended && g.Epoch == r.Before.Epoch:
		return g.Older + r.FailoverAfter
	}
	return g.Last + r.FailoverAfter
}
