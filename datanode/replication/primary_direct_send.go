package replication

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Sending an entry from the goroutine that has appended it.
//
// The simple way is to wake each stream's sender, which reads the entry back from the log. But a client that waits for the replicas then
// also waits for that wake-up. So the committer writes such an entry to each stream that has caught up, and wakes a sender only for the
// others. Entries that have only `async` and `local` writes are always left to the senders, which combine them (primary_stream_pacing.go).
//
// What must hold:
//
//   - The committer never waits for a peer or a disk, because all tenants wait for it. It only tries the sender's lock, writes with
//     directrpc.TrySend, and doesn't take leaderState.mu, which is held during disk writes.
//   - The stream stays in order. The entry must be the next one, and no view, read barrier or checksum request may be due before it.
//   - A chunk is the same as the sender's: it asks for the lease, and for an fsync if a reply needs one.
//   - Declining is always safe, because the sender then finds the entry in the log.

const (
	// directBytesMax is the size of the largest entry that the committer sends. Larger ones would delay other tenants' commits.
	directBytesMax = 64 << 10
	// directUnackedMax is how many entries a follower may have left unacknowledged, and still count as caught up.
	directUnackedMax = 64
)

// entryAppended is the primary's store.AppendListener.
func (o *source) entryAppended(body []byte, guaranteed bool) {
	senders := o.senders.Load()
	if senders == nil {
		return
	}
	for _, f := range *senders {
		if !guaranteed || !f.trySend(o.m, body) {
			notify(f.appended)
		}
	}
}

// addSender makes entryAppended serve a stream, until remove is called.
func (o *source) addSender(f *sender) (remove func()) {
	o.replaceSenders(func(list []*sender) []*sender { return append(list, f) })
	return func() {
		o.replaceSenders(func(list []*sender) []*sender {
			return slices.DeleteFunc(list, func(other *sender) bool { return other == f })
		})
	}
}

func (o *source) replaceSenders(change func([]*sender) []*sender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var list []*sender
	if old := o.senders.Load(); old != nil {
		list = slices.Clone(*old)
	}
	list = change(list)
	if len(list) == 0 {
		o.senders.Store(nil)
		return
	}
	o.senders.Store(&list)
}

// trySend sends an entry without waiting, and reports whether the stream has it now.
func (f *sender) trySend(m *Member, body []byte) bool {
	if !f.mu.TryLock() {
		return false
	}
	defer f.mu.Unlock()
	index := replog.BodyIndex(body)
	if index < f.next { // The sender has already found it in the log.
		return true
	}
	if !f.maySendDirectly(m, body) {
		return false
	}
	asked, needsSync, leads := m.tryBeginLeaseRequest()
	if !leads {
		return false
	}
	commit := f.store.Log().CommitIndexGivenLast(index)
	f.buf = appendWire(f.buf, body)
	chunk := &atollpb.LogChunk{Data: f.buf, CommitIndex: commit, LastIndex: index, Asked: asked, Sync: needsSync}
	f.buf = f.buf[:0]
	if !directrpc.TrySend(f.transport, &atollpb.SourceMessage{Kind: &atollpb.SourceMessage_Log{Log: chunk}}) {
		return false
	}
	f.reader.Skip(body)
	f.next++
	f.sentCommit = commit
	f.sentAt = time.Now()
	return true
}

// maySendDirectly reports whether an entry may be the stream's next message. The caller holds f.mu.
func (f *sender) maySendDirectly(m *Member, body []byte) bool {
	k := f.follower
	if f.failed || len(body) > directBytesMax || k.standby.Load() {
		return false
	}
	if replog.BodyIndex(body) != f.next {
		return false
	}
	select {
	case <-k.demoted:
		return false
	default:
	}
	if c := m.source.comparing.Load(); c != nil && c != f.comparison && c != k.compared.Load() {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if replog.BodyMinRevision(body) > max(f.view, k.ack.GetViewRevision()) {
		return false
	}
	if len(k.barriers.unsent) > 0 {
		return false
	}
	return f.next <= k.ack.GetWrittenIndex()+directUnackedMax
}
