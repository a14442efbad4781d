package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// The replica's side of write streams. Package writestream explains them, and forward_stream_primary.go has the other side.

// OpenWriteStream opens a stream to the group's primary for the writes of one client. Nothing has been executed after an error. That
// wraps an Error if it is the client's reply, or is a *writestream.Ended if the primary has refused for now.
type OpenWriteStream func(ctx context.Context, from ForwardOrigin) (*writestream.Stream, error)

// clientStream is a client's write stream on a replica.
type clientStream struct {
	stream *writestream.Stream // Nil until the first write with the session's current token.
	// pending is the batch that an event loop has begun to forward. It is set while the session's outcome is waitForwarded.
	pending *forwardedBatch
}

// isReady reports whether the session's next writes can be sent without opening a stream.
func (c *clientStream) isReady() bool { return c.stream != nil && c.stream.Ready() }

// close closes the stream, if there is one, and gives up the pending batch.
func (c *clientStream) close() {
	if c.stream != nil {
		c.stream.Close()
	}
	if c.pending != nil {
		c.pending.sources.release()
	}
	*c = clientStream{}
}

func (from *ForwardOrigin) streamSettings() writestream.Settings {
	return writestream.Settings{DB: from.DB, Proto: from.Proto, Client: from.Client}
}

// callPrimary has the primary execute the batch, and takes its replies. Its errors are those of Node.Forward.
func (f *forwardedBatch) callPrimary(ctx context.Context) error {
	e, c := f.ex, &f.s.writeStream
	if e.openWriteStream == nil || !feature.WriteStreams.EnabledAt(f.s.ns.format) {
		return e.node.Forward(ctx, f.from, f.calls, f.handleReply)
	}
	if c.stream != nil && c.stream.Sent() || c.isReady() {
		err := f.callOnStream(ctx)
		ended, ok := errors.AsType[*writestream.Ended](err)
		if !ok || ended.Refused != "" || f.answered > 0 {
			return f.handleStreamError(err)
		}
		// The primary has ended the session without executing a command, for example because the token is gone. The next opening tells why.
	}
	c.close()
	stream, err := e.openWriteStream(ctx, f.from)
	if errors.Is(err, writestream.ErrNoSlot) { // Node.Forward needs no session on the primary.
		return e.node.Forward(ctx, f.from, f.calls, f.handleReply)
	}
	if refusal, final := errors.AsType[Error](err); final {
		f.answerRest(errorReply(refusal))
		return nil
	}
	if err != nil {
		return f.handleStreamError(err)
	}
	c.stream = stream
	return f.handleStreamError(f.callOnStream(ctx))
}

func (f *forwardedBatch) callOnStream(ctx context.Context) error {
	return f.s.writeStream.stream.Call(ctx, f.from.SilenceMax, f.from.streamSettings(), f.calls, f)
}

// handleStreamError closes the stream after an error, and turns an orderly end into refusals of the unanswered commands.
func (f *forwardedBatch) handleStreamError(err error) error {
	if err == nil {
		return nil
	}
	f.s.writeStream.close()
	ended, ok := errors.AsType[*writestream.Ended](err)
	switch {
	case !ok:
		return err
	case ended.Refused != "":
		f.answerRest(ForwardReply{Refused: ended.Refused})
		return nil
	case f.answered == 0 && ended.Reply == "":
		return fmt.Errorf("%w: %w", ErrNotForwarded, err)
	case f.answered == 0: // The command is too large for the primary. The client's own connection stays open.
		f.handleReply(ForwardReply{RESP: redcon.AppendError(nil, strings.TrimSuffix(ended.Reply, connectionEnds))})
	}
	f.answerRest(ForwardReply{Refused: refusedBatchFull}) // They start a new batch without waiting.
	return nil
}

// answerRest gives all unanswered commands the same reply.
func (f *forwardedBatch) answerRest(r ForwardReply) {
	for range len(f.plan) - f.answered - len(f.refused) {
		f.handleReply(r)
	}
}

// ReplyBuffer implements writestream.Receiver. The replies are read to the place where addReply then appends them, so a large
// reply is counted before it arrives, and is in memory once. Nothing else may be written to the buffer in between.
func (f *forwardedBatch) ReplyBuffer(n int) []byte { return f.s.Out.Spare(n) }

// Reply implements writestream.Receiver.
func (f *forwardedBatch) Reply(resp []byte, frame *writestream.Header, keys *atollpb.KeyReport) {
	if frame == nil {
		f.timed++ // The frame's last reply has the time of all.
		f.addReply(ForwardReply{RESP: resp})
		return
	}
	f.addReply(ForwardReply{RESP: resp, Index: frame.Index, Epoch: frame.Epoch, Outcome: &atollpb.ForwardOutcome{
		TookNs: int64(frame.Took), Keys: keys,
		ScriptCommands: frame.ScriptCommands, ScriptInBytes: frame.ScriptInBytes, ScriptOutBytes: frame.ScriptOutBytes,
	}})
}
