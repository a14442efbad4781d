package group

import (
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Deprecated: Use ReplicatedIndexes.
func (p Primary) Held() (written, synced uint64) { return p.ReplicatedIndexes() }

// Deprecated: Use ReplicaOnlyIndexes.
func (p Primary) Others() (written, synced uint64) { return p.ReplicaOnlyIndexes() }

// Deprecated: Use IsCommitted.
func (p Primary) Keeps(index uint64, durable bool) bool { return p.IsCommitted(index, durable) }

// Deprecated: Use MayAcknowledge.
func (p Primary) Acknowledges(index uint64, durable bool, now time.Duration) bool {
	return p.MayAcknowledge(index, durable, now)
}

// Deprecated: Use HasWriteQuorum.
func (p Primary) Takes() bool { return p.HasWriteQuorum() }

// Deprecated: Use NextInSyncChange.
func (p Primary) Next() (next Primary, c Change, ask bool) { return p.NextInSyncChange() }

// Deprecated: Use HoldsLease.
func (p Primary) Answers(now time.Duration) bool { return p.HoldsLease(now) }

// Deprecated: Use LeaseEnd.
func (p Primary) Until() time.Duration { return p.LeaseEnd() }

// Deprecated: Use RenewLease.
func (p Primary) Lease(asked time.Duration) Primary { return p.RenewLease(asked) }

// Deprecated: Use PersistentState.
func (p Primary) Note() Note { return p.PersistentState() }

// Deprecated: Use RecordLocalWrite.
func (p Primary) Wrote(last, synced uint64) Primary { return p.RecordLocalWrite(last, synced) }

// Deprecated: Use NoteEarlierLeasesExpired.
func (p Primary) Settle(now time.Duration) Primary { return p.NoteEarlierLeasesExpired(now) }

// Deprecated: Use RecordAck.
func (p Primary) Heard(m Member, written, synced uint64, asked time.Duration) Primary {
	return p.RecordAck(m, written, synced, asked)
}

// Deprecated: Use MarkUnresponsive.
func (p Primary) Miss(m Member) Primary { return p.MarkUnresponsive(m) }

// Deprecated: Use UpdateRecord.
func (p Primary) Learn(r Record) Primary { return p.UpdateRecord(r) }

// Deprecated: Use NewFailoverWatch.
func (r Record) Watch(now time.Duration) Watch { return r.NewFailoverWatch(now) }

// Deprecated: Use CheckJoin.
func (r Record) Admits(m Member) error { return r.CheckJoin(m) }

// Deprecated: Use ForcePrimary.
func (r Record) Force(m Member, history string, revision uint64) Record {
	return r.ForcePrimary(m, history, revision)
}

// Deprecated: Use RemoveNode.
func (r Record) Forget(node string, revision uint64) (Record, error) {
	return r.RemoveNode(node, revision)
}

// Deprecated: Use SetFailover.
func (r Record) Switch(on bool, revision uint64) Record { return r.SetFailover(on, revision) }

// Deprecated: Use IsStale.
func (r Record) Marked(m Member) bool { return r.IsStale(m) }

// Deprecated: Use PrimaryIsAlone.
func (r Record) Alone() bool { return r.PrimaryIsAlone() }

// Deprecated: Use AllStale.
func (r Record) AllMarked() bool { return r.AllStale() }

// Deprecated: Use WriteProto.
func (r Record) Put(g *atollpb.Group) { r.WriteProto(g) }

// Deprecated: Use GrantLease.
func (w Watch) Confirm(r Record, epoch uint64, now time.Duration) (Watch, bool) {
	return w.GrantLease(r, epoch, now)
}

// Deprecated: Use MarkProcessDead.
func (w Watch) Lost(r Record, node string) Watch { return w.MarkProcessDead(r, node) }

// Deprecated: Use FailoverDue.
func (w Watch) Due(r Record, refused bool, now time.Duration) bool {
	return w.FailoverDue(r, refused, now)
}

// Deprecated: Use RecordPromise.
func (w Watch) Heard(p Promise) Watch { return w.RecordPromise(p) }

// Deprecated: Use ChoosePrimary.
func (w Watch) Choose(r Record, target string, now time.Duration) (next Watch, c Change, ok bool) {
	return w.ChoosePrimary(r, target, now)
}

// Deprecated: Use RecordLease.
func (g Given) Give(epoch uint64, now time.Duration) Given { return g.RecordLease(epoch, now) }

// Deprecated: Use Proto.
func (m Member) Message() *atollpb.Member { return m.Proto() }

// Deprecated: Use Fence.
func (v Vote) End(epoch uint64) Vote { return v.Fence(epoch) }

// Deprecated: Use AcceptsEpoch.
func (v Vote) Obeys(epoch uint64) bool { return v.AcceptsEpoch(epoch) }

// Deprecated: Use WithFollowedSource.
func (v Vote) Follow(epoch uint64, source Member) Vote { return v.WithFollowedSource(epoch, source) }
