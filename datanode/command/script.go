package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

const (
	errKeysNegative = Error("ERR Number of keys can't be negative")
	errKeysMissing  = Error("ERR Number of keys can't be greater than number of args")
	errNotBusy      = Error("NOTBUSY No scripts in execution right now.")
	errNoScript     = Error("NOSCRIPT No matching script.")
	errFlushMode    = Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	errDebugger     = Error("ERR Atoll has no script debugger: run the script with redis-cli --eval, and have it return the values that you want to inspect")
)

// errScriptMayWrite is the reply to EVAL_RO or EVALSHA_RO for a script whose shebang line lacks the no-writes flag.
const errScriptMayWrite = "ERR Can not execute a script with write flag using *_ro command."

func scriptSpecs() []family.Spec {
	const about = family.FlagNoScript | family.FlagSession
	spec := func(name, since, summary, keys string, more family.Flags) family.Spec {
		return scriptSpec(name, since, summary, keys, more, eval)
	}
	sub := func(name string, arity int, since, summary string, more family.Flags, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: about | more, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	usesCache := func(s family.Spec) family.Spec { return withTraits(family.TraitScriptCache, s) }
	return []family.Spec{
		withKind(family.KindEval, spec("eval", "2.6.0", "Runs a Lua script.", "2# RW access update", 0)),
		usesCache(withKind(family.KindEvalSHA, spec("evalsha", "2.6.0", "Runs a cached script, identified by its SHA-1.", "2# RW access update", 0))),
		withKind(family.KindEval, spec("eval_ro", "7.0.0", "Runs a Lua script that may not write.", "2# RO access", family.FlagReadOnly)),
		usesCache(withKind(family.KindEvalSHA, spec("evalsha_ro", "7.0.0", "Runs a cached script that may not write, identified by its SHA-1.", "2# RO access", family.FlagReadOnly))),
		{Name: "script", Arity: -2, Traits: family.TraitAnyGroup | family.TraitAPI,
			Scope: family.ScopeTenant, Group: "scripting", Since: "2.6.0", Summary: "Subcommands that cache, check and kill scripts.", Subs: []family.Spec{
				withTraits(family.TraitNoAPI,
					sub("debug", 3, "3.2.0", "Makes the next script fail if debugging is turned on, because Atoll has no debugger.", 0, scriptDebug)),
				usesCache(sub("exists", -3, "2.6.0", "Checks which of the given scripts are cached on this node.", 0, scriptExists)),
				usesCache(withKind(family.KindScriptFlush, sub("flush", -2, "2.6.0", "Clears the namespace's script cache.", family.FlagShared, scriptFlush))),
				withTraits(family.TraitNoRateLimit,
					sub("kill", 2, "2.6.0", "Aborts the longest-running script and discards its writes.", family.FlagShared, killLongest(false))),
				usesCache(withKind(family.KindScriptLoad, sub("load", 3, "2.6.0", "Caches a script without running it.", family.FlagStale, scriptLoad))),
				usesCache(sub("show", 3, "none", "Returns the source of a script that is cached on this node, as in Valkey.", family.FlagPaid, scriptShow)),
				family.Help("5.0.0"),
			}},
	}
}

// scriptSpec returns the spec of a command that runs a script or a function.
func scriptSpec(name, since, summary, keys string, more family.Flags, run func(*Ctx)) family.Spec {
	return family.Spec{Name: name, Arity: -3, Flags: family.FlagScript | family.FlagNoScript | family.FlagStale | more, Scope: family.ScopeTenant,
		Group: "scripting", Keys: family.At(keys), Since: since, Summary: summary, Run: onSession(run)}
}

// prepareScript looks up or compiles the script of an EVAL or a similar command, and adds the flags that the script needs to
// p. It runs before the batch takes its locks, so that no lock is held while a script is compiled.
func (c *candidate) prepareScript(p *planned) {
	s, err := c.findScript(c.dest.shard)
	if err != nil {
		p.refusal = ErrorText(err)
	}
	p.script = s
	if s == nil {
		return
	}
	if c.cmd.Flags&family.FlagReadOnly != 0 && s.Flags&(script.Declared|script.NoWrites) == script.Declared {
		p.refusal = errScriptMayWrite
	}
	// This replica got the script only after it had decided not to forward the call. It can't run a script that writes.
	if !c.primary && c.cmd.isEvalSHA() && c.scriptWrites(c.dest.shard) {
		p.refusal = string(script.ErrUnknown)
	}
	p.flags |= c.session.request.scriptFlags
	p.alone = s.History.RunsAlone()
	if s.Undeclared.Load() {
		p.flags |= family.FlagExclusive
	}
	if s.Publishes.Load() {
		p.flags |= publishes
	}
	if c.cmd.Flags&family.FlagReadOnly == 0 && s.Flags&script.NoWrites == 0 && c.primary && c.session.auth.grant.MayWrite() {
		p.flags |= family.FlagWrite
	}
}

// findScript returns the script or function that the call names, or compiles the script that the call contains. An
// error is the command's reply.
func (c *candidate) findScript(shard *activeShard) (*script.Script, error) {
	known := &c.session.ns.state.scripts
	switch c.cmd.Kind {
	case family.KindFcall:
		return c.findFunction(shard), nil
	case family.KindEvalSHA:
		if sha, ok := script.ParseSHA(c.args[1]); ok {
			if s := known.Find(sha); s != nil {
				return s, nil
			}
		}
		return nil, script.ErrUnknown
	}
	if c.session.batcher.planning && len(c.args[1]) > loopCompileBytesMax && !known.Has(script.Sum(c.args[1])) {
		return nil, script.ErrUnknown // The connection's own goroutine retries the call. Compiling there delays no other client.
	}
	return known.GetOrCompile(c.args[1])
}

// loopCompileBytesMax is the size in bytes of the largest script that is compiled on an event loop. The loop's other
// connections wait while it compiles.
const loopCompileBytesMax = 1 << 10

// scriptWrites reports whether the called script may write, judging by its declared flags. If so, a replica forwards
// the call to the primary.
func (c *candidate) scriptWrites(shard *activeShard) bool {
	if c.cmd.Flags&family.FlagReadOnly != 0 || !c.session.auth.grant.MayWrite() || c.session.script.debug {
		return false
	}
	s, _ := c.findScript(shard)
	if s == nil && c.cmd.Kind == family.KindFcall && c.cachedFunctions(shard) == nil {
		return false // The functions aren't cached yet. The call loads them, and is planned again if needed.
	}
	if s == nil && c.cmd.isEvalSHA() && !c.primary && !(c.session.multi.open && c.ex.limits.ForwardWrites) {
		// The replica replies NOSCRIPT. Inside MULTI it forwards instead, since an earlier command may load the script.
		return false
	}
	return s == nil || s.Flags&script.NoWrites == 0
}

// eval implements EVAL, EVALSHA and their read-only variants.
func eval(c *Ctx) {
	n, ok := datatype.ParseInt(c.Args[2])
	rest := c.Args[3:]
	switch {
	case c.Session.script.debug:
		c.refuseDebugger()
	case !ok:
		c.Fail(family.ErrNotInteger)
	case n > int64(len(rest)):
		c.Fail(errKeysMissing)
	case n < 0:
		c.Fail(errKeysNegative)
	case c.planned.refusal != "":
		c.Out.Error(c.planned.refusal)
	default:
		var source func() []byte // The source for recompiling an evicted script. It stays nil for EVALSHA.
		if c.Spec.Kind != family.KindEvalSHA {
			source = func() []byte { return c.Args[1] }
		}
		code, err := c.Session.ns.state.scripts.Code(c.planned.script, source)
		if err != nil {
			c.Fail(err)
			return
		}
		c.runScript(c.fillScriptResources(script.Execution{Script: c.planned.script, Code: code, Keys: rest[:n], Args: rest[n:], Out: c.Out}))
	}
}

// fillScriptResources fills in the resources that x shares with the other scripts of the session's namespace.
func (c *Ctx) fillScriptResources(x script.Execution) *script.Execution {
	x.Memory = c.Session.MemoryAccount()
	x.Turns = &c.Session.ns.state.scriptTurns
	return &x
}

func scriptLoad(c *Ctx) {
	s, err := c.Session.ns.state.scripts.Load(c.Args[2])
	if err != nil {
		c.Fail(err)
		return
	}
	if !c.repeatOnSuccessor() {
		c.Out.BulkString(s.SHA.String())
	}
}

func scriptExists(c *Ctx) {
	c.Out.Array(len(c.Args) - 2)
	for _, name := range c.Args[2:] {
		sha, ok := script.ParseSHA(name)
		c.Out.Int(bit(ok && c.Session.ns.state.scripts.Has(sha)))
	}
}

func scriptShow(c *Ctx) {
	if sha, ok := script.ParseSHA(c.Args[2]); ok {
		if s := c.Session.ns.state.scripts.Find(sha); s != nil {
			if text, ok := s.Text(); ok {
				c.Out.BulkString(text)
				return
			}
		}
	}
	c.Fail(errNoScript)
}

func scriptFlush(c *Ctx) {
	if !wire.IsFlushMode(c.Args[2:]) {
		c.Fail(errFlushMode)
		return
	}
	c.ex.flushScripts(c.Session)
	if !c.repeatOnSuccessor() {
		c.Out.OK()
	}
}

// scriptDebug implements SCRIPT DEBUG. There is no debugger, but redis-cli ignores this command's reply. So it replies
// OK, and the next script gets the error instead.
func scriptDebug(c *Ctx) {
	if c.Session.multi.running {
		c.Out.Error("ERR SCRIPT DEBUG must be called outside a pipeline")
		return
	}
	switch {
	case is(c.Args[2], "yes"), is(c.Args[2], "sync"), is(c.Args[2], "no"):
		c.Session.script.debug = !is(c.Args[2], "no")
		c.Out.OK()
	default:
		c.Out.Error("ERR Use SCRIPT DEBUG YES/SYNC/NO")
	}
}

// refuseDebugger answers EVAL as Redis does when a debugging session can't start. A client that has sent SCRIPT DEBUG
// expects two replies: the end of the debugging session, and the error.
func (c *Ctx) refuseDebugger() {
	c.scratch.work.RequireUnlimited() // If the batch ran again, it would execute the script.
	c.Session.script.debug = false
	if c.Spec.Kind == family.KindEval && c.Spec.Flags&family.FlagReadOnly == 0 && !c.Session.multi.running {
		c.Out.Array(1)
		c.Out.SimpleString("<endsession>")
	}
	c.Fail(errDebugger)
}

// killLongest returns the handler of SCRIPT KILL or, if function is true, of FUNCTION KILL.
func killLongest(function bool) func(*Ctx) {
	return func(c *Ctx) {
		if !c.Session.ns.state.long.Kill(function) {
			c.Fail(errNotBusy)
			return
		}
		c.Out.OK()
	}
}
