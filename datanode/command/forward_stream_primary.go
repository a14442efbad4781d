package command

import (
	"bytes"
	"context"
	"slices"

	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
	"google.golang.org/protobuf/proto"
)

// The primary's side of write streams (package writestream).
//
// The session of a write stream is served like a client's, and its buffers count as client memory. Its reply buffer holds at most
// one frame: beginFrame reserves the header before a batch, and endFrame fills it in. So nothing may send the buffer in between.
// Event loops only execute the ordinary case. Every refusal comes from executeStreamed.
//
// The primary doesn't rely on the replica's checks. It checks the token, the scope, the role and the rules of each command again.

// streamedState is the state of a session that serves a write stream.
type streamedState struct {
	checkPeer func() error
	client    *atollpb.ForwardClient
	frame     writestream.Header
	frameOpen bool // beginFrame has been called, and endFrame hasn't.
	callBytes int  // The size of the replies to the current call so far.

	// These fields are only used by executeStreamed.
	send     func() error
	answered int
}

// AcceptWriteStream turns a new session into one that executes the writes of a replica's client. v must be at least as new as the
// replica's view. checkPeer returns an error once the replica may send no more writes, and must not block. The error is for the client.
func (e *Executor) AcceptWriteStream(s *Session, v *tenant.View, state *atollpb.HandoffSession, checkPeer func() error) error {
	s.kind = sessionWriteStream
	s.handoff.allowed = false
	s.streamed = &streamedState{checkPeer: checkPeer}
	e.sessions.unlist(s) // The replica lists the client.
	from := ForwardOrigin{NamespaceID: state.GetForwarded().GetNamespaceId(), TokenID: state.GetTokenId()}
	g, ok := from.grantIn(v, e.env.NowMS())
	if !ok {
		return errRevoked
	}
	e.applyGrant(s, v, g)
	e.stats.handoffs.writeStreams.Add(1)
	return nil
}

// takeCallHeader applies the header of a call if cmds begin with one, and returns the other commands. Doing so again has no effect
// until one of those has been answered.
func (s *Session) takeCallHeader(cmds []redcon.Command) []redcon.Command {
	if len(cmds) == 0 || !writestream.IsCallHeader(cmds[0].Args) {
		return cmds
	}
	s.streamed.callBytes = 0
	settings, err := writestream.ParseCallHeader(cmds[0].Args)
	if err != nil || settings != nil && settings.DB >= databases {
		s.conn.drop = true
		return nil
	}
	if settings != nil {
		s.DB = settings.DB
		s.Out.SetProto(settings.Proto)
		s.adoptClientState(settings.Client)
		s.streamed.client = settings.Client
	}
	return cmds[1:]
}

// reportsKeys reports whether the replica needs the keys of each command, for a client that tracks them.
func (t *streamedState) reportsKeys() bool {
	return t.client.GetReportReads() || t.client.GetReportWrites()
}

// refusal returns why the stream's next command must not run, or "".
func (t *streamedState) refusal() string {
	if t.checkPeer() != nil {
		return refusedPeer
	}
	return BatchRefusal(t.client, t.callBytes)
}

// refuseIfWaitInterrupted refuses a write stream's next command if this node's shutdown has interrupted its wait, and reports whether
// it has. errClosingSoon would be untrue, as the client's connection stays open.
func (s *Session) refuseIfWaitInterrupted(p *planned) bool {
	if Error(p.refusal) != errClosingSoon && s.room.refusal != errClosingSoon {
		return false
	}
	s.refuseForwarded(refusedPrimaryChange)
	return true
}

// mayShareBatch is the part of Batcher.mayShareBatch for write streams.
func (t *streamedState) mayShareBatch(handle StoreHandle) bool {
	return handle.Primary() && !t.reportsKeys() && t.refusal() == ""
}

// countForwardable returns how many of the planned commands of a session with the property onlyWrites may form a batch.
func (s *Session) countForwardable(plan []planned) int {
	if s.streamed != nil && s.streamed.reportsKeys() { // A report is for one command.
		plan = plan[:1]
	}
	if i := slices.IndexFunc(plan, func(p planned) bool { return !p.isForwardable() }); i >= 0 {
		return i
	}
	return len(plan)
}

// beginFrame reserves a frame's header in the empty reply buffer.
func (e *Executor) beginFrame(s *Session) {
	e.noteForwarding()
	s.streamed.frame = writestream.Header{}
	s.streamed.frameOpen = true
	s.forwarded.scriptCost = ScriptCost{}
	if s.output.bytesMax > 0 {
		s.Out.SetLimit(s.output.bytesMax + writestream.HeaderBytes)
	}
	var header [writestream.HeaderBytes]byte
	s.Out.Raw(header[:])
	s.output.flushed = s.Out.Len() // The header is no reply that a wait must send first. This spares a pipeline's later frames an attempt.
	if s.streamed.reportsKeys() {
		s.scratch.get().changes.Report = tracking.NewReport(s.streamed.client)
	}
}

// recordInFrames adds a finished batch to the frames of the write streams that have taken part in it.
func (b *batch) recordInFrames() {
	for i := range b.parts {
		part := &b.parts[i]
		if part.session.streamed == nil {
			continue
		}
		frame := &part.session.streamed.frame
		frame.Took += part.took
		frame.Epoch = b.handle.Store().Applied().Epoch
		if b.data { // The index is set even if a write changed nothing, since the client may next read what the write saw.
			frame.Index = max(frame.Index, b.sc.dependsOn)
		}
	}
}

// endFrame completes the frame, which has the replies to n commands. note may be nil.
func (s *Session) endFrame(n int, note *atollpb.ForwardResponse) {
	s.streamed.frameOpen = false
	if n == 0 {
		s.Out.Rewind(writestream.HeaderBytes) // A session that ends may have written an error, which answers no command.
	}
	if n == 0 && note == nil {
		s.Out.Truncate(0)
		return
	}
	if s.conn.closing {
		s.removeClosingRemark()
	}
	frame, cost := &s.streamed.frame, s.forwarded.scriptCost
	frame.Replies = n
	frame.ReplyBytes = s.Out.Len() - writestream.HeaderBytes
	frame.ScriptCommands = cost.Commands
	frame.ScriptInBytes = cost.InBytes
	frame.ScriptOutBytes = cost.OutBytes
	s.streamed.callBytes += frame.ReplyBytes
	if note != nil {
		encoded, _ := proto.Marshal(note) // Only string fields can be invalid, and the refusals are constants.
		frame.NoteBytes = len(encoded)
		s.Out.SetLimit(0)
		s.Out.Raw(encoded)
	}
	if s.Out.Overflowed() {
		s.conn.drop = true
		return
	}
	frame.Put(s.Out.Bytes())
}

// updateFrame corrects the header after the replies of a completed frame have been replaced. It does nothing in other sessions.
func (s *Session) updateFrame() {
	if s.streamed != nil {
		s.endFrame(s.streamed.frame.Replies, nil)
	}
}

// removeClosingRemark removes the remark that the connection ends from the last reply, because the client's own connection doesn't.
func (s *Session) removeClosingRemark() {
	const suffix = connectionEnds + "\r\n"
	if bytes.HasSuffix(s.Out.Bytes(), []byte(suffix)) {
		s.Out.Truncate(s.Out.Len() - len(suffix))
		s.Out.Raw([]byte("\r\n"))
	}
}

// executeStreamed implements Execute for a write stream.
func (e *Executor) executeStreamed(ctx context.Context, s *Session, cmds []redcon.Command, flush func() error) error {
	t := s.streamed
	t.send = flush
	cmds = s.takeCallHeader(cmds)
	for len(cmds) > 0 && !s.conn.ending() {
		t.answered = 0
		e.beginFrame(s)
		_ = e.executePipeline(ctx, s, cmds, func() error { return nil }) // It only returns the callback's error.
		if !t.frameOpen {
			break
		}
		cmds = cmds[t.answered:]
		refused := s.forwarded.refused
		if refused != "" {
			s.conn.drop = false // Admission has set it.
		} else if len(cmds) > 0 && !s.conn.ending() {
			refused = e.refuseOrAwaitPrimaryRole(ctx, s)
		}
		var note *atollpb.ForwardResponse
		if refused != "" {
			note = &atollpb.ForwardResponse{Refused: refused}
			s.conn.closing = true
		}
		s.endFrame(0, note)
	}
	return nil
}

// sendFrame sends the replies to n commands of executeStreamed, and begins the next frame unless the session ends.
func (e *Executor) sendFrame(s *Session, n int) {
	t := s.streamed
	t.answered += n
	var note *atollpb.ForwardResponse
	if t.reportsKeys() {
		note = &atollpb.ForwardResponse{Outcome: s.forwardOutcome()}
	}
	s.endFrame(n, note)
	if s.conn.ending() { // The network layer sends the last replies, even if the connection has been evicted.
		return
	}
	if t.send() != nil {
		s.conn.drop = true
		return
	}
	e.beginFrame(s)
}
