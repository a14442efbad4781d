package command

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/rdbexport"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// In Redis, SYNC and PSYNC start replication: the primary sends all its data as an RDB file, followed by a stream of
// commands. Atoll sends only the file, which is a snapshot of the session's namespace. That lets a tenant export its
// data with `redis-cli --rdb`, or with any tool that connects like a replica. REPLCONF, by which a replica announces
// its capabilities, is supported as far as these tools need it. A replica is disconnected once its file is outdated.

var errExportOver = errors.New("the connection or the store was closed")

const errExportEnded = Error("ERR the node has ended the export before its first byte; try again later")

func exportSpecs() []family.Spec {
	const flags = family.FlagAdmin | family.FlagNoScript
	const streams = flags | family.FlagNoMulti | family.FlagNetwork | family.FlagStreams
	return []family.Spec{
		{Name: "sync", Arity: 1, Flags: streams, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Sends the namespace as an RDB file, with no replication stream after it.", Run: onSession(func(c *Ctx) { c.export(false) })},
		{Name: "psync", Arity: -3, Flags: streams, Scope: family.ScopeTenant, Group: "server", Since: "2.8.0",
			Summary: "Sends the namespace as an RDB file, with no replication stream after it.", Run: onSession(func(c *Ctx) { c.export(true) })},
		{Name: "replconf", Arity: -1, Flags: flags | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "3.0.0",
			Summary: "Sets options for the next SYNC.", Run: onSession(replconf)},
	}
}

// replconf implements REPLCONF for the option-value pairs that Redis replicas and redis-cli send.
func replconf(c *Ctx) {
	if len(c.Args)%2 == 0 {
		c.Fail(family.ErrSyntax)
		return
	}
	options := c.Session.replconf
	for i := 1; i < len(c.Args); i += 2 {
		name, value := c.Args[i], c.Args[i+1]
		switch {
		case is(name, "capa"):
			options.EndMarker = options.EndMarker || is(value, "eof")
		case is(name, "rdb-filter-only"):
			options.FunctionsOnly, options.KeysOnly = is(value, "functions"), is(value, "keys") && c.Session.pinnedByClient()
			if !options.FunctionsOnly && !options.KeysOnly && len(value) > 0 {
				c.Out.Error("ERR Unsupported rdb-filter-only option: " + printable(value, 128))
				return
			}
		case is(name, "rdb-indexes"):
			options.NoIndexes = is(value, "no")
		case is(name, "ack"): // REPLCONF ACK has no reply.
			if c.ex.exportLinks.PingDue(c.Session.ID) {
				c.Out.Raw([]byte(rdbexport.Ping))
			}
			return
		case is(name, "listening-port"):
			port, _ := strconv.ParseUint(printable(value, 8), 10, 16) // It only tells replicas apart.
			options.Port = uint16(port)
		case is(name, "rdb-only"):
			options.FileOnly = is(value, "1")
		case is(name, "ip-address"):
		default:
			c.Out.Error("ERR Unrecognized REPLCONF option: " + printable(name, 128))
			return
		}
	}
	c.Session.replconf = options
	c.Out.OK()
}

// export implements SYNC and, if partial is true, PSYNC. PSYNC asks to continue an earlier stream, but there never is
// one, so it always gets a full export.
func (c *Ctx) export(partial bool) {
	s := c.Session
	if s.RepliesSuppressed() {
		return
	}
	namespace := s.auth.grant.NamespaceID
	link := &rdbexport.Link{Replica: rdbexport.ReplicaOf(namespace, s.Peer.Remote, s.replconf, partial)}
	if err := c.ex.exportLinks.Admit(link.Replica); err != nil && !s.auth.view.Namespace(namespace).ReadOnly {
		c.Fail(err)
		return
	}
	// From here on, narrower rules and a move find the export, also while it waits.
	earlier := s.place.export.Swap(c.planned.cmd)
	defer func() {
		if link.Close == nil || !link.Replica.Known() { // A replica must not follow a move, since only this node watches its link.
			s.place.export.Store(earlier)
		}
	}()
	s.flushBeforeWait() // It may block, which must not happen while the export holds a slot that the pool can't end.
	slot, err := c.ex.exports.Request(namespace)
	if err != nil {
		c.Fail(rdbexport.ErrRunning)
		return
	}
	defer slot.Release()
	if !slot.Granted() && !c.awaitExportSlot(slot) {
		return
	}
	// The token may have changed during a wait. So may the placement, which beginSnapshot checks.
	if view := c.ex.view(); view != nil && !s.CredentialsValid(view, c.Env.NowMS()) {
		c.Fail(errRevoked)
		s.conn.closing = true
		return
	}
	tx := new(store.Tx)
	if err := c.beginSnapshot(tx, namespace, link); err != nil {
		c.Fail(err)
		return
	}
	defer tx.End()
	if err := c.ex.node.Settled(tx.SnapshotDependency()); err != nil { // Don't export writes that could still be lost.
		c.Fail(err)
		return
	}
	x := &rdbexport.Export{Snapshot: tx, Client: c.newRDBExportClient(tx, slot), Options: s.replconf, PSync: partial, RedisVersion: redisVersion, Time: c.Env.Clock()}
	log := c.ex.log.With("session", s.ID, "remote_addr", s.Peer.Remote, "namespace_id", namespace)
	s.ns.execution.SetLimit(s.ns.restrictions.executionLimit())
	s.ns.execution.Begin(c.ex.elapsed())
	defer func() { s.ns.execution.End(c.ex.elapsed()) }()
	s.ns.state.usage.MarkForReport()
	if err := c.runExport(x, slot); err != nil {
		log.Warn("an export has ended early", "bytes", x.Bytes(), "err", err)
		if !s.conn.drop {
			c.Fail(errExportEnded)
		}
		return
	}
	c.watchLink(link)
	log.Info("exported a namespace", "keys", x.KeyCount(), "bytes", x.Bytes(), "took", c.Env.Clock().Sub(x.Time))
}

// awaitExportSlot waits for the export's turn, and reports whether it has come. If not, the command has its reply, or its client has gone.
func (c *Ctx) awaitExportSlot(slot *rdbexport.Slot) (granted bool) {
	s := c.Session
	keepAlive := func() error {
		if s.activity.unsentBytes.Load() > 0 { // The flush might block.
			return nil
		}
		c.Out.Raw([]byte(rdbexport.KeepAlive))
		return s.output.flush()
	}
	err := c.ex.wait(c.ctx, s, waitExport, 0, func(ctx context.Context) error { return rdbexport.AwaitTurn(ctx, slot, keepAlive) })
	if errors.Is(err, errShutdown) {
		c.Fail(waitRules[waitExport].refusal(err))
	} else if err != nil {
		s.conn.drop = true
	}
	return err == nil && !s.conn.drop
}

// runExport sends the file, and lets the pool end the export meanwhile. If the export fails after its first byte, even by a panic, the
// connection is dropped, because the client would read an error reply as part of the file.
func (c *Ctx) runExport(x *rdbexport.Export, slot *rdbexport.Slot) error {
	s := c.Session
	s.output.sendsFile = true
	defer func() { s.output.sendsFile = false }()
	s.push.PauseDelivery() // A flush or a wait may have resumed it.

	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	c.ctx = ctx // It ends the waits of x.Client.
	var begun atomic.Bool
	send := x.Client.Send
	x.Client.Send = func(part []byte) error {
		begun.Store(true)
		if err := context.Cause(ctx); err != nil {
			return err
		}
		return send(part)
	}
	defer context.AfterFunc(ctx, func() {
		if begun.Load() && errors.Is(context.Cause(ctx), rdbexport.ErrYielded) {
			s.Close() // Nothing else interrupts a blocked write.
		}
	})()
	slot.AllowEnd(func() { cancel(rdbexport.ErrYielded) })
	defer slot.ForbidEnd()

	complete := false
	defer func() {
		if begun.Load() && !complete {
			s.conn.drop = true
		}
	}()
	err := x.Run()
	complete = err == nil
	if err != nil && slot.Ended() {
		return rdbexport.ErrYielded
	}
	return err
}

// SendsFile reports whether the session is in the middle of an export. A flush must then not resume the delivery of messages, which
// would land inside the file. Only the goroutine that executes the session's commands may call it.
func (s *Session) SendsFile() bool { return s.output.sendsFile }

// watchLink has the session's connection closed once the file that it has received is outdated.
func (c *Ctx) watchLink(link *rdbexport.Link) {
	s, sessions := c.Session, c.ex.sessions
	if s.replconf.FileOnly || s.conn.closer == nil {
		return
	}
	s.activity.lastCommand.Store(c.planned.cmd)
	link.Session = s.ID
	link.Unsent = s.activity.unsentBytes.Load
	link.Close = s.Close
	link.Waiting = func() bool {
		last := s.activity.lastCommand.Load().Name
		waits := link.Replica.Known() || last == "sync" || last == "replconf"
		return waits && sessions.find(s.ID) == s
	}
	c.ex.exportLinks.Watch(link)
}

// beginSnapshot begins a read-only transaction on a snapshot of the namespace, which holds no locks. It tells link
// where the snapshot comes from.
func (c *Ctx) beginSnapshot(tx *store.Tx, namespace uint64, link *rdbexport.Link) error {
	handle, err := c.ex.node.Acquire(namespace)
	if err != nil {
		return err
	}
	defer handle.Release()
	ns := c.Session.namespaceIn(handle.Store())
	before := ns.CopyState()
	if err := placement.Check(c.Session.place.admission, before); err != nil {
		return err
	}
	link.Version = rdbexport.VersionOf(ns)
	if err := ns.BeginSnapshot(tx); err != nil {
		return err
	}
	node, data := c.ex.node, handle.Store()
	link.StoreDone = tx.StoreDone()
	link.InGroup = func() bool { return data.Role() == store.Primary && !lacksLease(data) || node.Facts().SourceUp }
	if ns.CopyState() != before { // A snapshot takes no lock, so a move may have changed the rows in between.
		tx.End()
		return placement.ErrSealed
	}
	return nil
}

// newRDBExportClient returns the session's connection for an export of the snapshot tx.
func (c *Ctx) newRDBExportClient(tx *store.Tx, slot *rdbexport.Slot) rdbexport.Client {
	s := c.Session
	execution := s.ns.execution
	// An export's time counts as execution time, except between a call of pause and that of its result. It is stalled then.
	pause := func() (resume func()) {
		execution.End(c.ex.elapsed())
		slot.BeginStall()
		return func() {
			slot.EndStall()
			execution.Begin(c.ex.elapsed())
		}
	}
	var turnEnds time.Duration
	return rdbexport.Client{
		Send: func(part []byte) error {
			if c.Out.Raw(part); c.Out.Overflowed() {
				return rdbexport.ErrSlow
			}
			defer pause()()
			if err := s.output.flush(); err != nil {
				return err
			}
			c.ex.stats.countTraffic(s, nil, len(part), 0)
			return nil
		},
		Unsent: s.activity.unsentBytes.Load,
		Limited: func(now time.Time) bool {
			if began := c.ex.elapsed(); began >= turnEnds && execution.Admit(nil) != exectime.Admitted {
				defer pause()()
				if !c.queueExport(tx) {
					return true
				}
				turnEnds = c.ex.elapsed() + execution.ShareOfWait(c.ex.elapsed()-began)
			}
			return s.ns.restrictions != nil && s.ns.restrictions.limits.OutBytes.Hard != 0 && !s.ns.state.rates.OutBytes.HasCapacity(now.UnixNano())
		},
		Err: func() error {
			if tx.StoreClosing() || s.conn.closed.Load() || s.conn.hurried.Load() {
				return errExportOver
			}
			return cmp.Or(context.Cause(tx.SnapshotContext()), context.Cause(c.ctx))
		},
		Wrote: slot.AddBytes,
		Clock: c.Env.Clock,
		Sleep: func(d time.Duration) {
			defer pause()()
			s.conn.sleep(c.ctx, d)
		},
	}
}

// queueExport waits in the queue of the namespace's delayed commands, and reports whether the export's turn has come. An export that
// polled instead would use up each allowance before the first of them wakes.
func (c *Ctx) queueExport(tx *store.Tx) bool {
	w := c.Session.conn.beginWait(c.ctx, proceed)
	var turn exectime.Turn
	c.Session.ns.execution.Wait(w.ctx, tx.SnapshotContext().Done(), &turn)
	defer turn.End() // An export holds no turn while it runs, because it also waits for its client.
	_ = c.Session.conn.endWait(w, nil)
	return turn.Held()
}
