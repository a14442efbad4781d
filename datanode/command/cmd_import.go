package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// Imports.
//
// An importer reads another server, and gives a namespace what it finds: values as they stand in RDB files, and commands of that server's stream to its
// replicas. It could do that with RESTORE and the commands themselves. But then it would not know after a lost connection, a crash or a failover which
// of them have been executed, and an INCR that is sent again counts twice. So each LOAD and APPLY says from which position of the source to which it leads,
// and is executed only where the namespace is at the first. What it writes and the new position are one entry of the log. An importer that doesn't know
// asks for the position (STATE), and goes on behind it. A new importer first changes the position by an APPLY of no commands, so that batches of its
// predecessor that are still on their way are refused.
//
// An import that follows a live server holds the namespace (HOLD), as if it were a replica. Otherwise two things would go wrong:
//
//   - The source says by a DEL that a key's time has run out. Removed here by our own clock, the key would be missing when the source's next command is to
//     give it more time, which was sent before. So nothing runs out while the namespace is held. Clients don't see keys whose time is over.
//   - A worker that takes a job from a list here would take one that the source's workers do as well. So clients may read, and their writes are refused
//     until the import has ended. A client that waits for a key is served then.

const (
	errImportName   = Error("ERR the name of an import has 1 to 128 bytes, its position at most 1024")
	errImportShape  = Error("ERR the import's values or commands are not complete")
	errImportMoved  = Error("IMPORTPOS the import is at another position, nothing was written")
	errImportHeld   = Error("IMPORTBUSY another import has this namespace, nothing was written: IMPORT STATE names it, IMPORT END ends it")
	errImportMany   = Error("ERR the namespace has as many imports as there may be: IMPORT STATE names them, IMPORT END ends one")
	errImportDB     = Error("ERR the namespace ignores SELECT, so nobody would find what is in another database than 0")
	errImportFormat = Error("ERR data can be imported once every node of the cluster runs this version of Atoll: atoll status names those that don't")
	errHeld         = Error("NSREADONLY the namespace is being imported, nothing was written: it takes writes once that has ended; after an import that has failed, run atoll ns end-import NAME")
)

// importsMax is how many imports a namespace may have, which every node keeps in memory: one for each shard of the largest clusters.
const importsMax = 1024

// importFormat is the format version from which on all nodes know the rows of imports.
const importFormat = 2

func importSpecs() []family.Spec {
	sub := func(name string, arity int, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: family.FlagWrite | family.FlagExclusive | family.FlagNoScript | family.FlagNoMulti, Scope: family.ScopeTenant,
			Since: "none", Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		{Name: "import", Arity: -2, Scope: family.ScopeTenant, Group: "server", Since: "none", Summary: "Takes over the data of another server, for atoll import.", Subs: []family.Spec{
			sub("apply", -6, "Executes commands of the source that lead from one position to another, all of them or none.", importApply),
			sub("begin", -5, "Begins an import, or begins it anew.", importBegin),
			sub("end", -3, "Ends an import: its position is forgotten, and clients may write.", importEnd),
			family.Help("none"),
			sub("load", -8, "Writes values that lead from one position to another, all of them or none.", importLoad),
			sub("state", 2, "Lists the imports that are under way, with their positions and whether they hold the namespace.", importState),
		}},
	}
}

// importPrefix begins the full names of the subcommands.
const importPrefix = "import|"

// importing reports whether an import still holds the namespace after this call. Blocked clients are served when the last such import ends.
func (c *Ctx) importing() bool {
	if !c.NS.Held() {
		return false
	}
	if c.planned.cmd.full != importPrefix+"end" || c.planned.failed {
		return true
	}
	return slices.ContainsFunc(c.NS.Imports(), func(i store.Import) bool { return i.Held && i.Name != c.Arg(2) })
}

// importState writes nothing, and still is a write: so the primary answers, which has every position.
func importState(c *Ctx) {
	list := c.NS.Imports()
	c.Out.Array(len(list))
	for _, i := range list {
		c.Out.Array(3)
		c.Out.BulkString(i.Name)
		c.Out.Bulk(i.Position)
		c.Out.Int(bit(i.Held))
	}
}

// importOf returns an import of the namespace's, with an empty position if there is none of that name.
func (c *Ctx) importOf(name string) (i store.Import, known bool) {
	for _, i := range c.NS.Imports() {
		if i.Name == name {
			return i, true
		}
	}
	return store.Import{Name: name}, false
}

// importBegin has `name from to [HOLD|BESIDE] [REPLACE]`: from is the position of an earlier attempt, empty if there was none. HOLD empties the namespace, which
// it does without REPLACE only if there is nothing, or an earlier attempt's. BESIDE joins others that hold it, from further shards of one source.
func importBegin(c *Ctx) {
	name, from, to := c.Arg(2), c.Arg(3), c.Args[4]
	hold, beside, replace := false, false, false
	for _, option := range c.Args[5:] {
		switch {
		case is(option, "hold") && !beside:
			hold = true
		case is(option, "beside") && !hold:
			beside = true
		case is(option, "replace"):
			replace = true
		default:
			c.Fail(family.ErrSyntax)
			return
		}
	}
	old, known := c.importOf(name)
	switch {
	case c.handle.View().Format() < importFormat:
		c.Fail(errImportFormat)
		return
	case name == "" || len(name) > store.ImportNameMax || len(to) > store.ImportPositionMax:
		c.Fail(errImportName)
		return
	case string(old.Position) != from:
		c.Fail(errImportMoved)
		return
	case c.NS.Held() && !known && !beside && !replace, beside && !c.NS.Held():
		c.Fail(errImportHeld)
		return
	case !known && !hold && len(c.NS.Imports()) >= importsMax:
		c.Fail(errImportMany)
		return
	}
	c.Tx.Imports(c.NS.Held()) // what clients had can be brought back, and the rest of an earlier attempt only takes room
	if hold {
		if n := c.NS.Counters().Keys; n > 0 && !replace && !old.Held {
			c.Out.Error(fmt.Sprintf("BUSYKEY the namespace has %d keys, nothing was written: REPLACE deletes them", n))
			return
		}
		c.Tx.FlushAll()
		if replace {
			if err := c.putFunctions(newFunctionSet(), nil); err != nil {
				c.Fail(err)
				return
			}
		}
		for _, other := range c.NS.Imports() {
			c.Tx.EndImport(other.Name)
		}
	}
	c.Tx.PutImport(store.Import{Name: name, Position: to, Held: hold || beside})
	c.ex.log.Info("an import begins", "namespace_id", c.Session.auth.grant.NamespaceID, "import", name, "holds", hold || beside)
	c.Out.OK()
}

// importEnd has `name [position]`. An importer gives the position, since a failover may have lost its last batches. Whoever gives an import up needs none.
func importEnd(c *Ctx) {
	if len(c.Args) > 4 {
		c.Fail(family.ErrSyntax)
		return
	}
	if i, known := c.importOf(c.Arg(2)); !known || len(c.Args) == 4 && string(i.Position) != c.Arg(3) {
		c.Fail(errImportMoved)
		return
	}
	c.Tx.Imports(false)
	c.Tx.EndImport(c.Arg(2))
	c.ex.log.Info("an import ends", "namespace_id", c.Session.auth.grant.NamespaceID, "import", c.Arg(2))
	c.Out.OK()
}

// beginImportStep begins a step of an import, whose first arguments are `name from to`, and reports whether it may go on.
func (c *Ctx) beginImportStep() bool {
	i, known := c.importOf(c.Arg(2))
	if !known || string(i.Position) != c.Arg(3) {
		c.Fail(errImportMoved)
		return false
	}
	if i.Position = c.Args[4]; len(i.Position) > store.ImportPositionMax {
		c.Fail(errImportName)
		return false
	}
	c.Tx.Imports(i.Held)
	c.Tx.Adds()
	c.Tx.PutImport(i)
	return true
}

// stopImport ends the run, of which nothing happens, at one of its values or commands. The importer learns which it was, counted from 0.
func stopImport(at int, text string) {
	panic(store.Refusal{Err: Error(fmt.Sprintf("IMPORTAT %d %s", at, text))})
}

// nameTooLarge is deferred by a step of an import. Where the store refuses the value or command at *at for its size, the importer learns which it was.
func nameTooLarge(at *int) {
	r := recover()
	if refused, ok := r.(store.Refusal); ok && errors.Is(refused.Err, store.ErrTooLarge) {
		stopImport(*at, ErrorText(refused.Err))
	}
	if r != nil {
		panic(r)
	}
}

// importDB returns the database of a value or a command, into which clients must get, too.
func (c *Ctx) importDB(at int, arg []byte) int {
	db, refusal := family.ParseDB(arg)
	if refusal != "" {
		stopImport(at, string(errImportShape))
	}
	if db != 0 && c.Session.ns.ignoreSelect {
		stopImport(at, string(errImportDB))
	}
	return db
}

// importLoad has `name from to (REDIS|VALKEY) (NEW|REPLACE)`, and for each value its database, key, expiry in Unix milliseconds (0: none), and what an RDB file
// has of it: a byte for the form, and the value.
func importLoad(c *Ctx) {
	const each = 4
	items := c.Args[7:]
	form, fresh := rdb.Redis, is(c.Args[6], "new")
	if is(c.Args[5], "valkey") {
		form = rdb.Valkey
	}
	if len(items)%each != 0 || form == rdb.Redis && !is(c.Args[5], "redis") || !fresh && !is(c.Args[6], "replace") {
		c.Fail(errImportShape)
		return
	}
	if !c.beginImportStep() {
		return
	}
	l := loader{ctx: c, form: form, fresh: fresh}
	l.Space = datatype.Space{Tx: c.Tx, Limits: c.Env.Data.Packing(), Buf: new(datatype.Buffers), Events: c.Events, Longest: c.Longest}
	n := 0
	defer nameTooLarge(&n)
	for ; len(items) > 0; n, items = n+1, items[each:] {
		db := c.importDB(n, items[0])
		at, ok := datatype.ParseInt(items[2])
		if !ok || at < 0 || len(items[3]) == 0 {
			stopImport(n, string(errImportShape))
		}
		l.DB = c.Tx.DB(db)
		if err := l.load(items[1], items[3], at); err != nil {
			stopImport(n, ErrorText(err))
		}
	}
	c.Out.Int(int64(n))
}

// importApply has `name from to (STRICT|LENIENT)`, and for each command its database, the number of its words, and these. Commands with errors stop the
// import; LENIENT is for those that the source has answered with an error, too, and sent nevertheless, as Redis before 7 does in a transaction.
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
	s.multi.running, s.script.running = true, true // as in a transaction, nobody waits
	defer func() {
		s.multi.running, s.script.running = running, scripted
		s.selectDB(db)
	}()
	rest, n := c.Args[6:], 0
	defer nameTooLarge(&n)
	for ; len(rest) > 0; n++ {
		if len(rest) < 3 {
			stopImport(n, string(errImportShape))
		}
		words, ok := datatype.ParseInt(rest[1])
		to := c.importDB(n, rest[0])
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

// applier executes the commands of a source's stream, in the run of an import.
type applier struct {
	ctx      Ctx
	executed bool // the command was, and not refused before
}

// apply returns the error that a command was answered with.
func (a *applier) apply(args [][]byte) (refusal string) {
	c := &a.ctx
	cand := &c.scratch.candidate
	*cand = candidate{ex: c.ex, session: c.Session, args: args, primary: true}
	defer func() { *cand = candidate{} }()
	a.executed = false
	for _, check := range [...]func(*candidate) string{checkKnown, checkArity, checkScope, checkNames, checkDatabases} {
		if refusal := check(cand); refusal != "" {
			return refusal
		}
	}
	cmd := cand.cmd
	if !cmd.usesStore() || strings.HasPrefix(cmd.full, importPrefix) || cmd.Flags&(family.FlagWrite|family.FlagScript|family.FlagNotes) == 0 {
		return "ERR '" + cmd.full + "' is no command of a source's stream"
	}
	p := planned{cmd: cmd, flags: cand.flags(c.handle.Store()) | family.FlagWrite | family.FlagExclusive, kind: kindData}
	if cmd.Flags&family.FlagScript != 0 {
		cand.prepare(&p)
	}
	if c.Session.ns.rules != nil {
		c.ex.checkLimits(c.scratch, c.Session, &p, &redcon.Command{Args: args})
		if p.kind == kindRefused {
			return p.refusal
		}
	}
	if cmd.Flags&family.FlagScript != 0 && c.Tx.Still() { // Redis before 5 sends scripts, which may say EXPIRE with a number of seconds
		c.Tx.Imports(false)
		defer c.Tx.Imports(true)
	}
	at := c.Out.Len()
	c.ex.invoke(c.scratch, c, &p, args)
	a.executed = true
	if p.failed {
		refusal = strings.TrimSpace(strings.TrimPrefix(string(c.Out.Bytes()[at:]), "-"))
	}
	c.Out.Truncate(at)
	if c.Tx.Size() > store.MaxRunBytes {
		a.executed, refusal = false, ErrorText(store.ErrTooLarge)
	}
	return refusal
}
