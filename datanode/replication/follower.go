package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/atolldb/atoll/rpc/outage"
	"google.golang.org/grpc"
)

type sourceStream = grpc.BidiStreamingClient[atollpb.SinkMessage, atollpb.SourceMessage]

// ViewBeforeData reports whether a node whose metadata view is at revision have may expose data that needs revision
// need. Never exposing data before its view is guarantee P1.
func ViewBeforeData(have, need uint64) bool {
	return have >= need
}

// follower replicates one primary's store to this node.
type follower struct {
	m       *Member
	primary string
	cancel  context.CancelFunc
	done    chan error // Receives the result of run, which is nil unless this node's own files have failed.

	staged *staging // The full sync in progress, or nil.

	direct bool         // The log stream has a connection of its own.
	epoch  uint64       // The epoch of the primary.
	source group.Member // The primary's identity. It is zero if the primary doesn't track an in-sync set.

	// forked is the store that the primary has reported as diverged, if any. A full sync may replace this store even
	// with data that ends at an earlier position, which it otherwise refuses to do.
	forked    *store.Store
	installed *store.Store // The store that the last full sync installed.
	// reopened is the store that was last reopened to drop uncommitted writes. That is tried only once per store.
	reopened *store.Store
	// damageBackoff delays the next full sync if the previous full sync produced a damaged store.
	damageBackoff retry.Backoff
}

const (
	// If the primary's data is damaged, each full sync copies the damage and triggers another full sync. This backoff
	// slows that loop down.
	damageBackoffMin = 100 * time.Millisecond
	damageBackoffMax = 10 * time.Minute
)

func (m *Member) startFollowing(ctx context.Context, primary string) {
	if m.follow != nil && m.follow.primary == primary {
		return
	}
	m.stopFollowing()
	ctx, cancel := context.WithCancel(ctx)
	f := &follower{m: m, primary: primary, cancel: cancel, done: make(chan error, 1)}
	f.damageBackoff = retry.Backoff{Min: damageBackoffMin, Max: damageBackoffMax}
	m.follow = f
	go func() { f.done <- f.run(ctx) }() // stopFollowing or Run waits for this goroutine.
}

func (m *Member) stopFollowing() {
	if m.follow == nil {
		return
	}
	m.follow.cancel()
	if err := <-m.follow.done; err != nil {
		m.cfg.Logger.Warn("the stream from the primary ended with an error", "err", err)
	}
	m.follow = nil
	m.updateStatus(func(s *Status) {
		s.SourceUp = false
		s.Syncing = false
	})
}

func (m *Member) followerDone() <-chan error {
	if m.follow == nil {
		return nil
	}
	return m.follow.done
}

// run follows the primary, and reconnects whenever the stream ends. It returns nil when ctx ends, or a fatal error.
func (f *follower) run(ctx context.Context) error {
	defer f.closeStaged()
	var backoff streamBackoff
	var ended outage.Teller
	for {
		began := f.m.cfg.Now()
		address := f.primaryAddress()
		err := f.runStream(ctx)
		f.m.updateStatus(func(s *Status) { s.SourceUp = false })
		switch {
		case ctx.Err() != nil:
			return nil
		case fatal(err):
			return err
		case errors.Is(err, errAgain):
			continue
		}
		pause := backoff.delayAfter(err, f.m.cfg.Now().Sub(began), f.m.cfg.SnapshotIdle)
		if tell, times := ended.RecordFailure(time.Now(), fmt.Sprint(err)); tell {
			f.m.cfg.Logger.Warn("the stream from the primary ended; retrying", "primary", f.primary, "err", err, "times", times, "retry_in", pause)
		}
		f.serveWithoutPrimary(err)
		if noSpace, ok := errors.AsType[spaceError](err); ok {
			f.awaitSpace(ctx, pause, address, noSpace.need)
		} else {
			f.waitBeforeReconnect(ctx, pause, address)
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// waitBeforeReconnect waits for d before the next stream. It returns early if the primary's address changes.
func (f *follower) waitBeforeReconnect(ctx context.Context, d time.Duration, address string) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for range f.m.cfg.Views.Updates(ctx) {
		if f.primaryAddress() != address {
			return
		}
	}
}

// primaryAddress returns the primary's address, or "" if it isn't known.
func (f *follower) primaryAddress() string { return f.m.placement().address(f.primary) }

// serveWithoutPrimary sets the state of a replica that can't reach its primary. Like a Redis replica, it serves the
// data that it has, unless that data is known to have diverged from the group's history.
func (f *follower) serveWithoutPrimary(err error) {
	s := f.m.current.Load()
	if s != nil && f.m.blocked.CompareAndSwap(&f.m.starting, nil) {
		f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, "no replication stream from the primary "+f.primary+" since this node started")
	}
	if s == nil {
		f.m.setState(atollpb.NodeState_NODE_STATE_LOADING, fmt.Sprintf("no replication stream from the primary: %v", err))
	}
}

// detectDivergence marks this node's data as diverged if the group's metadata shows that the node has applied entries that
// the group never kept. The check is needed because a restart forgets that a primary reported the node as diverged.
func (f *follower) detectDivergence() {
	s := f.m.current.Load()
	g := f.m.placement().Group
	if s == nil || g.GetHistoryId() == "" {
		return
	}
	applied := s.Applied()
	appliedLog := group.Log{History: applied.History, Epochs: []group.EpochStart{{Epoch: applied.Epoch, Index: applied.Index}}, Last: applied.Index}
	groupLog := group.Log{History: applied.History, Epochs: group.StartsOf(g.GetEpochs()), Last: applied.Index}
	end, known := group.Fork(appliedLog, groupLog)
	switch {
	case applied.History != g.GetHistoryId() && applied.Epoch > g.GetEpoch():
		why := reasonNewerData(g.GetId())
		f.m.blocked.Store(&why)
		f.m.setState(atollpb.NodeState_NODE_STATE_LOADING, why)
	case applied.History != g.GetHistoryId():
		f.handleDivergence(fmt.Sprintf("the group's history id is now %s, but this node's data has history id %s", g.GetHistoryId(), applied.History))
	case known && applied.Index > end:
		f.handleDivergence(fmt.Sprintf("epoch %d ended at entry %d, but this node has applied entry %d", applied.Epoch, end, applied.Index))
	}
}

// handleDivergence handles the finding that this node's data has diverged from the primary's.
//
// In a group with automatic failover (a group with a record), the node serves its data until the full sync is complete,
// because replicas may return stale data anyway. In a legacy group, the node stops serving until a log stream or a full
// sync has repaired the data.
func (f *follower) handleDivergence(why string) {
	reason := "this node needs a full sync, which is normal after a failover or a restore: " + why
	if f.m.placement().Group.GetRecord() != nil {
		f.m.blocked.CompareAndSwap(&f.m.starting, nil)
		f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, reason)
		return
	}
	f.m.blocked.Store(&reason)
	f.m.setState(atollpb.NodeState_NODE_STATE_SYNCING, reason)
}

// errAgain ends a stream that has finished its task. The follower opens the next stream without a backoff.
var errAgain = errors.New("the stream has finished; open the next one")

// dial returns a replication client for the node with the given id.
func (m *Member) dial(primary string) (atollpb.ReplicationClient, error) {
	addr := m.placement().address(primary)
	if addr == "" {
		return nil, fmt.Errorf("the address of the primary %s is not known", primary)
	}
	conn, err := m.cfg.Conn(addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	return atollpb.NewReplicationClient(conn), nil
}

// runStream runs one stream from the primary. The stream downloads a snapshot if a full sync is needed or incomplete.
// Otherwise it delivers log entries. During a full sync, the entries go to the downloaded store instead of the store
// that is being served.
func (f *follower) runStream(ctx context.Context) error {
	if err := f.m.checkNotWitness(ctx, f.m.placement().Group); err != nil {
		return err
	}
	f.detectDivergence()
	client, err := f.m.dial(f.primary)
	if err != nil {
		return err
	}
	if err := f.resumeFullSync(); err != nil {
		return err
	}
	s := f.m.current.Load()
	if f.staged != nil && f.staged.store != nil {
		s = f.staged.store
	}
	if f.staged == nil && s != nil && s.FirstCorruption() != nil {
		f.m.cfg.Logger.Warn("a full sync replaces damaged data", "primary", f.primary, "reason", s.FirstCorruption())
		if s == f.installed {
			pause := f.damageBackoff.Next()
			f.m.cfg.Logger.Error("the data from the last full sync is damaged; check the primary's data with `atoll debug verify`",
				"primary", f.primary, "next_sync_in", pause)
			f.waitBeforeReconnect(ctx, pause, f.primaryAddress())
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
		return f.downloadSnapshot(ctx, client)
	}
	if f.staged != nil && f.staged.store == nil {
		return f.downloadSnapshot(ctx, client)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := f.openLogStream(ctx, client)
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	if err := stream.Send(&atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Hello{Hello: f.buildHello(ctx, s)}}); err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	msg, err := stream.Recv()
	f.m.silent.Store(nil) // The primary has either answered or failed outright, so calls to it are unlikely to hang.
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	if err := f.m.checkNotWitness(ctx, msg.GetDecision().GetGroup()); err != nil {
		return err
	}
	return f.applyCatchUpDecision(ctx, cancel, client, stream, s, msg.GetDecision())
}

// openLogStream opens the stream of the log: on a direct connection if the cluster has them, and otherwise on the shared one.
func (f *follower) openLogStream(ctx context.Context, shared atollpb.ReplicationClient) (sourceStream, error) {
	f.direct = f.m.hasDirectLog()
	if !f.direct {
		return shared.Follow(ctx)
	}
	return atollpb.NewReplicationClient(f.m.cfg.DirectConn(f.primaryAddress())).Follow(ctx)
}

// hasDirectLog reports whether every node of the cluster serves its log on direct connections.
func (m *Member) hasDirectLog() bool {
	v := m.cfg.Views.Current()
	return m.cfg.DirectConn != nil && v != nil && feature.DirectLog.EnabledAt(v.FormatVersion())
}

func (f *follower) buildHello(ctx context.Context, s *store.Store) *atollpb.SinkHello {
	hello := &atollpb.SinkHello{
		ClusterId: f.m.cfg.ClusterID(), NodeId: f.m.cfg.NodeID, Incarnation: f.m.cfg.Incarnation,
		ToNodeId: f.primary, Written: &atollpb.Position{}, WireVersion: rpc.WireVersion, SentinelAddr: f.m.cfg.SentinelAddr,
		ReadBarriers: true, Restarted: f.m.votes.sinceStart().CaughtUp == 0,
	}
	if v := f.m.cfg.Views.Current(); v != nil {
		hello.ViewRevision = v.Revision()
		hello.Epoch = v.Group(f.m.GroupID()).GetEpoch()
	}
	if s != nil {
		log := s.Log().State()
		applied := s.Applied()
		hello.Written = &atollpb.Position{HistoryId: applied.History, Epoch: log.LastEpoch, Index: log.Last}
		hello.AppliedIndex = applied.Index
		hello.Epoch = max(hello.Epoch, log.LastEpoch)
		self, vote, _, _ := f.m.votes.state()
		hello.Epoch = max(hello.Epoch, vote.Promised)
		hello.Member = self.Proto()
		hello.Epochs = group.StartMessages(s.Log().EpochSummary().Epochs)
		hello.WrittenSum = lost.EntryChecksum(ctx, s, log.Last)
		hello.AppliedSum = hello.WrittenSum
		if applied.Index != log.Last {
			hello.AppliedSum = lost.EntryChecksum(ctx, s, applied.Index)
		}
	}
	return hello
}

// persistFollowedPrimary persists which primary this node follows, if that primary tracks an in-sync set. It does nothing during
// a full sync, because the node's log has no entries from that primary until the downloaded store is installed.
func (f *follower) persistFollowedPrimary() error {
	if f.source == (group.Member{}) || f.staged != nil {
		return nil
	}
	if err := f.m.votes.recordFollowing(f.epoch, f.source); err != nil {
		return fmt.Errorf("follow %s: %w", f.primary, err)
	}
	return nil
}

// truncateLog truncates the log as the primary has decided. It fails if this node has fenced the primary's epoch (promised to
// accept no more of its entries), because the node has then reported the end of its log as final.
func (f *follower) truncateLog(s *store.Store, d *atollpb.FollowDecision) error {
	cut := func() error { return localError(s.Log().TruncateAfter(d.GetCutIndex())) }
	if d.GetSource() == nil {
		return cut()
	}
	return f.m.votes.runUnlessFenced(d.GetEpoch(), cut)
}

// applyCatchUpDecision carries out the primary's answer to the follower's first message: continue, truncate, or take a full
// sync.
func (f *follower) applyCatchUpDecision(ctx context.Context, cancel context.CancelFunc, client atollpb.ReplicationClient, stream sourceStream, s *store.Store, decision *atollpb.FollowDecision) error {
	switch decision.GetAction() {
	case atollpb.FollowAction_FOLLOW_ACTION_CUT:
		if applied := s.Applied().Index; decision.GetCutIndex() < applied {
			return fmt.Errorf("%w: the source requested a log truncation after entry %d, but this node has already applied entry %d", errWire, decision.GetCutIndex(), applied)
		}
		if err := f.m.lost.PreserveDivergedData(ctx, s, decision); err != nil {
			return err
		}
		f.m.cfg.Logger.Warn("truncating the log", "after", decision.GetCutIndex(), "reason", decision.GetReason())
		if err := f.truncateLog(s, decision); err != nil {
			return err
		}
	case atollpb.FollowAction_FOLLOW_ACTION_CONTINUE:
		f.m.cfg.Logger.Info("follows the primary", "primary", f.primary, "after", s.Log().State().Last)
	case atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT:
		// The primary has rejected the store of the full sync in progress. The next stream asks about the store that is
		// being served.
		if f.staged != nil {
			f.m.cfg.Logger.Warn("the full sync under way can't go on", "primary", f.primary, "reason", decision.GetReason())
			if err := f.m.lost.PreserveDivergedData(ctx, f.staged.store, decision); err != nil {
				return err
			}
			f.closeStaged()
			if err := f.removeStaged(); err != nil {
				return err
			}
			return errAgain
		}
		if f.shouldTryRollback(s, decision) {
			return f.rollBackByReopening(s)
		}
		f.m.cfg.Logger.Info("a full sync is needed", "primary", f.primary, "reason", decision.GetReason(), "diverged", decision.GetDiverged())
		if f.m.current.Load() != nil {
			f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, "a full sync is under way: "+decision.GetReason())
		}
		if s != nil && decision.GetDiverged() {
			f.forked = s
			f.handleDivergence(decision.GetReason())
		}
		f.m.blocked.CompareAndSwap(&f.m.starting, nil)
		if err := f.m.lost.PreserveDivergedData(ctx, f.m.current.Load(), decision); err != nil {
			return err
		}
		return f.downloadSnapshot(ctx, client)
	default:
		return fmt.Errorf("refused by %s: %s", f.primary, decision.GetReason())
	}
	f.epoch = decision.GetEpoch()
	f.source = group.MemberOf(decision.GetSource())
	if f.staged == nil {
		f.enforceBarriers(s, decision.GetBarriers())
		f.m.blocked.Store(nil)
		f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, "")
	}
	if err := f.persistFollowedPrimary(); err != nil {
		return err
	}
	f.m.updateStatus(func(st *Status) {
		st.SourceUp = true
		st.Heard = f.m.cfg.Now()
	})
	return f.receive(ctx, cancel, stream, s, decision)
}
