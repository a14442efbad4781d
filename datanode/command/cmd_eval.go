package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

const (
	errKeysMinus   = Error("ERR Number of keys can't be negative")
	errKeysMissing = Error("ERR Number of keys can't be greater than number of args")
	errNotBusy     = Error("NOTBUSY No scripts in execution right now.")
	errFlushMode   = Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	errDebugger    = Error("ERR there is no debugger for scripts here: run them with redis-cli --eval, and return what you want to see")
)

// errScriptMayWrite refuses to call a script as a reading one whose first line has no no-writes.
const errScriptMayWrite = "ERR Can not execute a script with write flag using *_ro command."

func scriptSpecs() []family.Spec {
	const about = family.FlagNoScript | family.FlagSession
	spec := func(name, since, summary, keys string, more family.Flags) family.Spec {
		return scriptSpec(name, since, summary, keys, more, eval)
	}
	sub := func(name string, arity int, since, summary string, more family.Flags, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: about | more, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		spec("eval", "2.6.0", "Runs a Lua script.", "2# RW access update", 0),
		spec("evalsha", "2.6.0", "Runs a script that was sent before, by its SHA-1.", "2# RW access update", 0),
		spec("eval_ro", "7.0.0", "Runs a Lua script that writes nothing.", "2# RO access", family.FlagReadOnly),
		spec("evalsha_ro", "7.0.0", "Runs a script that was sent before, and writes nothing.", "2# RO access", family.FlagReadOnly),
		{Name: "script", Arity: -2, Scope: family.ScopeTenant, Group: "scripting", Since: "2.6.0", Summary: "Keeps, lists and ends scripts.", Subs: []family.Spec{
			sub("debug", 3, "3.2.0", "Has the next script refused: there is no debugger.", 0, scriptDebug),
			sub("exists", -3, "2.6.0", "Tells which scripts this node knows.", 0, scriptExists),
			sub("flush", -2, "2.6.0", "Forgets the namespace's scripts.", family.FlagShared, scriptFlush),
			sub("kill", 2, "2.6.0", "Ends the script that has run longest; what it has written never happened.", family.FlagShared, scriptKill),
			sub("load", 3, "2.6.0", "Keeps a script without running it.", family.FlagStale, scriptLoad),
			family.Help("5.0.0"),
		}},
	}
}

// scriptSpec is the spec of a command that runs a script.
func scriptSpec(name, since, summary, keys string, more family.Flags, run func(*Ctx)) family.Spec {
	return family.Spec{Name: name, Arity: -3, Flags: family.FlagScript | family.FlagNoScript | family.FlagStale | more, Scope: family.ScopeTenant,
		Group: "scripting", Keys: family.At(keys), Since: since, Summary: summary, Run: onSession(run)}
}

// prepare finds the script of a call that passed the gates, and says how the call runs. Compiling comes before any lock.
func (c *candidate) prepare(p *planned) {
	s, err := c.findScript()
	if err != nil {
		p.refusal = ErrorText(err)
	}
	if p.script = s; s == nil {
		return
	}
	if c.cmd.Flags&family.FlagReadOnly != 0 && s.Flags&(script.Declared|script.NoWrites) == script.Declared {
		p.refusal = errScriptMayWrite
	}
	if !c.primary && c.namesScript() && c.scriptWrites() { // it was loaded after the gates, which would have forwarded the call
		p.refusal = string(script.ErrUnknown)
	}
	p.flags |= c.session.retry.scriptFlags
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

// scriptCanShareBatch reports whether a call of a script may share a run with other connections.
func (p *planned) scriptCanShareBatch() bool {
	return p.script != nil && !p.script.Alone() && p.flags&publishes != publishes
}

// findScript returns the script that a call names or brings. Its error is the reply.
func (c *candidate) findScript() (*script.Script, error) {
	known := &c.session.ns.state.scripts
	switch c.cmd.Name {
	case "fcall", "fcall_ro":
		return c.findFunction(), nil
	case "evalsha", "evalsha_ro":
		if sha, ok := script.ParseSHA(c.args[1]); ok {
			if s := known.Find(sha); s != nil {
				return s, nil
			}
		}
		return nil, script.ErrUnknown
	}
	if c.session.batcher.planning && len(c.args[1]) > compiledAtOnce && !known.Has(script.Sum(c.args[1])) {
		return nil, script.ErrUnknown // it is planned again, where it can take its time
	}
	return known.Take(c.args[1])
}

// compiledAtOnce is how long a script may be, in bytes, to be compiled where other connections wait for that.
const compiledAtOnce = 1 << 10

// scriptWrites reports whether a script may write, for all that it says of itself: then a replica passes it on.
func (c *candidate) scriptWrites() bool {
	if c.cmd.Flags&family.FlagReadOnly != 0 || !c.session.auth.grant.MayWrite() || c.session.script.debug {
		return false
	}
	s, _ := c.findScript()
	if s == nil && strings.HasPrefix(c.cmd.Name, "fcall") && c.functions() == nil {
		return false // the call will learn it, and be planned anew
	}
	if s == nil && c.namesScript() && !c.primary && !(c.session.multi.open && c.ex.limits.ForwardWrites) {
		return false // the replica answers NOSCRIPT; a transaction may still load the script, and has to be forwarded
	}
	return s == nil || s.Flags&script.NoWrites == 0
}

// namesScript reports whether the call is EVALSHA or EVALSHA_RO.
func (c *candidate) namesScript() bool { return strings.HasPrefix(c.cmd.Name, "evalsha") }

// eval runs a script.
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
		c.Fail(errKeysMinus)
	case c.planned.refusal != "":
		c.Out.Error(c.planned.refusal)
	default:
		var source func() []byte // EVALSHA has none, if its script was evicted or flushed after the call was planned
		if !strings.HasPrefix(c.Spec.Name, "evalsha") {
			source = func() []byte { return c.Args[1] }
		}
		code, err := c.Session.ns.state.scripts.Code(c.planned.script, source)
		if err != nil {
			c.Fail(err)
			return
		}
		c.runScript(c.execution(script.Execution{Script: c.planned.script, Code: code, Keys: rest[:n], Args: rest[n:], Out: c.Out}))
	}
}

// execution completes x with what the session's namespace shares among its scripts.
func (c *Ctx) execution(x script.Execution) *script.Execution {
	x.Memory, x.Turns = c.Session.Memory(), &c.Session.ns.state.scriptTurns
	return &x
}

func scriptLoad(c *Ctx) {
	s, err := c.ex.cacheScript(c.Session.ns.state, c.Args[2])
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.BulkString(s.SHA.String())
}

func scriptExists(c *Ctx) {
	c.Out.Array(len(c.Args) - 2)
	for _, name := range c.Args[2:] {
		sha, ok := script.ParseSHA(name)
		c.Out.Int(bit(ok && c.Session.ns.state.scripts.Has(sha)))
	}
}

// isFlushMode reports whether SCRIPT FLUSH takes these options.
func isFlushMode(options [][]byte) bool {
	return len(options) == 0 || len(options) == 1 && (is(options[0], "async") || is(options[0], "sync"))
}

func scriptFlush(c *Ctx) {
	if !isFlushMode(c.Args[2:]) {
		c.Fail(errFlushMode)
		return
	}
	c.Session.ns.state.scripts.Flush()
	c.Out.OK()
}

// scriptDebug answers as if there were a debugger: redis-cli doesn't look at this reply. The script that comes next is refused.
func scriptDebug(c *Ctx) {
	switch {
	case is(c.Args[2], "yes"), is(c.Args[2], "sync"), is(c.Args[2], "no"):
		c.Session.script.debug = !is(c.Args[2], "no")
		c.Out.OK()
	default:
		c.Out.Error("ERR Use SCRIPT DEBUG YES/SYNC/NO")
	}
}

// refuseDebugger answers EVAL as Redis does where a debugging session can't begin: by two replies, the session's end and the reason.
// Whoever has sent SCRIPT DEBUG expects both.
func (c *Ctx) refuseDebugger() {
	c.Session.script.debug = false
	if c.Spec.Name == "eval" && !c.Session.multi.running {
		c.Out.Array(1)
		c.Out.Simple("<endsession>")
	}
	c.Fail(errDebugger)
}

func scriptKill(c *Ctx) {
	if !c.Session.ns.state.long.kill(false) {
		c.Fail(errNotBusy)
		return
	}
	c.Out.OK()
}
