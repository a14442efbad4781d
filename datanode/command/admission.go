package command

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/tidwall/redcon"
)

// Admission.
//
// A request is a command, a whole transaction or a whole script. Whether it runs here and now is decided in this file,
// for every kind of session, against one view and before any lock is taken. admit asks three questions in turn:
//
//  1. admitSession: is the session's token valid, and is this the node for the session? If not, the session ends, is handed
//     off, or waits for its primary.
//  2. plan (batch_plan.go): does each command pass its prechecks, and where does it run (route.go)? A command that
//     doesn't pass stays in the plan with its refusal, so that the replies keep their order.
//  3. countRunnableOrDelay: must the first command wait?
//
// A Batcher asks the same questions, and passes the session to Executor.Execute unless all its commands may run at once.
// EXEC is admitted by the flags and keys of its queued commands, and repeats their prechecks. The limit on execution time is a reason
// to wait. The namespace's other limits aren't part of admission, because they depend on the data: checkLimits applies them under the
// batch's locks.

// admit returns the leading commands that may run now as one batch. If there are none, it releases the handle, and
// either the session ends or s.outcome says what comes next.
func (e *Executor) admit(s *Session, handle StoreHandle, cmds []redcon.Command) (admitted []planned) {
	defer func() {
		if len(admitted) == 0 { // Also after a panic, since a leaked handle would block the next change of role forever.
			handle.Release()
		}
	}()
	if !e.admitSession(s, handle, cmds[0].Args) {
		return nil
	}
	cmds = cmds[:e.countBeforeScriptWait(s, handle, cmds)]
	if len(cmds) == 0 {
		e.stopForScripts(s)
		return nil
	}
	s.push.DrainAndPause(s.Out) // Messages that have already arrived go before the replies.
	part := &s.scratch.get().parts[0]
	part.plan = e.plan(part.plan[:0], &s.scratch.get().candidate, s, handle, cmds, e.limits.RunCommands)
	if s.kind.has(onlyWrites) {
		if !e.admitForwardedWrite(s, handle, &part.plan[0]) {
			return nil
		}
		part.plan = part.plan[:s.countForwardable(part.plan)]
	}
	if s.kind.has(servesRouter) && part.plan[0].kind == kindRouted {
		return part.plan[:1]
	}
	if e.isLongPubSub(s, &part.plan[0], cmds[0].Args) {
		s.request.long = true
	}
	n := e.countRunnableOrDelay(s, handle, part.plan, cmds)
	if n > 0 {
		part.plan = part.plan[:n]
	}
	if n > 0 && s.streamed != nil && s.refuseIfWaitInterrupted(&part.plan[0]) {
		return nil
	}
	return part.plan[:n]
}

// admitSession checks the session's token against the handle's view, and reports whether this node executes the session's next
// command, args.
func (e *Executor) admitSession(s *Session, handle StoreHandle, args [][]byte) bool {
	if s.kind.has(servesReplica) && !handle.Primary() {
		s.stopAttempt(waitPrimary)
		return false
	}
	e.sessions.invalidateIfStoreReplaced(handle)
	if s.kind.has(servesAdminAPI) {
		return e.admitAPI(s, handle)
	}
	if s.kind.has(servesRouter) {
		return e.admitRouted(s, handle, args)
	}
	namespace := s.auth.grant.NamespaceID
	s.auth.inProgress = !s.auth.grant.Valid() && e.table.isAuthCommand(args)
	switch {
	case !e.renewGrant(s, handle.View(), e.env.NowMS()):
		s.refuseRevoked()
	case s.conn.closing: // The session can't follow a move or a new primary.
	case s.auth.grant.NamespaceID != namespace: // A client without a token has entered the default namespace, and needs its handle.
		s.stopAttempt(replan)
	default:
		return e.applySessionRoute(s, e.routeSession(s, handle, args))
	}
	return false
}

// refuseRevoked ends a session whose token is no longer valid. A command that may have committed a step fails with MAYBE instead, and
// the next command ends the session.
func (s *Session) refuseRevoked() {
	if s.request.mayHaveCommittedStep() {
		s.stopAttempt(abandonSteps)
		return
	}
	s.Out.Error(string(errRevoked))
	s.conn.closing = true
}

// applySessionRoute acts on the result of routeSession.
func (e *Executor) applySessionRoute(s *Session, to target) (runsHere bool) {
	switch to {
	case toOwner:
		s.handOffTo(s.auth.grant)
		return false
	case toNextOwner:
		s.holdForMove(nil)
		return false
	case toNextPrimary:
		return !e.holdForPrimary(s)
	default:
		return true
	}
}

// applyRoute acts on the destination of a command that has joined a batch. batchShard is the first shard that a command of the batch
// needs, or nil.
func (e *Executor) applyRoute(s *Session, d *destination, batchShard *activeShard) {
	if batchShard != nil {
		s.bindShard(batchShard)
	} else if d.shard != nil {
		s.bindShard(d.shard)
	}
	if d.subscribes {
		s.clusterSubscriber.Store(true)
	}
	if d.disconnect {
		e.disconnector.CloseSoon(s, e.env.Clock())
	}
}

// refuseWhileLoading takes the place of admit on a node that has no data to serve, and returns the number of commands
// answered.
func (e *Executor) refuseWhileLoading(s *Session, cmds []redcon.Command, why error) int {
	switch {
	case s.kind.has(secondSession):
		s.stopAttempt(waitPrimary)
		return 0
	case s.kind.has(servesAdminAPI):
		s.apiRefusal = unavailable("the data node is loading its data")
		s.conn.drop = true
		return 0
	case s.RepliesSuppressed():
		cmds = cmds[:1]
	}
	start := s.Out.Len()
	for i := range cmds {
		e.answerWhileLoading(s, cmds[i].Args, why)
	}
	s.request.markPartialFailure(s.Out, start)
	s.applyReplyMode(start)
	return len(cmds)
}

// countRunnableOrDelay returns how many of the planned commands may run now. If the first must wait, the result is 0 and s.outcome
// says why. If it may wait no longer, it is refused, and the result is 1.
func (e *Executor) countRunnableOrDelay(s *Session, handle StoreHandle, plan []planned, cmds []redcon.Command) int {
	if e.pauses.Any() {
		plan = plan[:e.delayPausedCommands(s, plan)]
	}
	if len(plan) > 0 && s.mayMeetLongScript() {
		plan = plan[:e.delayBehindBusyScripts(s, plan, cmds)]
	}
	s.turn.reviewDiskBound(plan)
	if len(plan) > 0 && s.takesTurns() {
		plan = plan[:e.delayForExecutionLimit(s, handle, plan, cmds)]
	}
	if len(plan) == 0 {
		return 0
	}
	if s.delayForSubscribeBarrier(plan) {
		return 0
	}
	if s.ns.clusterMode && e.holdIfBecomingPrimary(s, handle, plan) {
		return 0
	}
	switch first := &plan[0]; {
	case s.Out.Len() > s.output.flushed && (first.mayBlock(cmds[0].Args) || s.ns.restrictions.primaryMayDelay(first)):
		s.stopAttempt(sendReplies)
	case first.kind != kindPrimarySession && s.hasUnappliedWrite(handle, e.barriers) && s.seesOwnWrites(plan):
		s.stopAttempt(waitOwnWrite)
	case awaitsElection(handle, s.ns.durability) && s.request.gaveUp == noRefusal && s.needsData(plan):
		if !e.holdForPrimary(s) {
			s.stopAttempt(replan) // The next plan refuses the commands that need data.
		}
	case first.kind == kindStandalone:
		return e.delayStandaloneIfNeeded(s, handle, plan)
	default:
		return len(plan)
	}
	return 0
}

// mayMeetLongScript reports whether a long script may hold locks that the session needs.
func (s *Session) mayMeetLongScript() bool {
	st := s.ns.state
	return st != nil && (st.long.Len() > 0 || s.request.lockFreed != nil)
}

// needsData reports whether the planned commands, or the transaction that they execute, may use the store.
func (s *Session) needsData(plan []planned) bool { return usesData(plan) || s.isExec(&plan[0]) }

// seesOwnWrites reports whether the replies to the planned commands must reflect the session's earlier writes.
func (s *Session) seesOwnWrites(plan []planned) bool {
	return s.needsData(plan) || plan[0].flags&(family.FlagCounts|family.FlagStreams) != 0
}

// awaitsElection reports whether the view names this node as the primary, although its rows may lack acknowledged writes, as after a
// restart. They may be in its own log or, if they are guaranteed, only on other members.
func awaitsElection(handle StoreHandle, durability store.Durability) bool {
	data := handle.Store()
	if data.Role() != store.Replica || !handle.Primary() || len(handle.Group().GetRecord().GetInSync()) < 2 {
		return false
	}
	return durability >= store.Replicated || data.Applied().Index < data.Log().State().Last
}

// delayStandaloneIfNeeded is the part of countRunnableOrDelay for a command without a transaction. For the other commands, the store
// makes these checks when their transaction begins and commits.
func (e *Executor) delayStandaloneIfNeeded(s *Session, handle StoreHandle, plan []planned) int {
	switch moving := s.checkMoveState(handle, &plan[0]); {
	case moving != nil && s.request.gaveUp == noRefusal:
		s.holdForMove(moving)
		return 0
	case moving != nil:
	case !s.isPublish(&plan[0]) || !s.followsPrimary(&s.auth.grant) || !lacksLease(handle.Store()):
		return 1
	case e.holdForPrimary(s):
		return 0
	}
	return refuseFirst(plan, s.request.gaveUp)
}

// redirectDelay is how long a node that is about to become a namespace's primary holds a command before it redirects.
const redirectDelay = 250 * time.Millisecond

// holdIfBecomingPrimary makes the session wait for the next view if the plan redirects a command although this node is about to
// become the namespace's primary, and reports whether it has done so.
//
// Nodes learn of a switchover or a move at slightly different times. If the old primary learns first, the two nodes
// send clients to each other, and a client uses up its few redirections within a millisecond.
func (e *Executor) holdIfBecomingPrimary(s *Session, handle StoreHandle, plan []planned) (waits bool) {
	if !slices.ContainsFunc(plan, func(p planned) bool { return e.nodeMayBecomePrimary(s, handle, p.refusal) }) {
		return false
	}
	waited := s.request.waited(e.env.Clock())
	if _, givesUp := e.waitLimitReached(s, waitRedirect, waited); givesUp {
		return false
	}
	s.stopAttemptUntil(waitRedirect, e.node.Changed(), noDeadline, waited)
	if handle.Newest() != handle.View() {
		s.stopAttempt(replan)
	}
	return true
}

// nodeMayBecomePrimary reports whether refusal is a redirection for a slot that a move, a split or a switchover in progress would bring
// to this node.
func (e *Executor) nodeMayBecomePrimary(s *Session, handle StoreHandle, refusal string) bool {
	target, moved := strings.CutPrefix(refusal, movedPrefix)
	if !moved {
		return false
	}
	number, _, _ := strings.Cut(target, " ")
	if slot, _ := strconv.Atoi(number); !s.ns.shards.ofSlot(slot).local {
		return handle.Primary() && slices.ContainsFunc(s.ns.shards.of.AllShards(), func(shard placement.Shard) bool {
			return shard.Slots.Contains(slot) && shard.Placement.GetMove().GetTarget() == e.groupID()
		})
	}
	p := handle.Group().GetPromotion()
	return p != nil && p.GetTarget() == e.node.Facts().NodeID
}

// answerWhileLoading refuses a command on a node that has no data to serve yet. As in Redis, MULTI and DISCARD are
// accepted. If MULTI were refused and loading then ended, the rest of a pipelined transaction would run as separate
// commands.
func (e *Executor) answerWhileLoading(s *Session, args [][]byte, why error) {
	p := planned{refusal: ErrorText(why)}
	if s.multi.open {
		p.cmd = find(e.table.byName, args[0])
	}
	switch {
	case !s.multi.open && e.table.kindOf(args) == family.KindMulti && s.auth.grant.Valid() && e.runPrechecks(&candidate{ex: e, session: s, args: args}) == "":
		s.beginMulti()
	case s.multi.open && e.table.kindOf(args) == family.KindDiscard && len(args) == 1:
		s.discardMulti()
	default:
		s.replyRefusal(&p)
		return
	}
	s.Out.OK()
}
