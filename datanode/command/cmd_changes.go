package command

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/changefeed"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// CHANGES names the keys that have changed (package changefeed). It is routed like SYNC: it covers one shard, and the node that
// serves the session's reads answers it. A blocked call is a series of attempts, and each is admitted anew. It makes another attempt
// when its shard, token, namespace or group has changed, and so notices a revocation, a move and a new primary as other commands do.

const errChangesInterrupted = Error("TRYAGAIN the call was interrupted before it had read the log")

func changesSpecs() []family.Spec {
	const flags = family.FlagAdmin | family.FlagNoScript | family.FlagNoMulti | family.FlagNetwork | family.FlagStreams
	return []family.Spec{{
		Name: "changes", Arity: -2, Scope: family.ScopeTenant, Group: "server", Since: "none", Summary: "Names the keys that have changed.",
		Subs: []family.Spec{
			{Name: "head", Arity: 2, Kind: family.KindChanges, Flags: flags, Scope: family.ScopeTenant, Since: "none",
				Summary: "Returns a cursor for the present, and the id of the epoch.", Run: onSession(changesHead)},
			// FlagBlocking would make a replica forward the call, and the primary would name changes that the replica doesn't show yet.
			{Name: "read", Arity: -3, Kind: family.KindChanges, Flags: flags, Scope: family.ScopeTenant, Since: "none",
				Summary: "Returns the keys and databases that have changed since a cursor.", Run: onSession(changesRead)},
			family.Help("none"),
		},
	}}
}

// changesHead implements CHANGES HEAD.
func changesHead(c *Ctx) {
	var cursor, epoch string
	err := withChangeSource(c, waitLog, func(ctx context.Context, src *changefeed.Source) (err error) {
		cursor, err = c.ex.changes.Head(ctx, src)
		if err != nil {
			return err
		}
		epoch, err = src.EpochID()
		return err
	})
	if err != nil {
		retryChangesOrFail(c, err)
		return
	}
	c.Out.Array(2)
	c.Out.BulkString(cursor)
	c.Out.BulkString(epoch)
}

// changesRead implements CHANGES READ cursor [COUNT count] [BLOCK milliseconds].
func changesRead(c *Ctx) {
	request, err := changefeed.ParseRequest(c.Args[2], c.Args[3:])
	if err != nil {
		c.Fail(err)
		return
	}
	state := &c.Session.request
	reason, mayBlock := waitLog, false
	if request.Block > 0 {
		reason = waitChanges
		mayBlock = state.blockedFor(c.Env.Clock()) < request.Block
	}
	var page *changefeed.Page
	err = withChangeSource(c, reason, func(ctx context.Context, src *changefeed.Source) (err error) {
		page, err = c.ex.changes.Read(ctx, src, request.Cursor, request.Count)
		if err != nil || !page.Idle() || !mayBlock {
			return err
		}
		left := request.Block - state.blockedFor(c.Env.Clock())
		if err := c.ex.changes.Await(ctx, src, page, left); err != nil {
			return err
		}
		state.args = slices.Clone(c.Args)
		state.args[2] = []byte(page.Cursor) // The log may soon have dropped the client's cursor.
		return changefeed.ErrStaleSource
	})
	switch by, _ := errors.AsType[*unblocked](err); {
	case by != nil && by.refusal != noRefusal:
		c.Fail(by.refusal)
	case page != nil && (by != nil || errors.Is(err, errShutdown)), err == nil:
		meter := changesMeter{c: c}
		meter.Measure(func() { page.Reply(c.Out) })
	case by != nil:
		c.Fail(errChangesInterrupted)
	default:
		retryChangesOrFail(c, err)
	}
}

// withChangeSource calls use with the session's shard, as a wait for the given reason.
func withChangeSource(c *Ctx, reason stopReason, use func(context.Context, *changefeed.Source) error) error {
	s := c.Session
	ns := s.auth.view.Namespace(s.auth.grant.NamespaceID)
	wasDrained := s.ns.state.drained.Load() == ns // This must be known before the source fixes the end of the log.
	src, err := changeSource(c)
	if err != nil {
		return err
	}
	s.ns.execution.SetLimit(s.ns.restrictions.executionLimit())
	return c.ex.wait(c.ctx, s, reason, 0, func(ctx context.Context) error {
		// A write that was admitted before the namespace became read-only may still commit. A reader that stops at the end of the
		// feed would miss it.
		if ns.ReadOnly && src.Role == store.Primary && !wasDrained {
			store.AwaitTransactions(src.Store)
			s.ns.state.drained.Store(ns)
			return changefeed.ErrStaleSource
		}
		return use(ctx, src)
	})
}

func changeSource(c *Ctx) (*changefeed.Source, error) {
	s := c.Session
	handle, err := c.ex.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		return nil, err
	}
	defer handle.Release()
	data := handle.Store()
	shard := s.namespaceIn(data)
	applied, databases := shard.DatabaseMap()
	src := &changefeed.Source{
		Store: data, Applied: applied, Databases: databases, Primary: handle.Primary(), Role: data.Role(), History: handle.Group().GetHistoryId(),
		Secret: handle.View().Cluster().GetTokenKey(), Namespace: s.auth.grant.NamespaceID, Shard: shard.ID(),
		PlacedBy: s.place.admission.Placement.GetPlacedBy(), Timeout: c.ex.limits.ApplyTimeout, Deadline: time.Now().Add(c.ex.limits.ApplyTimeout),
		Meter: &changesMeter{c: c}, Outdated: c.ex.admissionOutdated(s, data),
	}
	if handle.Newest().Revision() > s.auth.view.Revision() { // The applied entries may be newer than a revocation of the token.
		return nil, changefeed.ErrStaleSource
	}
	return src, placement.Check(s.place.admission, shard.CopyState())
}

// admissionOutdated returns a function that reports whether the session's current command might no longer be admitted as it was.
// Any goroutine may call that function. Changes of other namespaces don't count.
func (e *Executor) admissionOutdated(s *Session, data *store.Store) func() bool {
	grant, group := s.auth.grant, e.groupID()
	was := s.auth.view
	return func() bool {
		if lacksLease(data) {
			return true
		}
		now := e.view()
		if now == nil || now == was {
			return false
		}
		if now.Namespace(grant.NamespaceID) != was.Namespace(grant.NamespaceID) || now.Group(group) != was.Group(group) {
			return true
		}
		renewed, valid := now.RenewGrant(grant, e.env.NowMS())
		return !valid || renewed != grant
	}
}

// changesMeter implements changefeed.Meter for a call's session.
type changesMeter struct {
	c      *Ctx
	credit exectime.Credit
}

func (m *changesMeter) Measure(work func()) {
	e, s := m.c.ex, m.c.Session
	began := e.elapsed()
	work()
	now := e.elapsed()
	addExecutionTime(s.ns.execution, s.kind, now-began, now)
	m.credit.Spend(now - began)
}

func (m *changesMeter) AwaitAllowance(ctx context.Context) error {
	s := m.c.Session
	if s.kind.has(ignoresExecutionLimit) || !m.credit.Await(ctx, s.ns.execution) {
		return nil
	}
	s.ns.state.countAsDelayed(&s.request)
	return ctx.Err()
}

func (m *changesMeter) HasCredit() bool { return m.credit.IsLeft() }

// retryChangesOrFail ends an attempt at CHANGES that has no result.
func retryChangesOrFail(c *Ctx, err error) {
	s := c.Session
	switch {
	case errors.Is(err, changefeed.ErrStaleSource):
		s.stopAttempt(nextStep)
	case errors.Is(err, placement.ErrSealed), errors.Is(err, placement.ErrNotArrived):
		s.request.ratesCharged = true
		s.holdForMove(err)
	case errors.Is(err, errShutdown):
		c.Fail(errChangesInterrupted)
	case errors.Is(err, errClientGone), c.ctx.Err() != nil:
		s.conn.drop = true
	default:
		c.Fail(err)
	}
}
