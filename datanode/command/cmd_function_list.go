package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/aggregate"
	"github.com/atolldb/atoll/datanode/command/internal/functions"
	"github.com/atolldb/atoll/datanode/command/internal/permission"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/store"
)

func functionList(c *Ctx) {
	pattern, code, refusal := functions.ParseListOptions(&c.Ctx)
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	c.functionsIn(c.Tx).WriteList(c.Out, pattern, code)
}

// functions returns the namespace's Redis functions. Outside a transaction it must not wait for a script. So it returns
// nil if the functions aren't cached and a script has locked the whole namespace.
func (c *Ctx) functions() *functions.Index {
	if c.Tx != nil {
		return c.functionsIn(c.Tx).Index()
	}
	ns := c.Session.namespaceIn(c.handle.Store())
	if index := functions.Cached(ns); index != nil {
		return index
	}
	var tx store.Tx
	if !ns.Begin(&tx, store.TxOptions{}) {
		return nil
	}
	defer tx.End()
	return c.functionsIn(&tx).Index()
}

// functionStats implements FUNCTION STATS. Several functions can run at once, so it reports the one that has run
// longest.
func functionStats(c *Ctx) {
	out, set := c.Out, c.functions()
	if set == nil {
		c.Fail(errBusy)
		return
	}
	var memory budget.Meter
	memory.Reset(c.Session.MemoryAccount())
	defer memory.Reset(nil)
	name, args, on, err := c.Session.ns.state.long.LongestFunction(c.ex.elapsed(), &memory)
	if err != nil {
		c.Fail(err)
		return
	}
	out.Map(2)
	out.BulkString("running_script")
	if name != "" {
		out.Map(3)
		aggregate.TextField(out, "name", name)
		if !permission.MaySeeArguments(c.Session.auth.grant.Rules) {
			args = append(args[:2], "(redacted)")
		}
		out.BulkString("command")
		aggregate.Strings(out, args)
		aggregate.IntField(out, "duration_ms", on.Milliseconds())
	} else {
		out.Null()
	}
	out.BulkString("engines")
	out.Map(1)
	out.BulkString("LUA")
	out.Map(2)
	aggregate.IntField(out, "libraries_count", int64(set.LibraryCount()))
	aggregate.IntField(out, "functions_count", int64(set.FunctionCount()))
}
