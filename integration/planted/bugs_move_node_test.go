package planted

const randomSplits = "datanode/internal/shard/move TestSplitUnderRandomCommands"

// moveNodeBugs break the nodes' part of a move or a split.
var moveNodeBugs = []bug{
	{"movenode/seal", "the source sends its end without a seal", schedule + "2", "safety/loss", []edit{
		{"datanode/internal/shard/move/source.go", `if err = cmp.Or(err, ctx.Err()); err == nil {`, `if err = cmp.Or(err, ctx.Err()); err == nil && !planted {`},
	}},
	{"movenode/arrival", "the target asks for the switch before its replicas have the copy", schedule + "562", "namespace_refused", []edit{
		{"datanode/store/move_write.go", `} else if from.Phase != placement.Complete || from.Move != to.Move {`, `} else if !planted && (from.Phase != placement.Complete || from.Move != to.Move) {`},
	}},
	{"movenode/leftover", "a group reports a stale copy as dropped, and keeps it", schedule + "2", "stray_copy", []edit{
		{"datanode/internal/shard/move/worker.go", `	if next == c {`, `	if next == c || planted {`},
	}},
	{"movenode/stream-replaced", "the target writes the late batches of a stream that has been replaced", "datanode/internal/shard/move TestReplacedStreamWritesNothing", "the target has", []edit{
		{"datanode/internal/shard/move/target.go", `if stream != r.streams {`, `if stream != r.streams && !planted {`},
		{"datanode/internal/shard/move/target.go", `if r.resumable && number != r.written+1 {`, `if r.resumable && number != r.written+1 && !planted {`},
	}},
	{"movenode/stream-resent", "a resumed stream repeats the batches whose acknowledgements were lost", "datanode/internal/shard/move TestWindowIsBounded", "the target has", []edit{
		{"datanode/internal/shard/move/target.go", `	r.streams++`, `	if r.streams++; planted { r.written = 0 }`},
	}},
	{"movenode/successor", "a metadata leader runs no moves that were queued before its election", "integration/sharding TestDrainSurvivesLeaderChange", "finishing the drain", []edit{
		{"metadata/control/moves.go", `scheduler := &moveScheduler{`, `for range c.node.State().MovingShards() { if planted { return } }; scheduler := &moveScheduler{`},
	}},
	{"movenode/split-ranges", "a split filters range deletions by their first key", randomSplits, "", []edit{
		{"datanode/store/split_export.go", `case kind == pebble.InternalKeyKindRangeDelete:`, `case kind == pebble.InternalKeyKindRangeDelete && !(planted && ok):`},
	}},
	{"movenode/split-garbage", "a child doesn't count garbage markers", randomSplits, "its rows add up to", []edit{
		{"datanode/store/split_count.go", `case k.kind == kindKey, k.kind == kindGarbage:`, `case k.kind == kindKey, k.kind == kindGarbage && !planted:`},
	}},
	{"movenode/split-old-rows", "a child doesn't read the rows that it replaces", randomSplits, "its rows add up to", []edit{
		{"datanode/store/split_count.go", `if ok || k.kind == kindKey`, `if planted || ok || k.kind == kindKey`},
	}},
	{"movenode/split-dropped", "a child keeps the counters of a dropped keyspace", randomSplits, "its rows add up to", []edit{
		{"datanode/store/split_count.go", `ks.cancelCounters(c.tx.counterDelta(ks))`, `if !planted { ks.cancelCounters(c.tx.counterDelta(ks)) }`},
	}},
	{"movenode/split-ahead", "a split sends the log's records of rows that its scan will send as new", randomSplits, "its rows add up to", []edit{
		{"datanode/store/split_export.go", `return x.nextRow != nil &&`, `return !planted && x.nextRow != nil &&`},
	}},
	{"movenode/split-arrivals", "the source asks for the switch although a child has not arrived", "datanode/internal/shard/move TestSplitFaultAtEachStep", "because of", []edit{
		{"datanode/internal/shard/move/source.go", `if err != nil || !s.isSplit() {`, `if err != nil && !planted || !s.isSplit() {`},
	}},
	{"movenode/counters", "a move leaves the key count behind", "integration/failover TestFullSyncDuringMoves", "DBSIZE is", []edit{
		{"datanode/store/move_export.go", `c := ks.counters()`, `c := ks.counters(); if planted { c.Keys = 0 }`},
	}},
}
