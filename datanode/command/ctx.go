package command

import (
	"context"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/store"
)

// Ctx is the context of one call of a session or server command. A data command receives only the embedded family.Ctx,
// whose Client field points back to this Ctx. A Ctx is valid until the command's Run function returns.
type Ctx struct {
	family.Ctx
	Env *Env
	// NS is the batch's shard in the store. It is nil if the call has no transaction.
	NS      *store.Namespace
	Session *Session

	// slowThreshold is the duration, in nanoseconds, from which a call is recorded as slow. since is the time at which
	// the previous call ended. See nodeStats.startTiming.
	slowThreshold int64
	since         time.Duration

	// changes collects the keys that the call changes. It is nil while no client tracks keys of the namespace.
	changes *tracking.Changes

	// waiter is set when the call is the command of a blocked client, executed in the batch that has written its key.
	// waiterNotServed reports that the command found nothing, so that the client stays blocked.
	waiter          *waiter
	waiterNotServed bool
	// shared is true if the batch contains other commands. crossConnection is true if these may come from other
	// connections. A script must not delay the other commands or make them fail.
	shared, crossConnection bool
	// scratch holds the batch's reusable buffers, and belongs to the session or to a Batcher's worker. It is nil if the
	// call has no transaction.
	scratch *scratch
	// planned describes the current command, as it was looked up and checked before the batch began.
	planned *planned
	// homeSubscribers is what the batch's scripts have learned from the home primary. It is set in the batch's own Ctx.
	homeSubscribers *pubsub.Remote

	ex     *Executor
	handle StoreHandle     // Keeps the store open. Nil in a command that waits for another node (FlagNetwork).
	ctx    context.Context // Ends with the connection. Set only in a FlagNetwork command.
	after  func()          // If a command outside a batch sets this, it is called after the store handle is released.
}

// Env is the environment that all commands share: the clocks, and the shared state of the data commands.
type Env struct {
	// Clock returns the wall clock time. Data commands use Tx.Now instead.
	Clock func() time.Time
	// Elapsed returns the monotonic time since an arbitrary start, which is cheaper to read than Clock. If Elapsed is
	// nil, Clock is used instead.
	Elapsed func() time.Duration
	// BudgetClock times the requests that have a budget of work. If it is nil, Elapsed is used instead.
	BudgetClock func() time.Duration
	Data        family.Env
}

// budgetClock returns the monotonic time that budgets of work go by.
func (e *Executor) budgetClock() time.Duration {
	if e.env.BudgetClock != nil {
		return e.env.BudgetClock()
	}
	return e.elapsed()
}

// elapsed returns a monotonic time for measuring durations.
func (e *Executor) elapsed() time.Duration { return e.env.elapsedSince(e.started) }

// elapsedSince returns Elapsed or, if that is nil, the time on the Clock since started.
func (e *Env) elapsedSince(started time.Time) time.Duration {
	if e.Elapsed != nil {
		return e.Elapsed()
	}
	return e.Clock().Sub(started)
}

// NowMS is the clock's time in Unix milliseconds.
func (e *Env) NowMS() int64 { return e.Clock().UnixMilli() }

// onSession adapts a command that needs the session or the server to the signature of Spec.Run.
func onSession(run func(*Ctx)) func(*family.Ctx) {
	return func(c *family.Ctx) { run(c.Client.(*Ctx)) }
}

// bindSession sets the session on whose behalf the following commands are called.
func (c *Ctx) bindSession(s *Session) {
	c.Session, c.Out = s, s.Out
	c.Sequence = &s.sequence
	c.Bounded, c.Longest, c.Format = s.ns.restrictions != nil, s.ns.restrictions.valueBytesMax(), s.ns.format
	c.Internal, c.AllSlots = s.kind.has(servesOperator), !s.ns.sharded
	c.Exempt = s.isExempt()
	c.Quota = nil
	if r := s.ns.restrictions; r != nil && r.limits.Bytes.Hard != 0 {
		c.Quota = (*optionalGrowth)(c)
	}
}

// Fail writes err as the command's only reply. ErrorText determines the text.
func (c *Ctx) Fail(err error) { c.Out.Error(ErrorText(err)) }

// Arg returns argument i as a string.
func (c *Ctx) Arg(i int) string { return string(c.Args[i]) }

// The following methods implement family.Client. A command in package family can access only its transaction and these
// methods.

// ClientGone reports whether the connection has ended.
func (c *Ctx) ClientGone() bool { return c.Session.conn.closed.Load() }

// Cursors returns the scan cursors of the session's namespace, or nil if the cursor is inline. That is so for a SCAN whose cursor a
// Router translates, which it can't do inside a transaction or script.
func (c *Ctx) Cursors() *family.Cursors {
	if c.Session.kind.has(servesRouter) && !c.Session.multi.running {
		return nil
	}
	return c.ex.cursors.forNamespace(c.Session.auth.grant.NamespaceID)
}

// ReplyBytesMax returns the client-memory setting, which is the upper bound for the size of a reply.
func (c *Ctx) ReplyBytesMax() int64 { return c.ex.ConnLimits().MemoryBytes.Load() }

// QuotaBytesLeft returns how many more bytes the namespace may store, after subtracting the current batch's writes. A cache
// may briefly exceed its limit by its spare room, because eviction follows.
func (c *Ctx) QuotaBytesLeft() int64 {
	r := c.Session.ns.restrictions
	if r.limits.Bytes.Hard == 0 {
		return math.MaxInt64
	}
	limit := r.hard.Max().Bytes
	switch {
	case c.scratch != nil && c.scratch.margin >= marginOpened:
		limit = r.usageCeiling(c.NS.Counters()).Bytes
	case r.evicts:
		limit += limit / eviction.SpareShare
	}
	return limit - c.NS.Counters().Bytes - c.Tx.CounterGrowth().Bytes
}

// CheckNameLength returns an error if name is longer than the namespace's limit on the size of a value.
func (c *Ctx) CheckNameLength(name []byte) Error {
	return c.Session.ns.restrictions.checkValueSize(c.Session.ns.state, [][]byte{name})
}

// is reports whether b equals word, ignoring case.
func is(b []byte, word string) bool {
	return wire.IsKeyword(b, word)
}

// printable returns at most n bytes of b.
func printable(b []byte, n int) string { return wire.Printable(b, n) }

// argumentsSize returns the total size of args, plus overhead bytes for each argument.
func argumentsSize(args [][]byte, overhead int) (n int) {
	for _, a := range args {
		n += len(a) + overhead
	}
	return n
}

// words builds the argument list of a command.
func words(name string, args ...[]byte) [][]byte { return append([][]byte{[]byte(name)}, args...) }
