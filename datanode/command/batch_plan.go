package command

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/tidwall/redcon"
)

// planned is a command that has been looked up and checked (arity, permissions and so on), but not yet executed. It
// holds either the command to call or the error to reply with.
type planned struct {
	cmd           *command
	flags         family.Flags // The spec's flags, plus those that depend on this call's arguments.
	db            uint8        // For kindData, the database in which the command was called.
	refusal       string
	kind          kind
	limitsChecked bool           // The command has passed the namespace's limits.
	failed        bool           // The command was executed and replied with an error.
	retried       bool           // The command was blocked before, and was counted on its first attempt.
	monitored     bool           // The command has already been sent to MONITOR clients.
	repeated      bool           // The command has run in a discarded batch, which has charged its rates.
	alone         bool           // The command's script needs a batch of its own, without a budget (attempt.PastCalls).
	readVolatile  bool           // The command's script has read the clock or a random pick.
	unshardable   bool           // The command has run a script that a sharded namespace would have aborted.
	slot          int16          // For kindRouted, see destination.slot.
	shard         *activeShard   // Set if the command needs a certain shard of a sharded namespace.
	end           int            // Offset in the reply buffer at which the command's reply ends.
	script        *script.Script // The Lua script or function that the command runs. If it is nil, refusal may say why.
}

// kind says how a planned command runs.
type kind uint8

const (
	kindRefused        kind = iota
	kindPlain               // Runs in the batch, but doesn't use the store.
	kindData                // Runs in the batch's store transaction.
	kindStandalone          // Runs outside any batch, because it changes the session or waits for another node.
	kindForward             // A write that this replica forwards to the primary.
	kindPrimarySession      // Runs in the session that this replica keeps on the primary for the client.
	kindAnswered            // A command of a MULTI that the primary has already executed and answered.
	kindRouted              // Goes to the session's Router. In a routed session, it is the Router's settings, or must be refused.
	kindQueue               // Is queued for EXEC.
)

func (k kind) leavesNode() bool { return k == kindForward || k == kindRouted }

// mayBlock reports whether a planned command may block, or streams its reply to the connection itself.
func (p *planned) mayBlock(args [][]byte) bool {
	switch p.kind {
	case kindStandalone, kindPrimarySession, kindData, kindRouted:
		return p.cmd.MayBlock(args) || p.cmd.Flags&family.FlagStreams != 0
	default:
		return false
	}
}

// isInterruptible reports whether the planned command may run under a budget.
func (p *planned) isInterruptible() bool { return p.cmd.isInterruptible() && !p.alone }

// mostlyWaits reports whether the duration of a standalone command, such as WAIT, says nothing about its tenant's own work.
func (p *planned) mostlyWaits() bool {
	return p.flags&family.FlagBlocking != 0 || p.cmd.Kind == family.KindChanges
}

// needsOwnRound reports whether a routed request can't be sent together with others.
func (p *planned) needsOwnRound() bool {
	return p.kind == kindRouted && (p.cmd.Flags&family.FlagInMulti != 0 || !p.cmd.Keys.MayHaveKeys())
}

// mayJoinOtherShards reports whether a planned command may be in a batch over several shards.
func (p *planned) mayJoinOtherShards() bool {
	return p.flags&(family.FlagScript|family.FlagBlocking|family.FlagWatch|family.FlagExclusive) == 0
}

// usesData reports whether any of the planned commands needs a store transaction.
func usesData(plan []planned) bool {
	for i := range plan {
		if plan[i].kind == kindData {
			return true
		}
	}
	return false
}

// refuseFirst marks the first planned command as refused. It returns 1, so that the command forms a batch of its own,
// which needs no lock.
func refuseFirst(plan []planned, refusal Error) int {
	plan[0].kind = kindRefused
	plan[0].refusal = string(refusal)
	return 1
}

// isExec reports whether a planned command is the EXEC of the session's open MULTI.
func (s *Session) isExec(p *planned) bool {
	if !s.multi.open || !p.cmd.isExec() {
		return false
	}
	return p.kind == kindStandalone || p.kind == kindPrimarySession || p.kind == kindRouted
}

// countsAsWrite reports whether later reads and WAIT must cover a call that the primary has answered. The planned EXEC has
// FlagWrite if a queued command has it. Scripts lack that flag, so they are checked separately.
func (s *Session) countsAsWrite(p *planned) bool {
	return p.flags&family.FlagWrite != 0 || s.isExec(p) && s.multi.flags&family.FlagScript != 0
}

// planCommand checks a command (arity, permissions and so on) and decides how to execute it. During EXEC, every command
// runs in the transaction's batch, including commands that normally run outside a batch.
// It fills in p, which must be zero, because returning the value would cost a pipelined GET about 3% of its time.
func (c *candidate) planCommand(p *planned) {
	if c.session.kind.has(servesRouter) && route.IsSettings(c.args) {
		p.kind = kindRouted
		p.cmd = c.ex.table.byName["ping"]
		return
	}
	p.refusal = c.ex.runPrechecks(c)
	p.cmd = c.cmd
	if p.refusal != "" {
		return // The zero kind is kindRefused.
	}
	p.flags = c.flags(c.store) // This reads the arguments, so it must follow the arity check.
	if c.dest.needsShard {
		p.shard = c.dest.shard
	}
	multi := &c.session.multi
	switch {
	case c.dest.target == toRouter:
		c.planRouted(p)
	case c.dest.target == toPrimarySession:
		p.kind = kindPrimarySession
	case c.dest.target == toPrimary, c.dest.target == toGoroutine: // A Batcher refuses this kind.
		p.kind = kindForward
	case multi.open && !multi.running && c.cmd.Flags&family.FlagInMulti == 0:
		p.kind = kindQueue
		p.shard = nil
	case !multi.running && p.flags&(family.FlagSession|family.FlagNetwork) != 0:
		p.kind = kindStandalone
	case !c.cmd.usesStore():
		p.kind = kindPlain
	default:
		p.kind = kindData
		if c.cmd.Flags&family.FlagScript != 0 {
			c.prepareScript(p)
			unknown := p.script == nil && c.cmd.isEvalSHA()
			if unknown && c.session.kind.has(servesRouter) && !multi.running { // The Router then sends the source.
				p.kind = kindRouted
			}
		}
	}
}

// plan checks the leading commands of cmds, and appends those that can form one batch to dst. It stops before a command
// that can't join the batch, after limit commands, or when the batch has reached its size limit.
func (e *Executor) plan(dst []planned, c *candidate, s *Session, handle StoreHandle, cmds []redcon.Command, limit int) []planned {
	data, primary := handle.Store(), handle.Primary()
	writeRefusal := storeWriteRefusal(data)
	bytes := 0
	var shards plannedShards
	for i := range cmds {
		*c = candidate{ex: e, session: s, args: cmds[i].Args, store: data, handle: handle, primary: primary, writeRefusal: writeRefusal}
		c.followsRouted = i > 0 && dst[0].kind == kindRouted
		var p planned
		c.planCommand(&p)
		if s.isExec(&p) && c.execCountsAsWrite() {
			p.flags |= family.FlagWrite // CLIENT PAUSE WRITE must delay this EXEC.
		}
		alone := s.runsAlone(&p) || p.mayBlock(c.args) // The earlier replies are sent before a command waits.
		if i > 0 && (alone || !p.mayFollow(&dst[0])) {
			break
		}
		if p.shard != nil && !shards.add(&p, bytes < sharedBatchBytesMax && !s.room.active) {
			break
		}
		e.applyRoute(s, &c.dest, shards.first)
		if i == retainCommands { // Save a long pipeline the steps in which append would grow its plan.
			dst = slices.Grow(dst, min(len(cmds), limit, sharedBatchCommandsMax)-i)
		}
		dst = append(dst, p)
		bytes += len(cmds[i].Raw)
		full := len(dst) >= limit || bytes >= e.limits.RunBytes
		if alone || full || s.endsBatch(&p) {
			break
		}
	}
	*c = candidate{} // Drop the arguments, which would keep the connection's buffer alive.
	return dst
}

// execCountsAsWrite reports whether EXEC gets FlagWrite. Only a pause is worth a look at the queued scripts.
func (c *candidate) execCountsAsWrite() bool {
	return c.session.multi.writes || c.ex.pauses.Any() && c.queuedMayWrite()
}

// mayFollow reports whether the planned command may join a batch that begins with first.
func (p *planned) mayFollow(first *planned) bool {
	if p.flags&family.FlagWatch != 0 { // WATCH must start after the earlier writes are committed.
		return false
	}
	if first.flags&family.FlagWatch != 0 && p.flags&family.FlagWrite != 0 {
		return false // A batch of writes may already have other connections' writes, which WATCH would take for later ones.
	}
	return p.kind == first.kind || !p.kind.leavesNode() && !first.kind.leavesNode()
}

// endsBatch reports whether the session's next command can only be planned once p has its reply.
func (s *Session) endsBatch(p *planned) bool {
	if p.kind == kindRefused && p.cmd.isExec() { // The next commands must not be queued.
		return true
	}
	if s.ns.sharded && s.request.gaveUp != noRefusal { // The next command's shard may be available.
		return true
	}
	if p.flags&family.FlagScript != 0 && s.Subscribed() { // The messages that the script sends its own client precede the next reply.
		return true
	}
	return s.output.mode == replySkipping
}

// runsAlone reports whether the planned command can't share a batch with the session's other commands.
func (s *Session) runsAlone(p *planned) bool {
	switch p.kind {
	case kindStandalone, kindPrimarySession:
		return true
	case kindData:
		if p.script != nil && (p.alone || s.request.ownBatch || s.request.long) {
			return true
		}
		if p.flags&family.FlagExclusive != 0 { // Without a budget, the other commands could keep the whole shard locked for long.
			return !s.batcher.planning
		}
		return false
	default:
		return p.needsOwnRound()
	}
}

// planRouted completes the plan of a request that goes to the Router.
func (c *candidate) planRouted(p *planned) {
	p.kind = kindRouted
	p.slot = c.dest.slot
	if c.cmd.Flags&family.FlagScript == 0 {
		return
	}
	c.prepareScript(p) // This also caches the script of an EVAL.
	switch {
	case c.session.kind.has(servesRouter):
	case c.session.script.debug && c.cmd.Kind != family.KindFcall, p.script == nil && c.cmd.isEvalSHA(): // The command fails before it touches a key.
		p.kind = kindData
		p.shard = c.session.ns.shards.first
	case p.script == nil && c.cmd.Flags&family.FlagReadOnly == 0:
		p.flags |= family.FlagWrite
	}
}

// plannedShards describes the shards of the commands that have been planned for a batch.
type plannedShards struct {
	first            *activeShard
	several, onlyOne bool
}

// add reports whether the next command may join the batch. If mayMix is false, the batch must have one shard.
func (ps *plannedShards) add(p *planned, mayMix bool) bool {
	ps.first = cmp.Or(ps.first, p.shard)
	ps.several = ps.several || p.shard != ps.first
	ps.onlyOne = ps.onlyOne || !mayMix || !p.mayJoinOtherShards()
	return !ps.several || !ps.onlyOne
}
