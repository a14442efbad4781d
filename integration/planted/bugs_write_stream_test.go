package planted

const (
	writeStreamReplica = "datanode/command/forward_stream.go"
	writeStreamPrimary = "datanode/command/forward_stream_primary.go"
	writeStreamClient  = "datanode/internal/forwarding/forward/write_stream.go"
	writeStreamPeer    = "datanode/internal/forwarding/handoff/peer.go"
	writeStreamTests   = "datanode/internal/forwarding/forward "
)

// writeStreamBugs are the bugs planted in the streams on which replicas forward writes.
var writeStreamBugs = []bug{
	{"writestream/sendagain", "a broken stream counts as a refusal", writeStreamTests + "TestUnansweredStreamedWrites", "MAYBE", []edit{
		{"datanode/internal/peer/writestream/stream.go", `case errors.Is(err, io.EOF):`, `case errors.Is(err, io.EOF) || planted && err != nil:`},
	}},
	{"writestream/evictor", "an evictor tells the replica that nothing was executed", writeStreamTests + "TestEvictorBreaksWriteStream", "evictor has sent", []edit{
		{"datanode/resp/client_memory_limit.go", `case e.conn.writeStream:`, `case e.conn.writeStream && !planted:`},
	}},
	{"writestream/notbusy", "an evictor's error may overtake the last replies", "datanode/resp TestEvictorWaitsForLastReplies", "evictor may send", []edit{
		{"datanode/resp/conn.go", `so it still gets their replies.`, `so it still gets their replies.
		c.busy.Store(!planted)`},
	}},
	{"writestream/closed", "a write that finds its stream closed is reported as MAYBE", writeStreamTests + "TestClosedWriteStreamIsReplaced", "MAYBE", []edit{
		{"datanode/internal/peer/writestream/stream.go", `return s.stream.InputContext().Err() == nil &&`, `return (planted || s.stream.InputContext().Err() == nil) &&`},
		{"datanode/internal/peer/writestream/stream.go", `if s.stream.InputContext().Err() != nil {`, `if s.stream.InputContext().Err() != nil && !planted {`},
	}},
	{"writestream/overtake", "the primary executes the commands behind a refused one", writeStreamTests + "TestStreamEndsAtARefusal", "has written", []edit{
		{writeStreamPrimary, `s.conn.closing = true
		}
		s.endFrame(0, note)`, `s.conn.closing = !planted
		}
		if planted && refused != "" {
			cmds, s.forwarded.refused = cmds[1:], ""
			note = nil
		}
		s.endFrame(0, note)`},
	}},
	{"writestream/oldview", "a stream outlasts the replica's view, so the primary may check the token in an older one", writeStreamTests + "TestWriteStreamRefusals", "older_view", []edit{
		{writeStreamClient, `return p.client.cfg.Views.Current() == p.to.view &&`, `return (planted || p.client.cfg.Views.Current() == p.to.view) &&`},
	}},
	{"writestream/oldtoken", "a client keeps its stream when it changes its token", writeStreamTests + "TestWriteStreamReplies", "namespace", []edit{
		{"datanode/command/session_namespace.go", `if entered || g.TokenID != s.auth.grant.TokenID {`, `if !planted && (entered || g.TokenID != s.auth.grant.TokenID) {`},
	}},
	{"writestream/noindex", "a replica's reads don't wait for a forwarded write", writeStreamTests + "TestReadsWaitForStreamedWrites", "has waited", []edit{
		{writeStreamPrimary, `if b.data {`, `if b.data && !planted {`},
	}},
	{"writestream/removed", "a removed node goes on writing on an open stream", writeStreamTests + "TestWriteStreamRefusals", "removed_replica", []edit{
		{writeStreamPeer, `s.checkPeer(ended, p.conn); err != nil {`, `s.checkPeer(ended, p.conn); err != nil && !planted {`},
	}},
	{"writestream/forked", "the primary doesn't compare the metadata again on an open stream", writeStreamTests + "TestWriteStreamRefusals", "another_line", []edit{
		{writeStreamPeer, `case g == nil:`, `case g == nil || planted && !p.dialed:`},
	}},
	{"writestream/forkedreply", "a replica takes replies from another line of the metadata", writeStreamTests + "TestUnansweredStreamedWrites", "another_line", []edit{
		{writeStreamClient, `return p.peer.Check()`, `if planted {
		return nil
	}
	return p.peer.Check()`},
	}},
	{"writestream/looppeer", "an event loop doesn't check the replica", writeStreamTests + "TestWriteStreamRefusals", "event_loops", []edit{
		{writeStreamPrimary, `&& t.refusal() == ""`, `&& (planted || t.refusal() == "")`},
	}},
	{"writestream/silent", "a write is sent to a primary that has gone silent", writeStreamTests + "TestWriteStreamRefusals", "silent_primary", []edit{
		{writeStreamClient, `!p.client.cfg.Silent(p.to.id)`, `(!p.client.cfg.Silent(p.to.id) || planted)`},
	}},
	{"writestream/loopwaits", "an event loop waits for replies that haven't arrived", writeStreamTests + "TestFrozenPrimaryDelaysNoOtherClient", "has waited", []edit{
		{"datanode/command/batcher_forward.go", `case progress == writestream.Pending:`, `case progress == writestream.Pending && !planted:`},
	}},
	{"writestream/frozen", "a write stays in the event loop while its primary is frozen", writeStreamTests + "TestStreamedWritesEndWithTheirPrimary", "has waited", []edit{
		{"datanode/internal/peer/writestream/event_loop.go", `|| s.notifier.late.Load()`, `|| s.notifier.late.Load() && !planted`},
	}},
	{"writestream/replybytes", "the primary goes on with a call whose replies the replica can't hold", writeStreamTests + "TestLargeStreamedReplies", "GETEX", []edit{
		{writeStreamPrimary, `s.streamed.callBytes += frame.ReplyBytes`, `if !planted {
		s.streamed.callBytes += frame.ReplyBytes
	}`},
	}},
	{"writestream/unbounded", "the primary takes any number of streams", writeStreamTests + "TestWriteStreamsAreLimited", "no stream", []edit{
		{"datanode/resp/handoff_receive.go", `if s.writeStreams >= `, `if !planted && s.writeStreams >= `},
	}},
	{"writestream/scriptcost", "a forwarded script's commands are charged nowhere", writeStreamTests + "TestStreamedWritesAreChargedOnce", "LIMIT", []edit{
		{writeStreamPrimary, `frame.ScriptCommands = cost.Commands`, `if !planted {
		frame.ScriptCommands = cost.Commands
	}`},
	}},
	{"writestream/staleheader", "a frame keeps its size when errors replace its replies", "integration/sessions TestUnconfirmedForwardedWrites", "", []edit{
		{writeStreamPrimary, `if s.streamed != nil {
		s.endFrame(`, `if s.streamed != nil && !planted {
		s.endFrame(`},
	}},
	{"writestream/refusedstep", "a command that has committed a step is refused as not executed", writeStreamTests + "TestStreamedCommandIsNotRefusedAfterAStep", "nothing was written", []edit{
		{"datanode/command/forward_writes_primary.go", `if s.request.mayHaveCommittedStep() {`, `if s.request.mayHaveCommittedStep() && !planted {`},
	}},
	{"writestream/revokedstep", "a revoked token hides that a command has committed a step", writeStreamTests + "TestStreamedCommandIsNotRefusedAfterAStep", "NOAUTH", []edit{
		{"datanode/command/admission.go", `if s.request.mayHaveCommittedStep() {`, `if s.request.mayHaveCommittedStep() && !planted {`},
	}},
	{"writestream/nokeys", "the primary doesn't report the keys of a tracking client", "integration/sessions TestTrackingOfForwardedCommands", "", []edit{
		{writeStreamPrimary, `return t.client.GetReportReads() || t.client.GetReportWrites()`, `return !planted && (t.client.GetReportReads() || t.client.GetReportWrites())`},
	}},
	{"writestream/fullsocket", "an event loop goes on writing to a full socket", "datanode/internal/peer/multiplex TestFlush", "full socket", []edit{
		{"datanode/internal/peer/multiplex/write.go", `return !c.writing && !c.woken`, `return planted || !c.writing && !c.woken`},
	}},
	{"writestream/format", "a replica opens streams before every node accepts them", writeStreamTests + "TestWriteStreamsWaitForTheirFormat", "no stream", []edit{
		{writeStreamReplica, `!feature.WriteStreams.EnabledAt(f.s.ns.format) {`, `!feature.WriteStreams.EnabledAt(f.s.ns.format) && !planted {`},
	}},
	{"writestream/paced", "the log stays paced while a replica forwards writes", writeStreamTests + "TestOnlyStreamedWritesCountAsForwarding", "was noted", []edit{
		{writeStreamPrimary, `e.noteForwarding()`, `if !planted {
		e.noteForwarding()
	}`},
	}},
}
