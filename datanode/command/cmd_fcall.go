package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/functions"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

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
