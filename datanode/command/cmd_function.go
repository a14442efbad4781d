package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

const (
	errLibraryUnknown = Error("ERR Library not found")
	errFunctionFlush  = Error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	errRestorePolicy  = Error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
	errFunctionList   = Error("ERR library name argument was not given")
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

func functionDelete(c *Ctx) {
	// Use the function index only if it is cached. Building it would fail on an unreadable library, which must stay
	// deletable.
	set, known := c.Tx.FunctionIndex().(*functionSet)
	if !c.librariesOf(c.Tx).Delete(c.Arg(2)) {
		c.Fail(errLibraryUnknown)
		return
	}
	if known {
		set = set.without(c.Arg(2))
		_ = c.Session.ns.state.libraries.SetIndexBytes(set.size()) // A smaller size can't exceed the budget.
		c.Tx.SetFunctionIndex(set)
	}
	c.Out.OK()
}

func functionFlush(c *Ctx) {
	switch {
	case len(c.Args) > 3:
		c.failSub()
	case !isFlushMode(c.Args[2:]):
		c.Fail(errFunctionFlush)
	default:
		if err := c.putFunctions(new(functionSet), nil); err != nil {
			c.Fail(err)
			return
		}
		c.Out.OK()
	}
}

// failSub replies that a subcommand has too many arguments, for the cases that its arity doesn't catch.
func (c *Ctx) failSub() {
	c.Out.Error("ERR unknown subcommand or wrong number of arguments for '" + printable(c.Args[1], 128) + "'. Try " + strings.ToUpper(string(c.Args[0])) + " HELP.")
}

// loadedLibrary is a library that has been loaded but not stored yet, with its source code.
type loadedLibrary struct {
	*datatype.Library
	code []byte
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
	set := c.functionsOf(c.Tx)
	lib, err := c.loadLibrary(code, func(name string) bool { return !replace && set.libraries.get(name) != nil })
	if err == nil {
		err = c.putFunctions(set.without(lib.Name), []loadedLibrary{lib})
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.BulkString(lib.Name)
}

// loadLibrary runs a library's code to find out which functions it registers. It fails without running the code if
// taken returns true for the library's name.
func (c *Ctx) loadLibrary(code []byte, taken func(name string) bool) (loadedLibrary, error) {
	if c.handle.View().Format() < functionFormat {
		return loadedLibrary{}, errFunctionFormat
	}
	name, err := script.LibraryName(code)
	if err != nil {
		return loadedLibrary{}, err
	}
	if taken(name) {
		return loadedLibrary{}, Error("ERR Library '" + name + "' already exists")
	}
	h := &scriptCall{ctx: *c, outer: c, script: &script.Script{Function: name}}
	defer h.endLong()
	lib, err := c.ex.scripts.LoadLibrary(code, c.execution(script.Execution{Host: h}))
	return loadedLibrary{lib, code}, err
}

// putFunctions makes the namespace's libraries the union of kept and added. kept holds the existing libraries that
// stay. It is modified, so it must be an empty set or a copy. Nothing is written if a function name would be duplicated
// or a limit exceeded.
func (c *Ctx) putFunctions(kept *functionSet, added []loadedLibrary) error {
	old, flush := c.functionsOf(c.Tx), kept.libraries == nil
	for _, lib := range added {
		if name := kept.collides(lib.Library); name != "" {
			return Error("ERR Function " + name + " already exists")
		}
		kept.add(lib.Library)
	}
	if kept.tooLarge() {
		return script.ErrFunctions
	}
	if err := c.Session.ns.state.libraries.SetIndexBytes(kept.size()); err != nil {
		return err
	}
	all := c.librariesOf(c.Tx)
	if flush {
		for lib := range old.libraries.values() {
			if kept.libraries.get(lib.Name) == nil {
				all.Delete(lib.Name)
			}
		}
	}
	for _, lib := range added {
		c.Tx.ChargeBuffer(len(lib.code)) // Count the memory for the encoded copy that Put makes.
		all.Put(lib.Library, lib.code)
	}
	c.Tx.SetFunctionIndex(kept)
	return nil
}
