package command

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/settings"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
)

// The executor's side of the search commands.
//
// Package searchcmd has the commands, and they run in a batch like any data command. They differ in four ways:
//
//   - Most name no keys, so a token's rules are applied to the prefixes of the index, while the command runs.
//   - Their time isn't bounded by their arguments. Like a script, a search command yields the processor, has a time limit,
//     and ends early if it holds up a role change or a replica's log.
//   - A query may find that its index is still being built. It then leaves its batch unanswered, waits, and is tried again.
//   - FT.DROPINDEX DD may take several transactions (see below).
//
// limits_index.go applies the quota to index rows.

const (
	// searchTimeMax is the time limit of a search command that writes, and the largest TIMEOUT.
	searchTimeMax = settings.TimeoutMax
	// backfillWait is how long a query waits for its index. The time between its attempts grows from backfillPollMin to backfillPollMax.
	backfillWait                     = 5 * time.Second
	backfillPollMin, backfillPollMax = 5 * time.Millisecond, 100 * time.Millisecond
)

const (
	errSearchSharded = Error("ERR search indexes are not supported in a namespace that has several shards, or is being resharded")
	errSearchFormat  = Error("ERR search indexes can't be created until every node of the cluster runs this version of Atoll: atoll status lists the nodes to upgrade")
	errBackfillQuota = Error("LIMIT bytes: building the index is paused because the namespace has reached its limit on stored bytes; delete data or have the limit raised")
	errBackfillDisk  = Error("MISCONF building the index is paused because the disk is full")
	errSearchAwaited = Error("TRYAGAIN the command was aborted because it was holding up replication, a role change or the shutdown of this node; nothing was written")
)

// searchSpecs makes the commands of package searchcmd run with a searchHost, and returns specs.
func searchSpecs(specs []family.Spec) []family.Spec {
	for i := range specs {
		if run := specs[i].Run; run != nil {
			specs[i].Flags |= family.FlagUninterruptible // It may wait for an index, or for another query that loads one.
			specs[i].Run = onSession(func(c *Ctx) {
				c.Client = newSearchHost(c)
				defer func() {
					c.Client = c
					c.Session.conn.longQuery.Store(false)
				}()
				run(&c.Ctx)
			})
		}
		searchSpecs(specs[i].Subs)
	}
	return specs
}

// searchHost implements searchcmd.Host and family.Client for one call.
type searchHost struct {
	*Ctx
	meter          search.Meter
	began, timeout time.Duration
	replyStart     int
	growth         store.Counters // Of the transaction before a command that writes.
}

func newSearchHost(c *Ctx) *searchHost {
	h := &searchHost{Ctx: c, began: c.ex.elapsed(), timeout: searchTimeMax, replyStart: c.Out.Len()}
	h.meter = search.Meter{Check: h.check, Clock: h, Memory: c.Tx, MemoryBytes: store.Indexes(c.Tx, c.DB).CommandMemory()}
	if c.Flags&family.FlagWrite != 0 {
		h.growth = c.Tx.CounterGrowth()
	}
	return h
}

// BeginLongQuery implements family.QueryClient: a long query of time series is bounded like a search command.
func (c *Ctx) BeginLongQuery() (check func() error, end func()) {
	store.Yield(c.Tx) // The sweeper must not wait for the keys that a range has locked.
	h := &searchHost{Ctx: c, began: c.ex.elapsed(), timeout: searchTimeMax}
	return h.check, func() { c.Session.conn.longQuery.Store(false) }
}

// MayUseKey implements family.QueryClient.
func (c *Ctx) MayUseKey(key []byte, need acl.Access, required bool) bool {
	d := permission.CheckKey(c.Session.auth.grant.Rules, key, need)
	if required {
		c.ex.logDenial(c.scratch, c.Session, d)
	}
	return d.Reason == permission.Allowed
}

// Routed implements family.QueryClient.
func (c *Ctx) Routed() bool { return c.Session.kind.has(servesRouter) }

func (h *searchHost) Meter() *search.Meter { return &h.meter }

func (h *searchHost) Namespace() *searchcmd.Namespace { return &h.Session.ns.state.search }

func (h *searchHost) Journal() *searchcmd.Journal { return &h.scratch.cursors }

func (h *searchHost) SetTimeout(d time.Duration) {
	if h.timeout = d; d <= 0 || d > searchTimeMax {
		h.timeout = searchTimeMax
	}
}

// StopClock implements search.Meter.Clock. searchTimeMax still applies.
func (h *searchHost) StopClock() (restart func()) {
	timeout, stopped := h.timeout, h.ex.elapsed()
	h.timeout = searchTimeMax
	return func() { h.timeout = min(timeout+h.ex.elapsed()-stopped, searchTimeMax) }
}

// check yields the processor, and decides whether the command must end. Its error ends only the command, and its panic the batch.
func (h *searchHost) check() error {
	h.ex.yield()
	if err := store.CheckMemoryYield(h.Tx); err != nil {
		panic(store.Refusal{Err: err})
	}
	now := h.ex.elapsed()
	if now-h.began > briefWait && h.Flags&family.FlagWrite == 0 {
		h.Session.conn.longQuery.Store(true)
	}
	switch {
	case h.ClientGone() && h.Session.multi.running:
		panic(store.Refusal{Err: errClientGone})
	case h.ClientGone(): // The pipeline's earlier writes are still committed.
		return errClientGone
	case now-h.began > h.timeout && h.Spec.Group != "search":
		return Error("LIMIT time: the query has run for longer than " + h.timeout.String() + "; use a shorter range or fewer series")
	case now-h.began > h.timeout:
		return search.Errorf("Timeout limit was reached: the command has run for longer than %d ms; a query's TIMEOUT may be up to %d",
			h.timeout.Milliseconds(), searchTimeMax.Milliseconds())
	case now-h.scratch.timing.began <= scriptGrace:
	case h.handle.Primary() && h.handle.Store().RoleChangeOrClosePending():
		panic(store.Refusal{Err: store.ErrQuiesced}) // The batch is retried, like any write during a change of the primary.
	case h.Tx.ShouldEndSoon():
		panic(store.Refusal{Err: errSearchAwaited})
	}
	return nil
}

func (h *searchHost) Allows(prefixes []string, need acl.Access) bool {
	return permission.CheckPrefixes(h.Session.auth.grant.Rules, prefixes, need).Reason == permission.Allowed
}

func (h *searchHost) Authorize(prefixes []string, need acl.Access) error {
	d := permission.CheckPrefixes(h.Session.auth.grant.Rules, prefixes, need)
	if d.Reason == permission.Allowed {
		return nil
	}
	h.ex.logDenial(h.scratch, h.Session, d)
	return Error(d.Reply())
}

func (h *searchHost) CheckCreate() error {
	switch ns := h.handle.View().Namespace(h.Session.ns.state.id); {
	case !feature.Search.EnabledAt(h.Format):
		return errSearchFormat
	case ns.Sharded() || placement.Resharding(ns.OtherSettings()):
		return errSearchSharded
	}
	return nil
}

func (h *searchHost) BackfillStall() error {
	switch {
	case h.handle.Store().DiskFull():
		return errBackfillDisk
	case !HasRoomForBackfill(h.handle.View(), h.NS):
		return errBackfillQuota
	}
	return nil
}

func (h *searchHost) Fail(err error) {
	h.Out.Truncate(h.replyStart)
	if text, ok := errors.AsType[search.Error](err); ok {
		err = Error(text)
	}
	if building, ok := errors.AsType[*index.BuildingError](err); ok {
		if err = h.awaitBackfill(building); err == nil {
			return
		}
	}
	if errors.Is(err, errSearchFormat) || h.hasWritten() {
		panic(store.Refusal{Err: err})
	}
	h.Ctx.Fail(err)
}

// hasWritten reports whether the command has changed rows.
func (h *searchHost) hasWritten() bool {
	return h.Flags&family.FlagWrite != 0 && h.Tx.CounterGrowth() != h.growth
}

// awaitBackfill ends the session's attempt, so that the command is tried again a little later. If it may not wait, or that wouldn't
// help, awaitBackfill returns the error reply instead.
func (h *searchHost) awaitBackfill(building *index.BuildingError) error {
	s, stall := h.Session, h.BackfillStall()
	if r := s.ns.restrictions; stall != nil && (r == nil || !r.evicts) {
		return stall
	}
	refusal := cmp.Or[error](stall, Error(building.Error()))
	if s.multi.running || h.hasWritten() {
		return refusal
	}
	waited := s.request.waited(h.Env.Clock())
	if _, givesUp := h.ex.waitLimitReached(s, waitBackfill, waited); givesUp || waited >= h.timeout {
		return refusal
	}
	h.planned.monitored = true // MONITOR shows only the last attempt.
	s.outcome = outcome{reason: waitBackfill, waited: waited, until: func(ctx context.Context) error {
		s.request.ratesCharged = true // Only now, because answering the batch's earlier commands resets s.request.
		return sleep(ctx, min(max(waited/4, backfillPollMin), backfillPollMax), nil, nil)
	}}
	return nil
}

// Commands that take several transactions.
//
// A step of FT.DROPINDEX DD leaves its command unanswered, and ends the attempt with nextStep. Its batch commits, and the
// command is admitted and called again. Once a step may have been committed, two things must hold:
//
//   - Any error reply begins with MAYBE.
//   - The command doesn't continue on another node, where its name could stand for another index by then.

const errStepsInterrupted = Error("the command was interrupted, for example by a change of the primary; repeat it")

func (h *searchHost) Steps() *searchcmd.Steps {
	if h.Session.multi.running || h.Scripted {
		return nil
	}
	if h.scratch.parts[0].done > 0 { // The session's state belongs to the first command of the batch.
		return new(searchcmd.Steps)
	}
	return &h.Session.request.steps
}

func (h *searchHost) EndStep() {
	if h.Session.conn.hurried.Load() {
		search.Abort(errClosingSoon)
	}
	h.planned.monitored = true // MONITOR shows only the last step.
	h.Session.stopAttempt(nextStep)
}

func (r *requestState) mayHaveCommittedStep() bool { return r.steps.Deleted > 0 }

// markPartialFailure turns the error reply at start into MAYBE, if earlier steps of its command may have been committed.
func (r *requestState) markPartialFailure(out *family.Reply, start int) {
	if !r.mayHaveCommittedStep() || start >= out.Len() || out.Bytes()[start] != '-' {
		return
	}
	end := out.Len()
	out.Raw([]byte("MAYBE only some of the index's documents were deleted: "))
	out.MoveTailBefore(start+1, end)
}

// interruptsSteps reports whether an outcome could take a command that has begun its steps to another node.
func (r *requestState) interruptsSteps(reason stopReason) bool {
	return r.mayHaveCommittedStep() && (reason == handOff || reason.leavesWaitToReplica())
}

// answerInterruptedSteps ends such a command.
func (s *Session) answerInterruptedSteps() {
	start := s.Out.Len()
	s.Out.Error(string(errStepsInterrupted))
	s.finishReplies(start, family.FlagWrite)
}
