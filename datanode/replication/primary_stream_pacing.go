package replication

import (
	"context"
	"sync/atomic"
	"time"
)

// Pacing the log stream.
//
// The simple way is to send each entry as soon as it is written. But a message and its acknowledgement cost both nodes more than
// dozens of SETs. So while a follower hasn't acknowledged the last chunk, and no client waits for replicas, the next chunk collects
// entries for up to chunkInterval. An occasional write is sent at once. The price is that a failover under load can lose up to
// chunkInterval more of the writes at `async` and `local`.

const (
	chunkInterval = time.Millisecond
	// standbyChunkInterval applies to a standby, even while clients wait for other replicas.
	standbyChunkInterval = 10 * time.Millisecond
	// unpacedFor is how long the stream stays unpaced after a reply has waited for replicas.
	unpacedFor = time.Second
)

// pacing knows whether clients wait for the log streams.
type pacing struct {
	awaitedAt  atomic.Int64 // In Unix nanoseconds, or 0.
	forwarding atomic.Int64 // The number of streams on which replicas forward commands.
}

func (p *pacing) noteAwaited() { p.awaitedAt.Store(time.Now().UnixNano()) }

func (p *pacing) isAwaited() bool {
	if p.forwarding.Load() > 0 {
		return true
	}
	since := time.Since(time.Unix(0, p.awaitedAt.Load()))
	return since.Abs() < unpacedFor // The wall clock may have been set back.
}

// NoteForwarding records that a replica has just forwarded commands. Its client's next read waits for the log stream.
func (m *Member) NoteForwarding() { m.pacing.noteAwaited() }

// BeginForwarding records that a replica forwards commands until end is called. Its client's next read waits for the log stream.
func (m *Member) BeginForwarding() (end func()) {
	m.pacing.forwarding.Add(1)
	return func() {
		m.pacing.noteAwaited()
		m.pacing.forwarding.Add(-1)
	}
}

// collectEntries delays the sender's next chunk if the stream is busy and nobody waits for it.
func (p *pacing) collectEntries(ctx context.Context, f *sender) {
	f.mu.Lock()
	sent, sentAt := f.next-1, f.sentAt
	f.mu.Unlock()
	if f.acked() >= sent {
		return
	}
	interval := chunkInterval
	if f.follower.standby.Load() {
		interval = standbyChunkInterval
	} else if p.isAwaited() {
		return
	}
	left := interval - time.Since(sentAt)
	if left <= 0 {
		return
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-f.follower.barriers.queued: // A client has sent WAIT.
	case <-ctx.Done():
	}
}
