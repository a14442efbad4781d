package command

import (
	"context"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/tidwall/redcon"
)

// A replica's event loop sends writes to the primary itself, and offers them again when replies arrive. In between, waitForwarded is
// the session's outcome. In all but the ordinary case, Executor.Execute finishes the batch on a goroutine.

// mayForwardInLoop reports whether an event loop may forward the part's commands. It opens no stream, and leaves out tracking clients,
// whose replies wait until this replica has applied their writes.
func (b *Batcher) mayForwardInLoop(part *batchPart) bool {
	s := part.session
	if part.plan[0].kind != kindForward || b.handle.Primary() {
		return false
	}
	return s.PushQueue() == nil && s.tracking.Mode() == nil && s.writeStream.isReady()
}

// startForwarded implements Offer for a part for which mayForwardInLoop is true.
func (b *Batcher) startForwarded(part *batchPart) Verdict {
	s, cmds := part.session, part.cmds
	n := min(len(part.plan), b.ex.limits.RunCommands)
	f := b.ex.beginForward(s, slices.Clone(part.plan[:n]), cmds[:n])
	if f == nil {
		return b.addAnswered(s, cmds, 1)
	}
	s.conn.awaitsShards.Store(true)
	s.writeStream.pending = f
	s.writeStream.stream.Start(f.from.streamSettings(), f.calls)
	b.forwarded = append(b.forwarded, s.writeStream.stream)
	s.stopAttempt(waitForwarded)
	return b.pollForwarded(s, cmds)
}

// flushForwarded sends the writes that Offer has forwarded in this iteration, normally with one write to a socket.
func (b *Batcher) flushForwarded() {
	for _, stream := range b.forwarded {
		stream.Flush()
	}
	clear(b.forwarded)
	b.forwarded = b.forwarded[:0]
}

// pollForwarded implements Offer for a session whose writes an event loop has begun to forward.
func (b *Batcher) pollForwarded(s *Session, cmds []redcon.Command) Verdict {
	stream := s.writeStream.stream
	switch progress := stream.Poll(); {
	case progress == writestream.MayWait || s.PushQueue() != nil:
		return Refused
	case progress == writestream.Pending:
		return Routed
	}
	s.stopAttempt(proceed)
	n := s.finishPendingForward(func(f *forwardedBatch) int {
		return f.finish(context.Background(), f.handleStreamError(stream.Receive(f)))
	})
	return b.addAnswered(s, cmds, n)
}

// finishPendingForward ends the batch that an event loop has begun to forward, and returns the number of commands answered. complete
// gets the replies.
func (s *Session) finishPendingForward(complete func(*forwardedBatch) int) int {
	f := s.writeStream.pending
	s.writeStream.pending = nil
	f.start = s.Out.Len() // Earlier replies may have been sent in the meantime.
	flags := f.plan[0].flags
	n := complete(f)
	s.conn.awaitsShards.Store(false)
	if n > 0 {
		s.finishReplies(f.start, flags)
	}
	return n
}
