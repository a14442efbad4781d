package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// importApply implements IMPORT APPLY name from to (STRICT|LENIENT). For each command there follow its database, the
// number of its arguments, and the arguments. A command that fails aborts the whole step, unless LENIENT is given and
// the command was executed. LENIENT is for commands that failed on the source too and were replicated anyway, as Redis
// before version 7 does inside a transaction.
func importApply(c *Ctx) {
	lenient := is(c.Args[5], "lenient")
	if !lenient && !is(c.Args[5], "strict") {
		c.Fail(errImportShape)
		return
	}
	if !c.beginImportStep() {
		return
	}
	a := applier{ctx: *c}
	a.ctx.Client, a.ctx.slowThreshold = &a.ctx, timingOff
	s := c.Session
	db, running, scripted := s.DB, s.multi.running, s.script.running
	s.multi.running, s.script.running = true, true // As inside MULTI, no command may block.
	defer func() {
		s.multi.running, s.script.running = running, scripted
		s.selectDB(db)
	}()
	rest, n := c.Args[6:], 0
	defer nameAbortedItem(&n)
	for ; len(rest) > 0; n++ {
		if len(rest) < 3 {
			stopImport(n, string(errImportShape))
		}
		words, ok := datatype.ParseInt(rest[1])
		to := c.parseImportDB(n, rest[0])
		if rest = rest[2:]; !ok || words < 1 || words > int64(len(rest)) {
			stopImport(n, string(errImportShape))
		}
		if s.DB != to {
			s.selectDB(to)
		}
		if refusal := a.apply(rest[:words]); refusal != "" && !(lenient && a.executed) {
			stopImport(n, refusal)
		}
		rest = rest[words:]
	}
	c.Out.Int(int64(n))
}

// applier executes commands of the source's replication stream inside the transaction of IMPORT APPLY.
type applier struct {
	ctx      Ctx
	executed bool // The last command was executed, rather than refused by a check.
}

// apply executes one command and discards its reply. It returns the command's error, or "".
func (a *applier) apply(args [][]byte) (refusal string) {
	c := &a.ctx
	cand := &c.scratch.candidate
	*cand = candidate{ex: c.ex, session: c.Session, args: args, primary: true}
	defer func() { *cand = candidate{} }()
	a.executed = false
	for _, check := range [...]precheck{checkKnown, checkArity, checkScope, checkPermissions, checkNames, checkDatabases} {
		if refusal := check(cand); refusal != "" {
			cand.logRefusal(c.scratch, refusal)
			return refusal
		}
	}
	cmd := cand.cmd
	if !cmd.usesStore() || cmd.has(family.TraitImport) || cmd.Flags&(family.FlagWrite|family.FlagScript|family.FlagNotes) == 0 {
		return "ERR '" + cmd.full + "' is not allowed in an imported command stream"
	}
	if s := c.Session; s.ns.sharded {
		var span slotspan.Span
		if s.addToSpan(&span, cmd, args); !span.Within(s.ns.shard.Slots) {
			return string(errImportSlot)
		}
		// An importer sends flushes and the like to every shard, after locking them all. A script could call such commands too.
		if cmd.Kind == family.KindUnflush || !c.NS.IsImporting() && (span.Whole != nil || cmd.Flags&family.FlagScript != 0) {
			return "ERR " + cmd.slots.Name + " is not allowed in this import, because it could change one shard without the others"
		}
	}
	p := planned{cmd: cmd, flags: cand.flags(c.handle.Store()) | family.FlagWrite | family.FlagExclusive, kind: kindData}
	if cmd.Flags&family.FlagScript != 0 {
		cand.prepareScript(&p)
	}
	if c.Session.ns.restrictions != nil {
		c.scratch.checkLimits(c.Session, &p, &redcon.Command{Args: args})
		if p.kind == kindRefused {
			return p.refusal
		}
	}
	// Redis before version 5 replicates scripts, which may set relative TTLs and so need the real time.
	if cmd.Flags&family.FlagScript != 0 && c.Tx.ExpirySuspended() {
		c.Tx.MarkImport(false)
		defer c.Tx.MarkImport(true)
	}
	at := c.Out.Len()
	a.executed = c.ex.invoke(c.scratch, c, &p, args) == noRefusal
	switch {
	case cmd.Group == "bloom", cmd.has(family.TraitItemErrors):
		refusal = itemFailure(string(c.Out.Bytes()[at:]))
	case p.failed:
		refusal = strings.TrimSpace(strings.TrimPrefix(string(c.Out.Bytes()[at:]), "-"))
	}
	c.Out.Truncate(at)
	if err := store.CheckTxSize(c.Tx); err != nil {
		a.executed, refusal = false, ErrorText(err)
	}
	return refusal
}

// itemFailure returns the first error in the reply of TS.MADD or a write to a Bloom filter, or "". An item that wasn't added shows as
// an error within an array. A full filter is no failure: Redis replicates the command although it got the same error.
func itemFailure(reply string) string {
	for line := range strings.Lines(reply) {
		if text, failed := strings.CutPrefix(strings.TrimSpace(line), "-"); failed && text != ErrorText(datatype.ErrBloomFull) {
			return text
		}
	}
	return ""
}
