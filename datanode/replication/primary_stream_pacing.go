package replication

import (
	"context"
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
	// unpacedFor is how long the stream stays unpaced after a reply has waited for replicas.
	unpacedFor = time.Second
)

// collectEntries delays the sender's next chunk if the stream is busy and nobody waits for it.
func (m *Member) collectEntries(ctx context.Context, f *sender) {
	if f.acked() >= f.next-1 || m.replicasAreAwaited() {
		return
	}
	left := chunkInterval - time.Since(f.sentAt)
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

// replicasAreAwaited reports whether replies have recently waited for replicas, or may do so.
func (m *Member) replicasAreAwaited() bool {
	leader := m.leader.Load()
	return leader == nil || leader.clock()-time.Duration(leader.progress.awaitedAt.Load()) < unpacedFor
}
