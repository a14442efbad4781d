package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/functions"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
)

const errFunctionFormat = Error("ERR functions can't be loaded until every node of the cluster runs this version of Atoll: atoll status lists the nodes to upgrade")

func functionSpecs() []family.Spec {
	const changes = family.FlagWrite | family.FlagNoScript | family.FlagExclusive
	sub := func(name string, arity int, flags family.Flags, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags | family.FlagNoScript | family.FlagUninterruptible, Scope: family.ScopeTenant, Since: "7.0.0", Summary: summary, Run: onSession(run)}
	}
	kvrocksOnly := func(s family.Spec) family.Spec {
		s.Since = "none"
		return s
	}
	restore := sub("restore", -3, changes|family.FlagDenyOOM, "Loads the libraries that FUNCTION DUMP serialized.", onFunctions((*functions.Call).Restore))
	restore.Unsent = functions.RestoreUnsent
	return []family.Spec{
		withKind(family.KindFcall, scriptSpec("fcall", "7.0.0", "Calls a function.", "2# RW access update", 0, fcall)),
		withKind(family.KindFcall, scriptSpec("fcall_ro", "7.0.0", "Calls a function that may not write.", "2# RO access", family.FlagReadOnly, fcall)),
		{Name: "function", Arity: -2, Traits: family.TraitAddressesNode | family.TraitAPI,
			Scope: family.ScopeTenant, Group: "scripting", Since: "7.0.0", Summary: "Subcommands that load, list and kill functions.", Subs: []family.Spec{
				sub("delete", 3, changes, "Deletes a library with its functions.", onFunctions((*functions.Call).Delete)),
				sub("dump", 2, family.FlagReadOnly, "Serializes all libraries in a format that FUNCTION RESTORE accepts, in Atoll and in Redis.", onFunctions((*functions.Call).Dump)),
				sub("flush", -2, changes, "Deletes all libraries.", onFunctions((*functions.Call).Flush)),
				withTraits(family.TraitNoRateLimit,
					sub("kill", 2, family.FlagSession|family.FlagShared, "Aborts the longest-running function and discards its writes.", killLongest(true))),
				sub("list", -2, family.FlagReadOnly, "Lists libraries and their functions.", onFunctions((*functions.Call).List)),
				kvrocksOnly(sub("listfunc", -2, family.FlagReadOnly, "Lists functions with the names of their libraries.", onFunctions((*functions.Call).ListFunctions))),
				kvrocksOnly(sub("listlib", 3, family.FlagReadOnly, "Lists the functions of one library.", onFunctions((*functions.Call).ListLibrary))),
				sub("load", -3, changes|family.FlagDenyOOM, "Adds a library of functions.", onFunctions((*functions.Call).Load)),
				restore,
				sub("stats", 2, family.FlagSession|family.FlagCounts, "Reports the running function and the number of functions.", functionStats),
				family.Help("7.0.0"),
			}},
	}
}

// onFunctions returns the handler of a subcommand that package functions implements.
func onFunctions(run func(*functions.Call)) func(*Ctx) {
	return func(c *Ctx) {
		run(&functions.Call{Ctx: &c.Ctx, Store: c.functionsIn(c.Tx), Fail: c.Fail, LoadLibrary: c.loadLibrary, NoteSizes: func(codes [][]byte) {
			if r := c.Session.ns.restrictions; r != nil {
				r.checkValueSize(c.Session.ns.state, codes)
			}
		}})
	}
}

// functionsIn returns the functions of the session's namespace, as tx sees them.
func (c *Ctx) functionsIn(tx *store.Tx) functions.Store {
	return functions.Store{Tx: tx, Packing: c.ex.env.Data.SingleRowLimits(), Compiled: &c.Session.ns.state.libraries}
}

// loadLibrary runs a library's code to find out which functions it registers. It fails without running the code if
// taken returns true for the library's name.
func (c *Ctx) loadLibrary(code []byte, taken func(name string) bool) (functions.Loaded, error) {
	if !feature.Functions.EnabledAt(c.handle.View().FormatVersion()) {
		return functions.Loaded{}, errFunctionFormat
	}
	name, err := script.LibraryName(code)
	if err != nil {
		return functions.Loaded{}, err
	}
	if taken(name) {
		return functions.Loaded{}, Error("ERR Library '" + name + "' already exists")
	}
	h := &scriptCall{ctx: *c, outer: c, script: &script.Script{Function: name}}
	defer h.removeFromLongScripts()
	lib, err := c.ex.scripts.LoadLibrary(code, c.fillScriptResources(script.Execution{Host: h}))
	return functions.Loaded{Library: lib, Code: code}, err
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
	set := c.functions()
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
	if name != "" && !permission.MaySeeArguments(c.Session.auth.grant.Rules) {
		args = append(args[:2], "(redacted)")
	}
	set.WriteStats(c.Out, name, args, on)
}

const (
	errFunctionUnknown = Error("ERR Function not found")
	errFunctionKeys    = Error("ERR Bad number of keys provided")
	errFunctionWrites  = Error("ERR Can not execute a script with write flag using *_ro command.")
)

// cachedFunctions returns the namespace's cached functions without reading the store, or nil if they aren't cached. Each shard
// has its own copy, and nil stands for the session's current shard.
func (c *candidate) cachedFunctions(shard *activeShard) *functions.Index {
	if c.store == nil {
		return nil
	}
	return functions.Cached(c.session.shardIn(c.store, shard))
}

// findFunction returns the function that the call names, or nil if it isn't cached. The result is only used to plan the
// locks: fcall looks the function up again once it holds them.
func (c *candidate) findFunction(shard *activeShard) *script.Script {
	if set := c.cachedFunctions(shard); set != nil {
		if f := set.Find(c.args[1]); f != nil {
			return &f.Script
		}
	}
	return nil
}

// fcall implements FCALL and FCALL_RO.
func fcall(c *Ctx) {
	all := c.functionsIn(c.Tx)
	f := all.Index().Find(c.Args[1])
	n, ok := datatype.ParseInt(c.Args[2])
	rest := c.Args[3:]
	switch {
	case f == nil:
		c.Fail(errFunctionUnknown)
	case !ok:
		c.Fail(errFunctionKeys)
	case n > int64(len(rest)):
		c.Fail(errKeysMissing)
	case n < 0:
		c.Fail(errKeysNegative)
	case f.Flags&script.NoWrites == 0 && c.Spec.Flags&family.FlagReadOnly != 0:
		c.Fail(errFunctionWrites)
	default:
		c.replanAsWrite(f)
		library, code, err := all.Compile(f)
		if err != nil {
			c.Fail(err)
			return
		}
		c.runScript(c.fillScriptResources(script.Execution{Script: &f.Script, Library: library, Code: code, Keys: rest[:n], Args: rest[n:], Out: c.Out}))
	}
}

// replanAsWrite handles a batch that was planned as a read, but whose function turns out to need write access. This happens if
// the function was unknown or read-only during planning. replanAsWrite restarts the batch, unless this node is the primary and
// the batch has already locked the whole namespace.
func (c *Ctx) replanAsWrite(f *functions.Function) {
	if f.Flags&script.NoWrites != 0 || c.Flags&family.FlagWrite != 0 || !c.Session.auth.grant.MayWrite() {
		return
	}
	if !c.handle.Primary() || !c.Tx.IsExclusive() {
		panic(store.Refusal{Err: errRestartBatch})
	}
	c.Flags |= family.FlagWrite // An earlier command of the same MULTI has loaded the function.
}
