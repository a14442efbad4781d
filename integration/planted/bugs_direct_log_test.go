package planted

const (
	directSendFile = "datanode/replication/primary_direct_send.go"
	comesNextTest  = "datanode/replication TestCommitterSendsOnlyWhatMayComeNext"
	bothLinksTest  = "internal/network/directrpc TestBothLinksRefuseTheSame"
	ackQueueTest   = "datanode/resp TestAcknowledgementsSendTheReplies"
)

// directLogBugs are the bugs planted in the log's direct stream, and in the replies that its acknowledgements send.
var directLogBugs = []bug{
	{"direct/senderlock", "the committer waits for a busy sender", comesNextTest, "the committer waits", []edit{
		{directSendFile, `if !f.mu.TryLock() {`, `if planted { f.mu.Lock() } else if !f.mu.TryLock() {`},
	}},
	{"direct/leaderlock", "the committer takes the lock that is held during disk writes", comesNextTest, "the committer waits", []edit{
		{directSendFile, `asked, needsSync, leads := m.tryBeginLeaseRequest()`, `if planted { m.beginLeaseRequest() }
	asked, needsSync, leads := m.tryBeginLeaseRequest()`},
	}},
	{"direct/fullsocket", "messages pile up behind a full socket", "internal/network/directrpc TestTrySendNeverWaitsAndLosesNothing", "keeps the messages", []edit{
		{"internal/network/directrpc/try_send.go", `|| s.conn.Socket.HasUnsent() {`, `|| s.conn.Socket.HasUnsent() && !planted {`},
	}},
	{"direct/partial", "the rest of a partial write is never sent", "internal/network/directrpc TestTrySendNeverWaitsAndLosesNothing", "chunk", []edit{
		{"internal/network/directrpc/try_send.go", `if s.conn.Socket.HasUnsent() {`, `if s.conn.Socket.HasUnsent() && !planted {`},
	}},
	{"direct/large", "the committer sends a large entry", comesNextTest, "large_entry", []edit{
		{directSendFile, `len(body) > directBytesMax`, `len(body) > directBytesMax && !planted`},
	}},
	{"direct/standby", "the committer sends to a standby", comesNextTest, "standby", []edit{
		{directSendFile, `k.standby.Load() {`, `k.standby.Load() && !planted {`},
	}},
	{"direct/unpaced", "the committer sends the entries of async writes", "datanode/replication TestCommitterAndSenderShareTheStream", "want 0", []edit{
		{directSendFile, `if !guaranteed || `, `if !guaranteed && !planted || `},
	}},
	{"direct/gap", "an entry overtakes earlier ones", comesNextTest, "behind", []edit{
		{directSendFile, `replog.BodyIndex(body) != f.next {`, `replog.BodyIndex(body) != f.next && !planted {`},
	}},
	{"direct/view", "an entry overtakes its view", comesNextTest, "view", []edit{
		{directSendFile, `k.ack.GetViewRevision()) {`, `k.ack.GetViewRevision()) && !planted {`},
	}},
	{"direct/barrier", "an entry overtakes a read barrier", comesNextTest, "barrier", []edit{
		{directSendFile, `len(k.barriers.unsent) > 0 {`, `len(k.barriers.unsent) > 0 && !planted {`},
	}},
	{"direct/checksum", "an entry overtakes a checksum request", comesNextTest, "checksum", []edit{
		{directSendFile, `c != k.compared.Load() {`, `c != k.compared.Load() && !planted {`},
	}},
	{"direct/position", "the sender loses its place in the log", "datanode/replication TestCommitterAndSenderShareTheStream", "have broken", []edit{
		{directSendFile, `f.reader.Skip(body)`, `if !planted { f.reader.Skip(body) }`},
	}},
	{"direct/nolease", "a chunk asks for no lease", "datanode/replication TestCommitterAsksForTheLeaseAndTheFsync", "the chunk of", []edit{
		{"datanode/replication/leader.go", `return asked, r.needsSync.Load(),`, `if planted { asked = 0 }
	return asked, r.needsSync.Load(),`},
	}},
	{"direct/nosync", "the chunk of a durable entry asks for no fsync", "datanode/replication TestCommitterAsksForTheLeaseAndTheFsync", "the chunk of", []edit{
		{"datanode/replication/leader.go", `r.needsSync.Store(true)`, `r.needsSync.Store(!planted)`},
	}},
	{"direct/ended", "a primary asks for a lease after its end", comesNextTest, "ended", []edit{
		{directSendFile, `if !leads {`, `if !leads && !planted {`},
	}},
	{"direct/unfenced", "a replica appends an entry of an epoch that it has fenced", "datanode/replication TestFencedReplicaAcknowledgesNoDirectChunk", "fenced", []edit{
		{"datanode/replication/follower_stream.go", `if in.epoch == 0 {`, `if in.epoch == 0 || planted {`},
	}},
	{"direct/format", "a replica dials a direct stream that an older primary doesn't serve", "datanode/replication TestDirectConnectionWaitsForTheFormatVersion", "version 5", []edit{
		{"datanode/replication/follower.go", `feature.DirectLog.EnabledAt(v.FormatVersion())`, `(feature.DirectLog.EnabledAt(v.FormatVersion()) || planted)`},
	}},
	{"direct/unauthorized", "a direct stream skips the checks of role and node id", bothLinksTest, "PermissionDenied", []edit{
		{"internal/network/directrpc/server.go", `err = s.Interceptor(h.service, stream, info, h.serve)`, `if planted { err = h.serve(h.service, stream) } else { err = s.Interceptor(h.service, stream, info, h.serve) }`},
	}},
	{"direct/norecheck", "the committer sends to a node that is no longer enrolled", bothLinksTest, "want PermissionDenied", []edit{
		{"rpc/mtls/rpc_authorization.go", `>= s.next.Load() {`, `>= s.next.Load() && !planted {`},
	}},
	{"direct/notclosed", "a direct stream outlasts its peer's removal", bothLinksTest, "want Unavailable", []edit{
		{"rpc/mtls/direct_conn.go", `return &directrpc.Conn{Conn: i.track(conn, p),`, `if planted { return &directrpc.Conn{Conn: conn, Socket: socket, AuthInfo: infoOf(p)}, nil }
	return &directrpc.Conn{Conn: i.track(conn, p),`},
	}},
	{"direct/servergate", "the committer's messages bypass the primary's lineage gate", bothLinksTest, "want Unavailable", []edit{
		{"internal/cluster/lineage/gate/server.go", `if own != s.checked.Load() || own != s.sent {`, `if (own != s.checked.Load() || own != s.sent) && !planted {`},
	}},
	{"direct/clientgate", "a direct stream bypasses the replica's lineage gate", bothLinksTest, "want Unavailable", []edit{
		{"internal/network/directrpc/client.go", `return c.Interceptor(ctx,`, `if planted { return c.open(ctx, desc, nil, method) }
	return c.Interceptor(ctx,`},
	}},
	{"direct/earlyreply", "any acknowledgement sends all waiting replies", ackQueueTest, "before the acknowledgement", []edit{
		{"datanode/command/batcher_pending_commit.go", `u.level, u.needsLease) {`, `u.level, u.needsLease) && !planted {`},
	}},
	{"direct/missedack", "a reply is queued after its acknowledgement, and stays", ackQueueTest, "early acknowledgement", []edit{
		{"datanode/resp/reply_after_ack_linux.go", `l.sendAcknowledged() // The`, `if !planted { l.sendAcknowledged() } // The`},
	}},
}
