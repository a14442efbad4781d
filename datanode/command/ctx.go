// Package command is what a client's command means: the table of commands, the gates before one runs, the runs that a pipeline is cut
// into, and the commands that work on a session or the server. Package family has those that work on data. DESIGN.md tells the way of a
// command through both.
package command

import (
	"context"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Ctx is what a call of a command has to work with that reads or changes the session or the server. A data command gets the family.Ctx in
// it alone, whose Client it is. It is good until Run returns.
type Ctx struct {
	family.Ctx
	Env *Env
	// NS is the session's namespace in the store, nil without a transaction.
	NS      *store.Namespace
	Session *Session

	// slowThreshold is from how long on a call is late, and since when the call before it has ended: see Executor.watch.
	slowThreshold int64
	since         time.Duration

	// changes are the keys that a call changes, nil while nobody tracks any of its namespace.
	changes *changes

	// waiter is who is served by another's run, else nil, and unready says that it could not be.
	waiter          *waiter
	waiterNotServed bool
	// shared says that other commands share the run, and joint that other connections may: what a script does isn't to be at their cost.
	shared, crossConnection bool
	// scratch is the run's: of the session, or of a Batcher's worker. It is nil without a transaction.
	scratch *scratch
	// planned is the call as the gates have let it through.
	planned *planned

	ex     *Executor
	handle StoreHandle     // nil in a FlagNetwork command
	ctx    context.Context // ends with the connection; FlagNetwork only
	after  func()          // unless nil, called once no lease is held; of a command that runs alone
}

// Env is what commands share: the clock, and what the data commands keep.
type Env struct {
	// Clock tells the time; data commands use Tx.Now instead.
	Clock func() time.Time
	// Elapsed is the time since some start, which only ever grows: cheaper to read than Clock, of which it is made
	// where it is nil.
	Elapsed func() time.Duration
	Data    family.Env
}

// elapsed returns a time to measure by.
func (e *Executor) elapsed() time.Duration {
	if e.env.Elapsed != nil {
		return e.env.Elapsed()
	}
	return e.env.Clock().Sub(e.started)
}

// NowMS is the clock's time in Unix milliseconds.
func (e *Env) NowMS() int64 { return e.Clock().UnixMilli() }

// onSession makes the Run of a spec out of a command that reaches its session and the server.
func onSession(run func(*Ctx)) func(*family.Ctx) {
	return func(c *family.Ctx) { run(c.Client.(*Ctx)) }
}

// bindSession has the next commands called for a session.
func (c *Ctx) bindSession(s *Session) {
	c.Session, c.Out = s, s.Out
	c.Bounded, c.Longest = s.ns.rules != nil, s.ns.rules.valueMax()
}

// Fail writes err as the command's only reply, by the one table of errors.
func (c *Ctx) Fail(err error) { c.Out.Error(ErrorText(err)) }

// Arg returns argument i as a string.
func (c *Ctx) Arg(i int) string { return string(c.Args[i]) }

// The methods of family.Client: all that a data command can reach beside its transaction.

// Gone reports whether the connection has ended.
func (c *Ctx) Gone() bool { return c.Session.conn.closed.Load() }

// Cursors are those of the session's namespace.
func (c *Ctx) Cursors() *family.Cursors { return c.ex.cursors.of(c.Session.auth.grant.NamespaceID) }

// ReplyBytes is client-memory.
func (c *Ctx) ReplyBytes() int64 { return c.ex.Edge().MemoryBytes.Load() }

// Room returns how many bytes the namespace may still take, with what the run has written so far.
func (c *Ctx) Room() int64 {
	r := c.Session.ns.rules
	if r.limits.Bytes.Hard == 0 {
		return math.MaxInt64
	}
	return int64(min(r.limits.Bytes.Hard, math.MaxInt64)) - c.NS.Counters().Bytes - c.Tx.Growth().Bytes
}

// RefuseName holds a name against the limit of a value's bytes.
func (c *Ctx) RefuseName(name []byte) Error {
	return c.Session.ns.rules.checkValueSize(c.Session.ns.state, [][]byte{name})
}
