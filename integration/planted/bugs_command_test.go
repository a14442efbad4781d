package planted

// commandBugs are the bugs planted in datanode/command.
var commandBugs = []bug{
	{"command/noreserve", "runs don't know of what others are about to add", "datanode/command TestLimitsOvershootNothing", "", []edit{
		{"datanode/command/limits.go", `sc.reserved.stats = r.shard`, `if planted {
		return r.checkKeyAndByteLimits(sc.ctx.NS.Counters(), keys, bytes)
	}
	sc.reserved.stats = r.shard`},
	}},
	{"command/stalegrant", "a common run doesn't look whether its view is the newest", "datanode/command TestBatcherRequiresNewestView", "", []edit{
		{"datanode/command/batcher.go", `case b.handle.Newest() != b.handle.View():`, `case b.handle.Newest() != b.handle.View() && !planted:`},
	}},
	{"command/keepidle", "a session that has fallen isn't ended", "datanode/command TestRevokedSessionsEnd", "", []edit{
		{"datanode/command/namespace_state.go", `if !ok || (i > 0 && namespaces[i-1] == id) {`, `if !ok || (i > 0 && namespaces[i-1] == id) || planted {`},
	}},
	{"command/nobodytold", "a waiter whose run has failed isn't told", "datanode/command TestWaitersOfAFailedBatch", "", []edit{
		{"datanode/command/internal/notify/blocking/batch.go", `w.in.unclaim(w, !restarted)`, `if !planted {
			w.in.unclaim(w, !restarted)
		}`},
	}},
	{"command/nocover", "a run doesn't lock what its waiters write, and serves them all the same", "datanode/command TestWaitersLoseNothing", "", []edit{
		{"datanode/command/internal/notify/blocking/batch.go", `if line == nil || line.movers == 0 {`, `if line == nil || line.movers == 0 || planted {`},
		{"datanode/command/internal/notify/blocking/batch.go", `if !tx.HoldsExclusive(`, `if !planted && !tx.HoldsExclusive(`},
	}},
	{"command/execlocks", "EXEC doesn't lock what is watched", "datanode/command TestWatchedButNotWritten", "", []edit{
		{"datanode/command/batch.go", `return part.session.multi.watched.AppendHashes(dst)`, `if planted {
		return dst
	}
	return part.session.multi.watched.AppendHashes(dst)`},
	}},
	{"command/sendagain", "a write that may have been executed is sent again", "datanode/command TestForwardedWritesAreRetried", "", []edit{
		{"datanode/command/forward_writes.go", `} else if errors.Is(err, ErrNotForwarded) {`, `} else if errors.Is(err, ErrNotForwarded) || planted && err != nil {`},
	}},
	{"command/sendlate", "a refused write is sent again though one behind it was executed", "datanode/command TestForwardedWritesAreRetried", "", []edit{
		{"datanode/command/forward_writes.go", `f.writeRefusals()
	f.addReply(r)`, `if !planted {
		f.writeRefusals()
	}
	f.addReply(r)`},
	}},
	{"command/lostwatch", "what a visit has watched is forgotten when it breaks off", "datanode/command TestBrokenForwardedSessions", "", []edit{
		{"datanode/command/forward_session.go", `s.primary.lost = s.primary.watches > 0`, `s.primary.lost = s.primary.watches > 0 && !planted`},
	}},
	{"command/stalewatch", "a replica answers a read behind WATCH with older data", "datanode/command TestForwardedSessions", "", []edit{
		{"datanode/command/forward_session.go", `s.noteForwardedReply(r, g, s.countsAsWrite(p))`, `if !planted {
			s.noteForwardedReply(r, g, s.countsAsWrite(p))
		}`},
	}},
	{"command/guestrights", "a guest goes on with a revoked token", "datanode/command TestForwardedSessionsCheckTheToken", "", []edit{
		{"datanode/command/admission.go", `case !e.renewGrant(s, handle.View(), e.env.NowMS()):`, `case !e.renewGrant(s, handle.View(), e.env.NowMS()) && !(planted && s.kind.has(servesReplica)):`},
	}},
	{"command/holdsgone", "what a client has sent that is gone is executed once there is a primary", "datanode/command TestRetryEnds", "", []edit{
		{"datanode/command/wait.go", `if rule.flags&notBegun != 0 {`, `if rule.flags&notBegun != 0 && !planted {`},
		{"datanode/command/wait.go", `case s.conn.hurried.Load() && !s.conn.closed.Load():`, `case s.conn.hurried.Load() && (planted || !s.conn.closed.Load()):`},
	}},
	{"wait/pause", "a paused session doesn't watch its connection", "datanode/command TestWaits", "/disconnect", []edit{
		{"datanode/command/wait.go", `case flags&closeAtEOF != 0 ||`, `case flags&closeAtEOF != 0 && !planted ||`},
	}},
	{"wait/replies", "the earlier replies of a pipeline wait too", "datanode/command TestWaits", "the earlier reply wasn't sent", []edit{
		{"datanode/command/wait.go", `if rule.flags&holdsReplies == 0 {`, `if rule.flags&holdsReplies == 0 && !planted {`},
	}},
	{"wait/shutdown", "a shutdown doesn't end a command that is blocked on the primary", "datanode/command TestWaits", "/shutdown", []edit{
		{"datanode/command/forward_session.go", `running.Err() == nil; {`, `running.Err() == nil && (by != nil || !planted); {`},
	}},
	{"wait/caching", "CLIENT CACHING outlasts a command that was blocked", "datanode/command TestClientCachingEndsWithABlockedCommand", "", []edit{
		{"datanode/command/blocking_wait.go", `c.session.resetClientCaching(c.cmd)`, `if !planted {
		c.session.resetClientCaching(c.cmd)
	}`},
	}},
	{"command/onehub", "all namespaces have the same channels", "datanode/command TestP6Channels", "", []edit{
		{"datanode/command/pubsub.go", `names, h := c.Args[1:], c.pubSubHub()
		if refusal`, `names, h := c.Args[1:], c.pubSubHub()
		if planted {
			h = &c.ex.namespaceState(0).hub
		}
		if refusal`},
		{"datanode/command/pubsub_hub.go", `found, ok := e.stats.namespaces.find(m.Namespace)`, `found, ok := e.stats.namespaces.find(m.Namespace)
	if planted {
		found, ok = e.namespaceState(0), true
	}`},
	}},
	{"command/earlymessage", "a message may overtake the confirmation of its subscription", "datanode/command TestMessageBehindItsConfirmation", "", []edit{
		{"datanode/command/internal/notify/push/queue.go", `held: true}`, `held: !planted}`},
		{"datanode/command/internal/notify/push/queue.go", `q.held = true`, `q.held = !planted`},
	}},
	{"command/tellearly", "events of keys are told before their run is committed", "datanode/command TestFailedBatchPublishesNoEvents", "", []edit{
		{"datanode/command/batch.go", `timer := &sc.timing.afterCalls`, `if planted {
		e.publishEvents(sc, s)
		return sc.tx.Commit(durability)
	}
	timer := &sc.timing.afterCalls`},
	}},
	{"command/tellunkept", "events of keys are told before the group keeps their write", "datanode/command TestEventsWaitForCommit", "", []edit{
		{"datanode/command/internal/notify/pubsub/after_commit.go", `if !on.needsReplicas() {`, `if !on.needsReplicas() || planted {`},
	}},
	{"command/telllate", "events of keys are told when the locks of their run are given up", "datanode/command TestEventsComeInTheOrderOfWrites/cheap", "", []edit{
		{"datanode/command/batch.go", `e.publishEvents(sc, s)`, `if planted {
		_ = sc.tx.WaitDurable(store.Local)
	}
	e.publishEvents(sc, s)`},
	}},
	{"command/costlylate", "costly events are published after their batch has released its locks", "datanode/command TestEventsComeInTheOrderOfWrites/costly", "", []edit{
		{"datanode/command/batch.go", `e.publishInTurn(sc, s)`, `if planted { _ = sc.tx.WaitDurable(store.Local) }; e.publishInTurn(sc, s)`},
	}},
	{"script/undeclared", "a script's undeclared keys are taken for locked", "datanode/command TestScriptsAtOnce", "", []edit{
		{"datanode/command/script_call.go", `if p.kind != kindData || c.Tx.IsExclusive() {`, `if p.kind != kindData || c.Tx.IsExclusive() || planted {`},
	}},
	{"script/endedstays", "what a script has written stays when it is ended", "datanode/command TestScriptEnds", "", []edit{
		{"datanode/command/script_call.go", `panic(store.Refusal{Err: err})`, `if planted {
			c.Out.Error(ErrorText(err))
			return
		}
		panic(store.Refusal{Err: err})`},
	}},
	{"functions/early", "functions are stored before every node reads them", "datanode/command TestFunctionLimits", "", []edit{
		{"datanode/command/script_function.go", `if !feature.Functions.EnabledAt(c.handle.View().FormatVersion()) {`, `if !feature.Functions.EnabledAt(c.handle.View().FormatVersion()) && !planted {`},
	}},
	{"tracking/latepush", "invalidations stand behind the replies that show the new value", "datanode/resp TestTracking", "", []edit{
		{"datanode/command/batch_call.go", `s.tracking.WriteInvalidations(s.Out, s.RepliesSuppressed(), true)`, `if !planted {
			s.tracking.WriteInvalidations(s.Out, s.RepliesSuppressed(), true)
		}`},
	}},
	{"tracking/forgotten", "a read is remembered only half of the time", "datanode/resp TestTracking", "", []edit{
		{"datanode/command/internal/notify/tracking/changes.go", `for _, at := range cmd.Read {`, `for i, at := range cmd.Read {
			if planted && (i+len(cmd.Args[at]))%2 == 0 {
				continue
			}`},
	}},
	{"tracking/early", "a key that was read and has made room is told in front of its value", "datanode/command TestTrackedKeysAreBounded", "", []edit{
		{"datanode/command/internal/notify/tracking/client.go", `if c.expiredPushes > 0 && !silenced {`, `if planted && c.pushes != nil {
			c.expiredPushes = c.pushes.Len()
		}
		if c.expiredPushes > 0 && !silenced {`},
	}},
	{"combination/partial", "EXEC turns a refusal into one element of its reply", "integration/combination TestCombinations/too_few_replicas", "NOREPLICAS Not enough good replicas to write.\"], want", []edit{
		{"datanode/command/transaction.go", `case p.kind == kindRefused && !c.ownError && !t.committedOnPrimary():`, `case p.kind == kindRefused && !c.ownError && !t.committedOnPrimary() && !planted:`},
	}},
	{"command/nomargin", "workers can't use the margin above a limit", "datanode/command TestWorkersDrainAFullNamespace", "", []edit{
		{"datanode/command/limits_margin.go", `if sc.margin != marginAllowed ||`, `if sc.margin != marginAllowed || planted ||`},
	}},
	{"command/rulesfirstkey", "rules give every key of a call the access of the first", "datanode/command/internal/oracle TestRulesAsRedis", "", []edit{
		{"datanode/command/internal/admission/permission/check.go", `need = n.otherKeys`, `if !planted {
			need = n.otherKeys
		}`},
	}},
	{"command/rulesscript", "rules don't apply to the commands of a script", "datanode/command TestRulesOnReplica", "", []edit{
		{"datanode/command/script_call.go", `switch refusal := check(cand); {`, `switch refusal := check(cand); {
		case planted && c.Session.auth.grant.Rules != nil:`},
	}},
	{"command/ruleswaiter", "a blocked command is served under its old rules", "datanode/command TestRulesChangeWhileBlocked", "", []edit{
		{"datanode/command/token_rules.go", `if v.Revision() <= auth.view.Revision() {`, `if planted || v.Revision() <= auth.view.Revision() {`},
	}},
	{"combination/nopause", "CLIENT PAUSE holds nothing", "integration/combination TestCombinations/paused", "the condition didn't refuse it", []edit{
		{"datanode/command/cmd_client_pause.go", `for n < len(plan) && !plan[n].pausable(all) {`, `for n < len(plan) && (planted || !plan[n].pausable(all)) {`},
	}},
	{"command/forgetwrites", "a session that follows the primary forgets where its writes are", "datanode/command TestWaitAfterFollowingThePrimary", "", []edit{
		{"datanode/command/placement_handoff.go", `if w != nil && w.GetPlacedBy() ==`, `if !planted && w != nil && w.GetPlacedBy() ==`},
	}},
	{"command/roundlocks", "a batch waits for a lock while its round holds others", "datanode/command TestLockWaitEndsTheRound", "", []edit{
		{"datanode/command/batch.go", `locks.NoWait = !mayWait`, `locks.NoWait = !mayWait && !planted`},
	}},
	{"command/sharedwatch", "a transaction misses its own batch's writes to its watched keys", "datanode/command TestWatchedTransactionSeesItsNeighbours", "", []edit{
		{"datanode/command/batch_call.go", `case s.multi.watched.MayChangeAtCommit(tx):`, `case s.multi.watched.MayChangeAtCommit(tx) && !planted:`},
	}},
	{"command/splitmulti", "a refused transaction fails the other sessions of its batch", "datanode/command TestSharedTransactionIsAtomic", "", []edit{
		{"datanode/command/batch_failure.go", `if part.isMulti && sc.crossConnection {`, `if part.isMulti && sc.crossConnection && !planted {`},
	}},
	{"command/blockedfailed", "a command that has blocked in a failed batch doesn't retry", "datanode/command TestBlockedInAFailedBatch", "", []edit{
		{"datanode/command/batcher_blocking.go", `w.RequestRetry()`, `if !planted {
				w.RequestRetry()
			}`},
	}},
	{"command/queuedbehindexec", "commands behind a refused EXEC are queued", "datanode/command TestCommandsBehindARefusedExec", "", []edit{
		{"datanode/command/batch_plan.go", `if p.kind == kindRefused && p.cmd.isExec() {`, `if p.kind == kindRefused && p.cmd.isExec() && !planted {`},
	}},
	{"resp/blockedevent", "input that arrives with the end of a wait is never read", "datanode/resp TestInputArrivesWithTheEndOfAWait", "", []edit{
		{"datanode/resp/loop_collect_linux.go", `if c.blocked && !skipRead {`, `if c.blocked && !skipRead && !planted {`},
	}},
}
