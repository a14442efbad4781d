package command

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/tidwall/redcon"
)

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
