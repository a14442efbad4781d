package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
)

// repeatRisk says why it is unsafe to resend a request that another node may have executed, but has not answered. Forwarding
// and routing both ask riskOfRepeating, so that a failover looks the same on either way.
type repeatRisk uint8

const (
	safeToRepeat   repeatRisk = iota
	maySkipEntries            // The request only reads, but only the other node knew what its $ or + stood for.
	mayHaveWritten            // The client gets MAYBE.
)

// riskOfRepeating judges a planned request with the given arguments. The caller must hold no store handle if that is an EXEC.
func (e *Executor) riskOfRepeating(s *Session, p *planned, args [][]byte) repeatRisk {
	switch {
	case s.isExec(p):
		if e.transactionMayWrite(s, p) {
			return mayHaveWritten
		}
	case p.cmd.Kind == family.KindFcall && p.cmd.Flags&family.FlagReadOnly == 0: // This node's copy of the function may be outdated.
		return mayHaveWritten
	case p.flags&family.FlagWrite != 0, p.kind == kindForward: // A replica forwards a script without planning its flags.
		if !p.cmd.onlyReads(args) {
			return mayHaveWritten
		}
	case p.cmd.has(family.TraitRelativeStart):
		if slices.ContainsFunc(args, isRelativeStart) {
			return maySkipEntries
		}
	}
	return safeToRepeat
}

func (c *command) onlyReads(args [][]byte) bool { return c.OnlyReads != nil && c.OnlyReads(args) }

func isRelativeStart(arg []byte) bool { return string(arg) == "$" || string(arg) == "+" }

// transactionMayWrite inspects each queued command, so that a read-only transaction never gets MAYBE.
func (e *Executor) transactionMayWrite(s *Session, exec *planned) bool {
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		return s.countsAsWrite(exec)
	}
	defer handle.Release()
	for i := range s.multi.cmds {
		args := s.multi.cmds[i].Args
		queued := candidate{ex: e, session: s, cmd: e.table.resolve(args), args: args, store: handle.Store()}
		if queued.cmd != nil && queued.mayWriteElsewhere() {
			return true
		}
	}
	return false
}

// mayWriteElsewhere reports whether a queued command may write or publish on another node.
func (c *candidate) mayWriteElsewhere() bool {
	switch {
	case c.cmd.Kind == family.KindFcall: // This node's copy of the functions may be missing or outdated.
		return c.cmd.Flags&family.FlagReadOnly == 0
	case c.cmd.Flags&family.FlagScript != 0:
		return c.scriptWrites(nil)
	}
	return writesOrPublishes(c.cmd.Flags) && !c.cmd.onlyReads(c.args)
}
