package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/script"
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
	alone         bool           // The command's script needs a batch of its own, without a budget (attempt.History).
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
