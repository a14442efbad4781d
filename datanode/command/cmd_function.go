package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/functions"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	errLibraryUnknown = Error("ERR Library not found")
	errFunctionFlush  = Error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	errRestorePolicy  = Error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
	errFunctionFormat = Error("ERR functions can't be loaded until every node of the cluster runs this version of Atoll: atoll status lists the nodes to upgrade")
)

// functionFormat is the lowest value of the cluster-wide format version at which all nodes support Redis functions.
const functionFormat = 2

func functionSpecs() []family.Spec {
	const changes = family.FlagWrite | family.FlagNoScript | family.FlagExclusive
	sub := func(name string, arity int, flags family.Flags, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags | family.FlagNoScript, Scope: family.ScopeTenant, Since: "7.0.0", Summary: summary, Run: onSession(run)}
	}
	restore := sub("restore", -3, changes|family.FlagDenyOOM, "Loads the libraries that FUNCTION DUMP serialized.", functionRestore)
	restore.Unsent = restoreFunctionsUnsent
	return []family.Spec{
		scriptSpec("fcall", "7.0.0", "Calls a function.", "2# RW access update", 0, fcall),
		scriptSpec("fcall_ro", "7.0.0", "Calls a function that may not write.", "2# RO access", family.FlagReadOnly, fcall),
		{Name: "function", Arity: -2, Scope: family.ScopeTenant, Group: "scripting", Since: "7.0.0", Summary: "Subcommands that load, list and kill functions.", Subs: []family.Spec{
			sub("delete", 3, changes, "Deletes a library with its functions.", functionDelete),
			sub("dump", 2, family.FlagReadOnly, "Serializes all libraries in a format that FUNCTION RESTORE accepts, in Atoll and in Redis.", functionDump),
			sub("flush", -2, changes, "Deletes all libraries.", functionFlush),
			sub("kill", 2, family.FlagSession|family.FlagShared, "Aborts the longest-running function and discards its writes.", killLongest(true)),
			sub("list", -2, family.FlagReadOnly, "Lists libraries and their functions.", functionList),
			sub("load", -3, changes|family.FlagDenyOOM, "Adds a library of functions.", functionLoad),
			restore,
			sub("stats", 2, family.FlagSession|family.FlagCounts, "Reports the running function and the number of functions.", functionStats),
			family.Help("7.0.0"),
		}},
	}
}

// functionsIn returns the functions of the session's namespace, as tx sees them.
func (c *Ctx) functionsIn(tx *store.Tx) functions.Store {
	return functions.Store{Tx: tx, Packing: c.ex.env.Data.SingleRowLimits(), Compiled: &c.Session.ns.state.libraries}
}

func functionDelete(c *Ctx) {
	if !c.functionsIn(c.Tx).Delete(c.Arg(2)) {
		c.Fail(errLibraryUnknown)
		return
	}
	c.Out.OK()
}

func functionFlush(c *Ctx) {
	switch {
	case len(c.Args) > 3:
		c.failSubcommandArity()
	case !isFlushMode(c.Args[2:]):
		c.Fail(errFunctionFlush)
	default:
		if err := c.functionsIn(c.Tx).ReplaceAll(); err != nil {
			c.Fail(err)
			return
		}
		c.Out.OK()
	}
}

// failSubcommandArity replies that a subcommand has too many arguments, for the cases that its arity doesn't catch.
func (c *Ctx) failSubcommandArity() {
	c.Out.Error("ERR unknown subcommand or wrong number of arguments for '" + printable(c.Args[1], 128) + "'. Try " + strings.ToUpper(string(c.Args[0])) + " HELP.")
}

// functionLoad implements FUNCTION LOAD. It makes all checks before it writes anything.
func functionLoad(c *Ctx) {
	replace, code := false, c.Args[len(c.Args)-1]
	for _, option := range c.Args[2 : len(c.Args)-1] {
		if !is(option, "replace") {
			c.Out.Error("ERR Unknown option given: " + printable(option, 128))
			return
		}
		replace = true
	}
	index := c.functionsIn(c.Tx).Index()
	lib, err := c.loadLibrary(code, func(name string) bool { return !replace && index.HasLibrary(name) })
	if err == nil {
		err = c.functionsIn(c.Tx).AddOrReplace(lib)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.BulkString(lib.Name)
}

// loadLibrary runs a library's code to find out which functions it registers. It fails without running the code if
// taken returns true for the library's name.
func (c *Ctx) loadLibrary(code []byte, taken func(name string) bool) (functions.Loaded, error) {
	if c.handle.View().FormatVersion() < functionFormat {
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
