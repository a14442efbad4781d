package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// planned is one command of a run: what to call, or the gate's refusal.
type planned struct {
	cmd           *command
	flags         family.Flags // the command's, and what this call has besides
	refusal       string
	kind          kind
	limitsChecked bool           // its session's rules have let it through
	failed        bool           // it was executed, and answered with an error
	retried       bool           // it has waited, and was counted when it came
	monitored     bool           // it has shown itself to monitors, or a script has
	end           int            // of its reply
	script        *script.Script // of a FlagScript command; nil: there is none, for which refusal may have a reason
}

// kind says how a planned command runs.
type kind uint8

const (
	kindRefused        kind = iota
	kindPlain               // touches no rows
	kindData                // in the run's transaction
	kindStandalone          // FlagSession or family.FlagNetwork: a run of its own, no transaction
	kindForward             // a write on a replica
	kindPrimarySession      // belongs to a session at the primary, this node is a replica
	kindAnswered            // in a transaction, the primary has executed it
	kindQueue               // is kept for EXEC
)

// planned sends the candidate through the gates, and says how its command is to run. In a transaction that executes, all run in its run.
func (c *candidate) planned(st *store.Store) planned {
	p := planned{refusal: c.ex.runPrechecks(c), cmd: c.cmd}
	if p.refusal != "" {
		return p // a kindRefused
	}
	p.flags = c.flags(st) // the arguments are as many as they should be
	multi := &c.session.multi
	switch {
	case c.inPrimarySession:
		p.kind = kindPrimarySession
	case c.forward:
		p.kind = kindForward
	case multi.open && !multi.running && c.cmd.Flags&family.FlagInMulti == 0:
		p.kind = kindQueue
	case !multi.running && p.flags&(family.FlagSession|family.FlagNetwork) != 0:
		p.kind = kindStandalone
	case !c.cmd.usesStore():
		p.kind = kindPlain
	default:
		if p.kind = kindData; c.cmd.Flags&family.FlagScript != 0 {
			c.prepare(&p)
		}
	}
	return p
}

// plan passes the first commands through the gates, until one that can't join the run or a limit, and appends what is
// to be done with them to dst, most at most.
func (e *Executor) plan(dst []planned, c *candidate, s *Session, handle StoreHandle, cmds []redcon.Command, limit int) []planned {
	bytes, primary, unfit := 0, handle.Primary(), storeWriteRefusal(handle.Store())
	for i := range cmds {
		*c = candidate{ex: e, session: s, args: cmds[i].Args, store: handle.Store(), primary: primary, writeRefusal: unfit}
		p := c.planned(handle.Store())
		alone := p.kind == kindStandalone || p.kind == kindPrimarySession || p.kind == kindData && (p.flags&family.FlagExclusive != 0 || p.script != nil && s.script.needsOwnBatch)
		if s.isExec(&p) && (s.multi.writes || e.pauses.active.Load() && c.queuedMayWrite()) {
			p.flags |= family.FlagWrite // a pause of writes holds it up
		}
		// What WATCH watches changes with what its run has written; and what was answered is sent before one waits.
		first := p.mayWait(cmds[i].Args) || p.flags&family.FlagWatch != 0
		if i > 0 && (alone || first || (p.kind == kindForward) != (dst[0].kind == kindForward)) {
			break
		}
		dst = append(dst, p)
		bytes += len(cmds[i].Raw)
		if alone || p.mayWait(cmds[i].Args) || len(dst) >= limit || bytes >= e.limits.RunBytes || s.output.mode == replySkipping {
			break
		}
	}
	*c = candidate{} // lets go of the arguments, and so of the connection's buffer
	return dst
}

// planSession is plan for the commands of one session. If it panics, which ends the connection, it releases the lease: a change of role
// would wait for that for ever.
func (e *Executor) planSession(sc *scratch, s *Session, handle StoreHandle, cmds []redcon.Command) []planned {
	done := false
	defer func() {
		if !done {
			handle.Release()
		}
	}()
	sc.parts[0].plan = e.plan(sc.parts[0].plan[:0], &sc.candidate, s, handle, cmds, e.limits.RunCommands)
	done = true
	return sc.parts[0].plan
}

// mayWait reports whether a planned command may wait for others, or sends its reply by itself.
func (p *planned) mayWait(args [][]byte) bool {
	return (p.kind == kindStandalone || p.kind == kindPrimarySession || p.kind == kindData) && (p.cmd.Blocks(args) || p.cmd.Flags&family.FlagStreams != 0)
}

// isExec reports whether a planned command is EXEC, with commands of the session's.
func (s *Session) isExec(p *planned) bool {
	return s.multi.open && (p.kind == kindStandalone || p.kind == kindPrimarySession) && p.cmd.Name == "exec"
}

// dbAfter returns the database that the share's commands after p work on. Only a transaction changes it on the way.
func (part *batchPart) dbAfter(p *planned, db int, args [][]byte) int {
	if part.isMulti && p.kind == kindPlain && p.cmd.Name == "select" {
		if n, refusal := part.session.selected(args[1]); refusal == "" {
			return n
		}
	}
	return db
}

// usesStore reports whether the command is called under the locks of rows.
func (c *command) usesStore() bool {
	return c.Flags&(family.FlagWrite|family.FlagReadOnly|family.FlagWatch|family.FlagScript) != 0
}

// lockPlan names the locks that the run needs.
func (e *Executor) lockPlan(sc *scratch, parts []batchPart, handle StoreHandle) store.Run {
	sc.hashes = sc.hashes[:0]
	r := store.Run{Revision: handle.View().Revision(), Frees: true, Gathered: sc.awaitIndex != nil, Waits: sc.onWait, Memory: parts[0].session.Memory()}
	for i := range parts {
		part := &parts[i]
		db := part.session.DB
		if part.isMulti {
			sc.hashes = part.appendWatchLocks(sc.hashes)
		}
		part.keys = 0
		for k := range part.plan {
			p, args := &part.plan[k], part.cmds[k].Args
			r.Bytes += len(part.cmds[k].Raw)
			if p.kind != kindData {
				db = part.dbAfter(p, db, args)
				continue
			}
			r.Write = r.Write || p.flags&family.FlagWrite != 0
			r.Script = r.Script || p.script != nil
			r.Exclusive = r.Exclusive || p.flags&family.FlagExclusive != 0
			r.Frees = r.Frees && !p.cmd.adds()
			sc.positions = p.cmd.Keys.Positions(args, sc.positions[:0])
			r.Walks = r.Walks || len(sc.positions) == 0
			part.keys += len(sc.positions)
			for _, at := range sc.positions {
				sc.hashes = append(sc.hashes, store.HashKey(db, args[at]))
			}
			if p.cmd.Other == nil {
				continue
			}
			if other, ok := p.cmd.Other(args); ok {
				for _, at := range sc.positions {
					sc.hashes = append(sc.hashes, store.HashKey(other, args[at]))
				}
			}
		}
	}
	if b := &parts[0].session.ns.state.blocked; r.Write && !r.Exclusive && b.total.Load() > 0 {
		b.lockDestinations(sc, parts)
	}
	r.Hashes = sc.hashes
	return r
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
