package group

import (
	"cmp"
	"time"
)

// Lowering is a pending decrease of failover_after. The zero value means that there is none.
//
// The value can't fall in one step. A successor could learn of it before the primary does, and start serving while the primary still
// relies on a longer lease. So it falls in stages:
//
//  1. The record gets a Lowering. A primary that sees it shortens its leases. Failovers still wait for the old value.
//  2. The primary shows in a lease request that it has seen that record. From then on no node obtains a long lease.
//  3. The metadata leader waits for the old value, because a replaced primary may still hold one. Then it proposes FinishLowering.
//
// Only the first stage is stored. A new metadata leader, or a new epoch, repeats the other two.
type Lowering struct {
	To       time.Duration
	Revision uint64 // Metadata revision of the operator's request.
}

// loweringAck records when the metadata leader learned that the primary knows of a Lowering.
type loweringAck struct {
	revision uint64 // Lowering.Revision, or 0.
	at       time.Duration
}

// SetFailoverAfter raises failover_after at once, or begins to lower it. It replaces a pending decrease to another value.
func (r Record) SetFailoverAfter(value time.Duration, revision uint64) Record {
	switch {
	case value == r.TargetFailoverAfter():
		return r
	case value < r.FailoverAfter:
		r.Lowering = Lowering{To: value, Revision: revision}
	default:
		r.FailoverAfter = value
		r.Lowering = Lowering{}
	}
	r.Revision = revision
	return r
}

// TargetFailoverAfter returns the value that the operator has set last. The primary's leases follow it at once.
func (r Record) TargetFailoverAfter() time.Duration { return cmp.Or(r.Lowering.To, r.FailoverAfter) }

// RecordKnownRevision records the revision of the primary's copy of the record, from a lease request that was granted.
func (w Watch) RecordKnownRevision(r Record, known uint64, now time.Duration) Watch {
	if known >= r.Lowering.Revision && w.lowering.revision != r.Lowering.Revision {
		w.lowering = loweringAck{revision: r.Lowering.Revision, at: now}
	}
	return w
}

// LoweringWait returns how long leases of the old length may still last. At 0 the leader may propose FinishLowering. ok is false if no
// decrease is pending, or the primary may not know of it yet.
func (w Watch) LoweringWait(r Record, now time.Duration) (wait time.Duration, ok bool) {
	if r.Lowering.To == 0 || w.Epoch != r.Epoch || w.lowering.revision != r.Lowering.Revision {
		return 0, false
	}
	return max(0, w.lowering.at+r.FailoverAfter-now), true
}
