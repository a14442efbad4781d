package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	errFunctionUnknown = Error("ERR Function not found")
	errFunctionKeys    = Error("ERR Bad number of keys provided")
	errFunctionWrites  = Error("ERR Can not execute a script with write flag using *_ro command.")
)

// functions returns the namespace's cached functions without reading the store, or nil if they aren't cached.
func (c *candidate) functions() *functionSet {
	if c.store == nil {
		return nil
	}
	set, _ := c.session.namespaceIn(c.store).FunctionIndex().(*functionSet)
	return set
}

// findFunction returns the function that the call names, or nil if it isn't cached. The result is only used to plan the
// locks: fcall looks the function up again once it holds them.
func (c *candidate) findFunction() *script.Script {
	if set := c.functions(); set != nil {
		if f := set.find(c.args[1]); f != nil {
			return &f.Script
		}
	}
	return nil
}

// fcall implements FCALL and FCALL_RO.
func fcall(c *Ctx) {
	f := c.functionsOf(c.Tx).find(c.Args[1])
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
		c.replan(f)
		library, code, err := c.compiledLibrary(f.library)
		if err != nil {
			c.Fail(err)
			return
		}
		c.runScript(c.execution(script.Execution{Script: &f.Script, Library: library, Code: code, Keys: rest[:n], Args: rest[n:], Out: c.Out}))
	}
}

// compiledLibrary returns a library from the namespace's cache, or compiles its stored code.
func (c *Ctx) compiledLibrary(lib *datatype.Library) (*script.Script, *script.Code, error) {
	cache := &c.Session.ns.state.libraries
	source := func() []byte {
		code, _ := c.librariesOf(c.Tx).Code(lib.Name)
		return code
	}
	library, err := cache.GetOrCompileLibrary(lib.Sum, source)
	if err != nil {
		return nil, nil, err
	}
	code, err := cache.Code(library, source)
	return library, code, err
}

// replan handles a batch that was planned as a read, but whose function turns out to need write access. This happens if
// the function was unknown or read-only during planning. replan restarts the batch, unless this node is the primary and
// the batch has already locked the whole namespace.
func (c *Ctx) replan(f *function) {
	if f.Flags&script.NoWrites != 0 || c.Flags&family.FlagWrite != 0 || !c.Session.auth.grant.MayWrite() {
		return
	}
	if !c.handle.Primary() || !c.Tx.IsExclusive() {
		panic(store.Refusal{Err: errRestartBatch})
	}
	c.Flags |= family.FlagWrite // An earlier command of the same MULTI has loaded the function.
}
