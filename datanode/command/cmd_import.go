package command

import (
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Imports.
//
// An importer reads another Redis server, the source, and sends its data to a namespace: values in RDB encoding, and
// the commands of the source's replication stream. It could use RESTORE and the commands themselves. But after a lost
// connection, a crash or a failover it wouldn't know which of them had been executed, and a repeated INCR would count
// twice. So each IMPORT LOAD and IMPORT APPLY names the positions in the source before and after it, and is executed
// only if the namespace is at the first position. Its writes and the new position are one log entry. An importer that
// is unsure reads the position with IMPORT STATE and continues from there. A new importer first changes the position
// with an empty APPLY, so that its predecessor's requests that are still in flight are refused.
//
// An import that follows a live server locks the namespace (the HOLD option), which then behaves like a Redis replica.
// Otherwise two things would go wrong:
//
//   - The source sends a DEL when a key expires. If this node expired keys by its own clock, a key could be gone when a
//     delayed command arrives that extends its TTL. So no key is deleted by expiry while the namespace is locked,
//     although clients don't see expired keys.
//   - A worker could pop a job from a list here that a worker of the source pops too. So clients may read, but their
//     writes are refused until the import ends. Blocked clients are served at that point.
//
// In a sharded namespace, all of this holds for each shard separately (cmd_namespace.go).

const (
	errImportName   = Error("ERR the name of an import must be 1 to 128 bytes long, and its position at most 1024 bytes")
	errImportShape  = Error("ERR the values or commands in this IMPORT call are incomplete or malformed")
	errImportMoved  = Error("IMPORTPOS the given position is not the import's stored position, nothing was written: IMPORT STATE shows the stored position")
	errImportHeld   = Error("IMPORTBUSY another import is in progress in this namespace, nothing was written: IMPORT STATE shows it, and IMPORT END ends it")
	errImportMany   = Error("ERR the namespace has the maximum number of unfinished imports: IMPORT STATE lists them, and IMPORT END ends one")
	errImportDB     = Error("ERR only database 0 can be imported, because the namespace ignores SELECT and its clients couldn't reach other databases")
	errImportFormat = Error("ERR data can't be imported until every node of the cluster runs this version of Atoll: atoll status lists the nodes to upgrade")
	errImportSplit  = Error("ERR the namespace is being resharded, nothing was written: import when that has ended")
	errImportSlot   = Error("CROSSSLOT a key or a pattern is outside this shard's slots")
	errHeld         = Error("NSREADONLY the namespace is being imported, nothing was written: it accepts writes when the import ends; if the import has failed, run atoll ns end-import NAME")
)

// importsMax is the maximum number of imports in a namespace, all of which every node keeps in memory. It allows one
// import for each shard of the largest Redis clusters.
const importsMax = 1024

func importSpecs() []family.Spec {
	sub := func(name string, arity int, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: family.FlagWrite | family.FlagExclusive | family.FlagNoScript | family.FlagNoMulti, Scope: family.ScopeTenant,
			Since: "none", Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		{Name: "import", Arity: -2, Traits: family.TraitImport | family.TraitAddressesNode | family.TraitNoAPI | family.TraitInspects,
			Scope: family.ScopeTenant, Group: "server", Since: "none", Summary: "Subcommands that atoll import uses to copy data from another server.", Subs: []family.Spec{
				sub("apply", -6, "Atomically executes commands from the source and advances the import's position.", importApply),
				sub("begin", -5, "Starts or restarts an import.", importBegin),
				withKind(family.KindImportEnd, sub("end", -3, "Ends an import, discards its position and allows clients to write.", importEnd)),
				family.Help("none"),
				sub("load", -8, "Atomically writes values from the source and advances the import's position.", importLoad),
				sub("state", 2, "Lists the imports in progress, with their positions and whether they lock the namespace.", importState),
			}},
	}
}

// importBlocksWrites reports whether, after the current command, a running import still keeps clients from writing to the
// namespace. Blocked clients are not served until the last such import ends.
func (c *Ctx) importBlocksWrites() bool {
	if !c.NS.IsImporting() {
		return false
	}
	if c.planned.cmd.Kind != family.KindImportEnd || c.planned.failed {
		return true
	}
	return slices.ContainsFunc(c.NS.Imports(), func(i store.Import) bool { return i.Held && i.Name != c.Arg(2) })
}

// importState implements IMPORT STATE. It writes nothing, but is flagged as a write so that it runs on the primary,
// which knows best how far each import has got.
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

// findImport returns the namespace's import with the given name. If there is none, known is false and the position is
// empty.
func (c *Ctx) findImport(name string) (i store.Import, known bool) {
	for _, i := range c.NS.Imports() {
		if i.Name == name {
			return i, true
		}
	}
	return store.Import{Name: name}, false
}

// importBegin implements IMPORT BEGIN name from to [HOLD|BESIDE] [REPLACE]. from and to are positions in the source
// server's replication stream. from is where an earlier attempt stopped, or empty if there was none.
//
// HOLD deletes the namespace's keys, and makes it read-only for clients until the import ends. Without REPLACE, HOLD
// requires a namespace that is empty or has only the data of an earlier attempt. BESIDE adds this import to a running
// import with HOLD, for another shard of the same source.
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
	old, known := c.findImport(name)
	switch {
	case !feature.Imports.EnabledAt(c.handle.View().FormatVersion()):
		c.Fail(errImportFormat)
		return
	case placement.Resharding(c.Session.ns.shards.of.OtherSettings()):
		c.Fail(errImportSplit)
		return
	case name == "" || len(name) > store.ImportNameMax || len(to) > store.ImportPositionMax:
		c.Fail(errImportName)
		return
	case string(old.Position) != from:
		c.Fail(errImportMoved)
		return
	case c.NS.IsImporting() && !known && !beside && !replace, beside && !c.NS.IsImporting():
		c.Fail(errImportHeld)
		return
	case !known && !hold && len(c.NS.Imports()) >= importsMax:
		c.Fail(errImportMany)
		return
	}
	if refusal := c.checkImportDeletions(hold, replace); refusal != "" {
		c.Fail(refusal)
		return
	}
	// Deleting clients' keys can be undone with UNFLUSH. The keys of an earlier import attempt aren't retained.
	c.Tx.MarkImport(c.NS.IsImporting())
	if hold {
		if n := c.NS.Counters().Keys; n > 0 && !replace && !old.Held {
			c.Out.Error(fmt.Sprintf("BUSYKEY the namespace has %d keys, nothing was written: use REPLACE to delete them before the import", n))
			return
		}
		if !replace && !old.Held && c.NS.HasIndexes() {
			c.Out.Error("BUSYKEY the namespace has search indexes, nothing was written: use REPLACE to delete them before the import")
			return
		}
		c.Tx.FlushAll()
		if replace {
			if err := c.functionsIn(c.Tx).ReplaceAll(); err != nil {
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

// checkImportDeletions returns the error reply if the token's rules deny what IMPORT BEGIN would delete, and otherwise "".
func (c *Ctx) checkImportDeletions(hold, replace bool) (refusal Error) {
	if hold && (c.NS.Counters().Keys > 0 || c.NS.HasIndexes()) {
		refusal = c.alsoNeeds("flushall")
	}
	if hold && replace && refusal == "" {
		refusal = c.alsoNeeds("function|flush")
	}
	return refusal
}

// importEnd implements IMPORT END name [position]. The import tool passes the last position in the source that it has
// sent, to detect whether a failover has lost its last writes. An operator who abandons an import omits the position.
func importEnd(c *Ctx) {
	if len(c.Args) > 4 {
		c.Fail(family.ErrSyntax)
		return
	}
	if i, known := c.findImport(c.Arg(2)); !known || len(c.Args) == 4 && string(i.Position) != c.Arg(3) {
		c.Fail(errImportMoved)
		return
	}
	c.Tx.MarkImport(false)
	c.Tx.EndImport(c.Arg(2))
	c.ex.log.Info("an import ends", "namespace_id", c.Session.auth.grant.NamespaceID, "import", c.Arg(2))
	c.Out.OK()
}

// beginImportStep handles the arguments `name from to` of IMPORT LOAD or APPLY, where from and to are positions in the
// source server's data. It checks that the named import is at from, and records the position to in the transaction. If
// it returns false, an error reply has been written.
func (c *Ctx) beginImportStep() bool {
	i, known := c.findImport(c.Arg(2))
	if !known || string(i.Position) != c.Arg(3) {
		c.Fail(errImportMoved)
		return false
	}
	if i.Position = c.Args[4]; len(i.Position) > store.ImportPositionMax {
		c.Fail(errImportName)
		return false
	}
	c.Tx.MarkImport(i.Held)
	c.Tx.AllowGrowth()
	c.Tx.PutImport(i)
	return true
}

// stopImport aborts the batch by a panic, so that nothing is committed. The error reply tells the importer the index,
// from 0, of the value or command that failed.
func stopImport(at int, text string) {
	panic(store.Refusal{Err: Error(fmt.Sprintf("IMPORTAT %d %s", at, text))})
}

// nameAbortedItem is deferred by IMPORT LOAD and APPLY. If the transaction is aborted because it is too large, a script leaves the shard, or the
// cluster can't have search indexes yet, it adds the index of the offending value or command, *at, to the error reply.
func nameAbortedItem(at *int) {
	r := recover()
	if refused, ok := r.(store.Refusal); ok && (errors.Is(refused.Err, store.ErrTooLarge) || errors.Is(refused.Err, errScriptSlot) || errors.Is(refused.Err, errSearchFormat)) {
		stopImport(*at, ErrorText(refused.Err))
	}
	if r != nil {
		panic(r)
	}
}

// parseImportDB parses the database number of the value or command at index at. It aborts the import step if the number is
// invalid, or if clients couldn't select that database.
func (c *Ctx) parseImportDB(at int, arg []byte) int {
	db, refusal := family.ParseDB(arg)
	if refusal != "" {
		stopImport(at, string(errImportShape))
	}
	if db != 0 && c.Session.ns.ignoreSelect {
		stopImport(at, string(errImportDB))
	}
	if db != 0 && c.Session.auth.grant.Rules != nil {
		if refusal := c.alsoNeeds("select"); refusal != "" {
			stopImport(at, string(refusal))
		}
	}
	return db
}

// importLoad implements IMPORT LOAD name from to (REDIS|VALKEY) (NEW|REPLACE). Four arguments follow for each value:
// the database, the key, the expiry time in Unix milliseconds (0 for none), and the RDB type byte followed by the RDB
// encoding of the value.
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
	l.Space = datatype.Space{Tx: c.Tx, Limits: c.Env.Data.SingleRowLimits(), Buf: new(datatype.Buffers), Events: c.Events, Longest: c.Longest, Format: c.Format}
	n := 0
	defer nameAbortedItem(&n)
	for ; len(items) > 0; n, items = n+1, items[each:] {
		db := c.parseImportDB(n, items[0])
		at, ok := datatype.ParseInt(items[2])
		if !ok || at < 0 || len(items[3]) == 0 {
			stopImport(n, string(errImportShape))
		}
		if ns := &c.Session.ns; ns.sharded && !ns.shard.Slots.Contains(hashslot.Of(items[1])) {
			stopImport(n, string(errImportSlot))
		}
		l.DB = c.Tx.DB(db)
		if err := l.load(items[1], items[3], at); err != nil {
			stopImport(n, ErrorText(err))
		}
	}
	c.Out.Int(int64(n))
}
