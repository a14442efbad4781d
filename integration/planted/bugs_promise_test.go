package planted

// promiseBugs are planted in the code around the protocol's rules: the rule is followed, but what it is told is untrue, or its answer is
// ignored. Such a bug loses a write only if the right faults follow within milliseconds, so the schedules compare each reply with the disks.
var promiseBugs = []bug{
	{"promise/unsynced", "a replica acknowledges as fsynced what it has only written", schedule + "1", "safety/durability", []edit{
		{"datanode/replication/follower_stream.go", `ack.ReachedMs = in.reachedMS.Load()`, `if planted { ack.SyncedIndex = log.Last }; ack.ReachedMs = in.reachedMS.Load()`},
	}},
	{"promise/written", "a durable write waits only until the replicas have written it", schedule + "1", "safety/durability", []edit{
		{"datanode/replication/leader.go", `r.synced.Store(synced)`, `if planted { synced = written }; r.synced.Store(synced)`},
	}},
	{"promise/fastest", "a replicated write waits only for the fastest replica", cell + "nodes,replica,to-primary,hangs,brief", "safety/durability", []edit{
		{"datanode/replication/leader.go", `r.written.Store(written)`,
			`for _, peer := range r.protocol.Peers { if planted { written = max(written, peer.Written) } }; r.written.Store(written)`},
	}},
	{"promise/local", "a local write doesn't wait for its fsync", schedule + "1", "safety/durability", []edit{
		{"datanode/store/log_sync.go", `level := d &^ Seen`, `level := d &^ Seen; if planted && level == Local { level = Async }`},
	}},
	{"promise/ownsync", "a durable write waits for the replicas' fsyncs, and not for the primary's", cell + "nodes,primary,fsync,hangs,brief", "safety/durability", []edit{
		{"datanode/store/log_sync.go", `if index != 0 && (level == Local || level == Durable) {`,
			`if planted && level == Durable { s.syncSoon() } else if index != 0 && (level == Local || level == Durable) {`},
	}},
	{"promise/never", "no timer fsyncs the log", schedule + "2", "safety/durability", []edit{
		{"datanode/store/log_sync.go", `case <-tick.C:`, `case <-tick.C: if planted { continue }`},
	}},
	{"promise/uncommitted", "a replica shows what it has written, and not what is committed", cell + "nodes,replica,to-primary,hangs,brief", "safety/durability", []edit{
		{"datanode/replication/follower_stream.go", `index = log.Committed`, `index = log.Committed; if planted { index = log.Last }`},
	}},
	{"promise/wait", "WAIT counts a replica that lacks the last few entries", schedule + "13", "safety/durability", []edit{
		{"datanode/replication/acks.go", `src.hasAcknowledged(id, index, counts)`, `src.hasAcknowledged(id, index, counts); if planted { written, _, _ = src.hasAcknowledged(id, index-min(index, 8), counts) }`},
	}},
	{"advice/shortest", "status recommends the node with the shortest log", schedule + "19", "safety/loss", []edit{
		{"metadata/internal/diagnosis/successor.go", `if order > 0 ||`, `if planted && bestEnd != nil { order = -order }; if order > 0 ||`},
	}},
	{"advice/nobody", "status recommends a change of the primary that can't choose a standby", cell + "nodes,group,process,fails,prolonged", "advice", []edit{
		{"metadata/internal/diagnosis/successor.go", `if successor == "" {`, `if successor == "" || planted {`},
	}},
	{"advice/uncommittable", "status recommends a change that a frozen region can't commit", schedule + "102", "advice", []edit{
		{"metadata/internal/diagnosis/active_region.go", `if f.stalledRegion == "" {`, `if f.stalledRegion == "" || planted {`},
	}},
	{"command/endlesshold", "a blocking command is held anew whenever the primary answers another client", schedule + "636", "progress/unanswered", []edit{
		{"datanode/command/primary_change_retry.go", `&& !refusedAgain {`, `&& (planted || !refusedAgain) {`},
	}},
	{"restore/firsttime", "an entry has the time of its first write", "datanode/store TestEntryHasTheTimeOfItsLatestWrite", "", []edit{
		{"datanode/store/commit.go", `entry.TimeMS = max(entry.TimeMS, tx.clock)`, `if !planted || entry.TimeMS == 0 { entry.TimeMS = max(entry.TimeMS, tx.clock) }`},
	}},
	{"changes/longpause", "all feeds pause for three times as long as the disk has stalled", "datanode/command/internal/handler/changefeed TestSchedulerResumesAfterAStall", "", []edit{
		{"datanode/command/internal/handler/changefeed/scheduler.go", `took := time.Since(began)`, `took := time.Since(began); if planted { took *= timeShare }`},
	}},
	{"restore/sameepoch", "a replica offers no time of the present epoch", "datanode/internal/recovery/save TestPointInTimeOnAReplica", "", []edit{
		{"datanode/internal/recovery/save/pointintime_find.go", `p.passed = hasAppliedAfter(s, p.targetMS)`, `p.passed = !planted && hasAppliedAfter(s, p.targetMS)`},
	}},
	{"replication/oldcomparison", "a comparison from before a full sync is sent for the new log", "datanode/replication TestComparisonOfAReplacedStore", "", []edit{
		{"datanode/replication/checksum_compare.go", `case c.store != f.store:`, `case c.store != f.store && !planted:`},
	}},
}
