package command

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

func processSpecs() []family.Spec {
	const admin = family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale
	return []family.Spec{
		{Name: "shutdown", Arity: -1, Flags: admin | family.FlagSession | family.FlagNoMulti, Scope: family.ScopeAdmin, Group: "server", Since: "1.0.0",
			Summary: "Stops the process, as a signal would. Its writes are already in the log.", Run: onSession(shutdown)},
		{Name: "debug", Arity: -2, Flags: admin | family.FlagSession, Scope: family.ScopeAdmin, Group: "server", Since: "1.0.0",
			Summary: "Refused, except for DEBUG SLEEP.", Run: onSession(refuseDebug), Subs: []family.Spec{
				{Name: "sleep", Arity: 3, Flags: admin | family.FlagNetwork | family.FlagNoMulti, Scope: family.ScopeAdmin, Since: "1.0.0",
					Summary: "Blocks this connection for the given time.", Run: onSession(debugSleep)},
			}},
		{Name: "bgsave", Arity: -1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagNetwork, Scope: family.ScopeAdmin, Group: "server", Since: "1.0.0",
			Summary: "Starts a save in the background. A save is a local copy of this node's data that atoll server --from can open.", Run: onSession(bgSave)},
		{Name: "save", Arity: 1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagNetwork | family.FlagNoMulti, Scope: family.ScopeAdmin, Group: "server", Since: "1.0.0",
			Summary: "Makes a save and waits for it, without blocking other connections.", Run: onSession(save)},
		{Name: "bgrewriteaof", Arity: 1, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagSession, Scope: family.ScopeAdmin, Group: "server", Since: "1.0.0",
			Summary: "Refused: the log is trimmed automatically according to log-retain.", Run: onSession(refuse("BGREWRITEAOF is not supported: " +
				"Atoll trims its log automatically, see the settings log-retain and log-retain-age"))},
		{Name: "lastsave", Arity: 1, Traits: family.TraitAPI, Flags: family.FlagLoading | family.FlagStale | family.FlagFast | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Returns the time of this node's newest save, or the node's start time if it has none.", Run: onSession(lastSave)},
	}
}

// bgSave implements BGSAVE. It ignores SCHEDULE, which in Redis postpones the save until an AOF rewrite has ended,
// because Atoll has no such rewrite.
func bgSave(c *Ctx) {
	if len(c.Args) > 2 || len(c.Args) == 2 && !is(c.Args[1], "schedule") {
		c.Fail(family.ErrSyntax)
		return
	}
	if c.Session.multi.running { // A save can't start while EXEC holds its store handle, so it starts after EXEC.
		if c.ex.node.Saves().Busy {
			c.Fail(ErrSaving)
			return
		}
		c.Session.multi.saves = true
		c.Out.SimpleString("Background saving scheduled")
		return
	}
	if err := c.ex.node.Save(c.ctx, false); err != nil {
		c.failSave(err)
		return
	}
	c.Out.SimpleString("Background saving started")
}

func save(c *Ctx) {
	if err := c.ex.node.Save(c.ctx, true); err != nil {
		c.failSave(err)
		return
	}
	c.Out.OK()
}

// failSave replies with the reason for a failed save. ErrorText hides the details of internal errors from tenants, but
// here the caller is an admin, and gets them.
func (c *Ctx) failSave(err error) {
	if text := ErrorText(err); text != string(family.ErrInternal) {
		c.Out.Error(text)
		return
	}
	c.Out.Error("ERR the save failed: " + oneLine(err.Error()))
}

// oneLine replaces line breaks, which a RESP error reply must not contain.
func oneLine(s string) string { return strings.NewReplacer("\r", " ", "\n", "; ").Replace(s) }

func lastSave(c *Ctx) { c.Out.Int(c.ex.node.Saves().LastSaveUnix(c.ex.started)) }

// shutdown implements SHUTDOWN. SAVE and NOSAVE are ignored, because every write is already in the log. NOW and FORCE
// are ignored too: the drain-wait setting decides how long connections may take to finish. As in Redis, there is no
// reply on success.
func shutdown(c *Ctx) {
	var save, noSave, abort bool
	for _, a := range c.Args[1:] {
		switch {
		case is(a, "save"):
			save = true
		case is(a, "nosave"):
			noSave = true
		case is(a, "abort"):
			abort = true
		case is(a, "now"), is(a, "force"):
		default:
			c.Fail(family.ErrSyntax)
			return
		}
	}
	switch {
	case save && noSave, abort && len(c.Args) > 2:
		c.Fail(family.ErrSyntax)
	case abort:
		c.Out.Error("ERR No shutdown in progress.")
	case c.ex.shutdown == nil:
		c.Out.Error("ERR SHUTDOWN is not available on this node: stop the process instead")
	default:
		c.ex.log.Warn("SHUTDOWN was asked for", "session", c.Session.ID, "remote_addr", c.Session.Peer.Remote, "token", c.Session.auth.grant.TokenID)
		c.Session.conn.drop = true
		c.ex.shutdown()
	}
}

// sleepMax is the longest duration that DEBUG SLEEP accepts.
const sleepMax = time.Hour

// debugSleep implements DEBUG SLEEP. It blocks only the calling connection, whereas Redis blocks the whole server.
func debugSleep(c *Ctx) {
	seconds, err := strconv.ParseFloat(string(c.Args[2]), 64)
	if err != nil || math.IsNaN(seconds) || seconds < 0 || seconds > sleepMax.Seconds() {
		c.Out.Error("ERR the number of seconds to sleep must be between 0 and " + strconv.Itoa(int(sleepMax.Seconds())))
		return
	}
	c.Session.conn.sleep(c.ctx, time.Duration(seconds*float64(time.Second)))
	c.Out.OK()
}

func refuseDebug(c *Ctx) {
	c.Out.Error(appendSubstitute("ERR DEBUG is not supported, except for DEBUG SLEEP", "DEBUG "+printable(c.Args[1], nameBytesMax)))
}
