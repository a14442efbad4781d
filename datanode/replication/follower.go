package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/atolldb/atoll/rpc/outage"
	"google.golang.org/grpc"
)

type sourceStream = grpc.BidiStreamingClient[atollpb.SinkMessage, atollpb.SourceMessage]

// ViewBeforeData is promise P1: a node whose view is at revision have shows nothing that needs more.
func ViewBeforeData(have, need uint64) bool {
	return have >= need
}

// follower keeps this node's store equal to one primary's.
type follower struct {
	m       *Member
	primary string
	cancel  context.CancelFunc
	done    chan error // the follower's end; nil unless the node's own disk is the trouble

	staged *staging // a snapshot that is taken but not current yet

	epoch  uint64       // of the source that is followed
	source group.Member // the zero Member: it counts nothing that this node acknowledges

	forked    *store.Store // shows what the primary hasn't, by its word
	installed *store.Store // what its last full sync has brought
	// reopened is what reopen has opened.
	reopened *store.Store
	// damageBackoff delays a full sync that replaces the damaged result of the previous one.
	damageBackoff retry.Backoff
}

const (
	// What a full sync has brought may be damaged as the primary's is: then all of it would be copied again and again.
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
	go func() { f.done <- f.run(ctx) }() // stopFollowing, or Run, waits for it
}

func (m *Member) stopFollowing() {
	if m.follow == nil {
		return
	}
	m.follow.cancel()
	if err := <-m.follow.done; err != nil {
		m.cfg.Logger.Warn("the stream from the primary ended badly", "err", err)
	}
	m.follow = nil
	m.update(func(s *Status) { s.SourceUp, s.Syncing = false, false })
}

func (m *Member) followerDone() <-chan error {
	if m.follow == nil {
		return nil
	}
	return m.follow.done
}

// run follows until ctx ends, over any number of streams.
func (f *follower) run(ctx context.Context) error {
	defer f.closeStaged()
	var backoff streamBackoff
	var ended outage.Teller
	for {
		began, address := f.m.cfg.Now(), f.address()
		err := f.runStream(ctx)
		f.m.update(func(s *Status) { s.SourceUp = false })
		switch {
		case ctx.Err() != nil:
			return nil
		case fatal(err):
			return err
		case errors.Is(err, errAgain):
			continue
		}
		pause := backoff.after(err, f.m.cfg.Now().Sub(began), f.m.cfg.SnapshotIdle)
		if tell, times := ended.Failed(time.Now(), fmt.Sprint(err)); tell {
			f.m.cfg.Logger.Warn("the stream from the primary ended; trying on", "primary", f.primary, "err", err, "times", times, "retry_in", pause)
		}
		f.serveWithoutPrimary(err)
		if small, ok := errors.AsType[roomError](err); ok {
			f.awaitRoom(ctx, pause, address, small.need)
		} else {
			f.pause(ctx, pause, address)
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// pause waits before the next stream, but not for an address that has become another one.
func (f *follower) pause(ctx context.Context, d time.Duration, address string) {
	t := time.NewTimer(d)
	defer t.Stop()
	for {
		changed := f.m.cfg.Views.Changed()
		if f.address() != address {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			return
		case <-changed:
		}
	}
}

// address is the primary's, empty if it isn't known.
func (f *follower) address() string { return f.m.placement().address(f.primary) }

// serveWithoutPrimary is what a replica does that can't reach its primary: it serves what it has, as Redis does, unless
// that is known to be another history than the group's.
func (f *follower) serveWithoutPrimary(err error) {
	s := f.m.current.Load()
	if s != nil && f.m.blocked.CompareAndSwap(&f.m.starting, nil) {
		f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, "no stream from the primary "+f.primary+" since the start")
	}
	if s == nil {
		f.m.setState(atollpb.NodeState_NODE_STATE_LOADING, fmt.Sprintf("no stream from the primary: %v", err))
	}
}

// checkHistory blocks a node that shows what the group's history doesn't contain, as far as the group's own
// record tells: a restart forgets what a source has said.
func (f *follower) checkHistory() {
	s, g := f.m.current.Load(), f.m.placement().Group
	if s == nil || g.GetHistoryId() == "" {
		return
	}
	applied := s.Applied()
	shown := group.Log{History: applied.History, Epochs: []group.EpochStart{{Epoch: applied.Epoch, Index: applied.Index}}, Last: applied.Index}
	end, known := group.Fork(shown, group.Log{History: applied.History, Epochs: group.StartsOf(g.GetEpochs()), Last: applied.Index})
	switch {
	case applied.History != g.GetHistoryId() && applied.Epoch > g.GetEpoch():
		why := reasonNewerData
		f.m.blocked.Store(&why)
		f.m.setState(atollpb.NodeState_NODE_STATE_LOADING, why)
	case applied.History != g.GetHistoryId():
		f.block(fmt.Sprintf("the group's history is %s now, not %s", g.GetHistoryId(), applied.History))
	case known && applied.Index > end:
		f.block(fmt.Sprintf("epoch %d ended at entry %d, this node shows %d", applied.Epoch, end, applied.Index))
	}
}

// block ends serving until a stream or a full sync has put the data right.
//
// Where the group has a record, the node goes on showing what it has, until a full sync is complete: an old state, as replicas show it anyway.
func (f *follower) block(why string) {
	reason := "this node's data is of another history: " + why
	if f.m.placement().Group.GetRecord() != nil {
		f.m.blocked.CompareAndSwap(&f.m.starting, nil)
		f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, reason)
		return
	}
	f.m.blocked.Store(&reason)
	f.m.setState(atollpb.NodeState_NODE_STATE_SYNCING, reason)
}

// errAgain asks for another stream at once: the last one did its work.
var errAgain = errors.New("the stream has done its work")

// dial returns a client of a primary.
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

// runStream runs one stream: the staged store's if a snapshot is under way, else the current one's.
func (f *follower) runStream(ctx context.Context) error {
	f.checkHistory()
	client, err := f.m.dial(f.primary)
	if err != nil {
		return err
	}
	if err := f.resumeStaging(); err != nil {
		return err
	}
	s := f.m.current.Load()
	if f.staged != nil && f.staged.store != nil {
		s = f.staged.store
	}
	if f.staged == nil && s != nil && s.Damaged() != nil {
		f.m.cfg.Logger.Warn("a full sync replaces damaged data", "primary", f.primary, "reason", s.Damaged())
		if s == f.installed {
			pause := f.damageBackoff.Next()
			f.m.cfg.Logger.Error("what the last full sync has brought is damaged: the primary's own data may be, which `atoll debug verify` on it tells",
				"primary", f.primary, "next_sync_in", pause)
			if f.pause(ctx, pause, f.address()); ctx.Err() != nil {
				return ctx.Err()
			}
		}
		return f.fetch(ctx, client)
	}
	if f.staged != nil && f.staged.store == nil {
		return f.fetch(ctx, client)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.Follow(ctx)
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	if err := stream.Send(&atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Hello{Hello: f.hello(ctx, s)}}); err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	msg, err := stream.Recv()
	f.m.silent.Store(nil) // it answers, or whoever asks it learns that it doesn't
	if err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	return f.applyDecision(ctx, cancel, client, stream, s, msg.GetDecision())
}

func (f *follower) hello(ctx context.Context, s *store.Store) *atollpb.SinkHello {
	h := &atollpb.SinkHello{
		ClusterId: f.m.cfg.ClusterID(), NodeId: f.m.cfg.NodeID, Incarnation: f.m.cfg.Incarnation,
		ToNodeId: f.primary, Written: &atollpb.Position{}, WireVersion: rpc.WireVersion, SentinelAddr: f.m.cfg.SentinelAddr,
	}
	if v := f.m.cfg.Views.Current(); v != nil {
		h.ViewRevision = v.Revision()
		h.Epoch = v.Group(f.m.cfg.GroupID).GetEpoch()
	}
	if s != nil {
		st, applied := s.Log().State(), s.Applied()
		h.Written = &atollpb.Position{HistoryId: applied.History, Epoch: st.LastEpoch, Index: st.Last}
		h.AppliedIndex = applied.Index
		h.Epoch = max(h.Epoch, st.LastEpoch)
		self, vote, _, _ := f.m.votes.state()
		h.Epoch = max(h.Epoch, vote.Promised)
		h.Member, h.Epochs = self.Message(), group.StartMessages(s.Log().Summary().Epochs)
		h.WrittenSum = lost.EntryChecksum(ctx, s, st.Last)
		if h.AppliedSum = h.WrittenSum; applied.Index != st.Last {
			h.AppliedSum = lost.EntryChecksum(ctx, s, applied.Index)
		}
	}
	return h
}

// recordSource notes whom the node follows, if the source is one that counts what the node acknowledges. What is staged isn't the node's log yet: until then the
// node has nothing that it took from that source.
func (f *follower) recordSource() error {
	if f.source == (group.Member{}) || f.staged != nil {
		return nil
	}
	if err := f.m.votes.follow(f.epoch, f.source); err != nil {
		return fmt.Errorf("follow %s: %w", f.primary, err)
	}
	return nil
}

// cut cuts the log's tail, unless the node has promised to take nothing more of the epoch, and has told where its log ends.
func (f *follower) cut(s *store.Store, d *atollpb.FollowDecision) error {
	cut := func() error {
		if err := s.Log().Cut(d.GetCutIndex()); err != nil {
			return fmt.Errorf("%w: %w", errLocal, err)
		}
		return nil
	}
	if d.GetSource() == nil {
		return cut()
	}
	return f.m.votes.unlessFenced(d.GetEpoch(), cut)
}

// applyDecision carries out the source's decision.
func (f *follower) applyDecision(ctx context.Context, cancel context.CancelFunc, client atollpb.ReplicationClient, stream sourceStream, s *store.Store, d *atollpb.FollowDecision) error {
	switch d.GetAction() {
	case atollpb.FollowAction_FOLLOW_ACTION_CUT:
		if applied := s.Applied().Index; d.GetCutIndex() < applied {
			return fmt.Errorf("%w: a cut after entry %d, this node shows %d", errWire, d.GetCutIndex(), applied)
		}
		if err := f.m.lost.Preserve(ctx, s, d); err != nil {
			return err
		}
		f.m.cfg.Logger.Warn("cutting the log's tail", "after", d.GetCutIndex(), "reason", d.GetReason())
		if err := f.cut(s, d); err != nil {
			return err
		}
	case atollpb.FollowAction_FOLLOW_ACTION_CONTINUE:
		f.m.cfg.Logger.Info("follows the primary", "primary", f.primary, "after", s.Log().State().Last)
	case atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT:
		if f.staged != nil { // the decision is about that; the next stream tells about what is current
			f.m.cfg.Logger.Warn("the full sync under way can't go on", "primary", f.primary, "reason", d.GetReason())
			if err := f.m.lost.Preserve(ctx, f.staged.store, d); err != nil {
				return err
			}
			f.closeStaged()
			if err := f.removeStaged(); err != nil {
				return err
			}
			return errAgain
		}
		if f.reopens(s, d) {
			return f.reopen(s)
		}
		f.m.cfg.Logger.Info("a full sync is needed", "primary", f.primary, "reason", d.GetReason(), "diverged", d.GetDiverged())
		if f.m.current.Load() != nil {
			f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, "a full sync is under way: "+d.GetReason())
		}
		if s != nil && d.GetDiverged() {
			f.forked = s
			f.block(d.GetReason())
		}
		f.m.blocked.CompareAndSwap(&f.m.starting, nil)
		if err := f.m.lost.Preserve(ctx, f.m.current.Load(), d); err != nil {
			return err
		}
		return f.fetch(ctx, client)
	default:
		return fmt.Errorf("refused by %s: %s", f.primary, d.GetReason())
	}
	if f.staged == nil {
		f.m.blocked.Store(nil)
		f.m.setState(atollpb.NodeState_NODE_STATE_SERVING, "")
	}
	f.epoch, f.source = d.GetEpoch(), group.MemberOf(d.GetSource())
	if err := f.recordSource(); err != nil {
		return err
	}
	f.m.update(func(st *Status) { st.SourceUp, st.Heard = true, f.m.cfg.Now() })
	return f.receive(ctx, cancel, stream, s, d)
}
