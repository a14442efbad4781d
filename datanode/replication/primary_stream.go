package replication

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/atolldb/atoll/rpc/outage"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	heartbeatEvery     = 250 * time.Millisecond
	silenceMax         = 5 * time.Second // A stream is closed after its peer has been silent for this long.
	commitLate         = time.Millisecond
	primaryRoleWaitMax = time.Second
)

// source is the primary's side of replication. It streams the log to followers, and sends checkpoints to followers that
// need a full sync.
type source struct {
	m     *Member
	syncs decisionCounts
	// senders lists the log streams for the committer, or is nil if there is none. It is replaced under mu.
	senders atomic.Pointer[[]*sender]

	mu            sync.Mutex
	store         *store.Store  // Nil unless this node is the primary.
	demoted       chan struct{} // Closed when this node stops being the primary.
	followers     map[*followerState]struct{}
	checkpoints   map[string]*checkpoint
	making        chan struct{} // A semaphore that is held while a checkpoint is being made.
	failingBack   chan struct{} // A semaphore: see awaitFailbackTurn.
	closed        bool
	acked         ackSignals
	becamePrimary broadcast.Signal // Wakes the calls that wait for this node to become the primary.
	// ackedByDisk holds the last index that each follower acknowledged on its finished streams. The key identifies the
	// follower's data directory.
	ackedByDisk map[string]uint64
	barriers    readbarrier.Indexes // The last read barrier that each namespace has requested.
	// logLimiters rate-limit the log messages about followers that reconnect repeatedly. The key identifies the
	// follower's data directory.
	logLimiters map[string]*outage.Teller
	// comparing is the latest check that the followers have the same checksum for a key range.
	comparing   atomic.Pointer[comparison]
	comparisons atomic.Uint64 // The id of the last comparison request.
}

// followerState is the primary's state for one connected follower.
type followerState struct {
	nodeID string
	disk   string // The follower's node id and incarnation, which identify its data directory.
	member group.Member
	// sentinelAddr is the address of the follower's Sentinel port for clients, or "" if it has none.
	sentinelAddr string
	// demoted is closed when this node stops being the primary that accepted the stream.
	demoted  <-chan struct{}
	mu       sync.Mutex
	ack      atollpb.SinkAck
	heard    time.Time
	staged   bool                       // Whether ack describes a full sync that isn't installed yet.
	compared atomic.Pointer[comparison] // The last comparison that is finished or skipped for this follower.
	barriers followerBarriers
	standby  atomic.Bool // As of the last periodic heartbeat.
}

// FollowerStatus describes one follower.
type FollowerStatus struct {
	NodeID  string
	Written uint64
	Applied uint64
	Heard   time.Time
}

func newSource(m *Member) *source {
	return &source{m: m, followers: make(map[*followerState]struct{}), checkpoints: make(map[string]*checkpoint), making: make(chan struct{}, 1),
		failingBack: make(chan struct{}, 1), ackedByDisk: make(map[string]uint64), logLimiters: make(map[string]*outage.Teller)}
}

var (
	errNotPrimary = status.Error(codes.FailedPrecondition, "this node is not the primary")
	errDemoted    = status.Error(codes.FailedPrecondition, "this node is no longer the primary")
)

// startServing makes the source accept followers, and serve them from s.
func (o *source) startServing(s *store.Store) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.store == s || o.closed {
		return
	}
	o.store = s
	o.demoted = make(chan struct{})
	s.SetAppendListener(o.entryAppended)
	o.m.barriers.Lift(s.Applied().Index)
	o.becamePrimary.Wake()
}

// demote ends all streams to followers, and refuses new ones.
func (o *source) demote() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.store != nil {
		close(o.demoted)
		o.store = nil
		clear(o.ackedByDisk) // Another primary may replace the entries at these indexes.
		o.barriers = nil
		o.acked.wakeAll()
	}
}

func (o *source) close() {
	o.demote()
	o.mu.Lock()
	o.closed = true
	list := slices.Collect(maps.Values(o.checkpoints))
	clear(o.checkpoints)
	o.mu.Unlock()
	for _, c := range list {
		c.drop(o.m)
	}
}

// servingStore returns the primary's store, and a channel that is closed when the node is demoted. It fails if the call has
// another wire version or is meant for another cluster or node, or this node is not the primary.
func (o *source) servingStore(clusterID, nodeID string, wireVersion uint32) (*store.Store, <-chan struct{}, error) {
	to := recipient.Header{WireVersion: wireVersion, ClusterID: clusterID, ToNodeID: nodeID}
	if err := to.Check(o.m.cfg.ClusterID(), o.m.cfg.NodeID); err != nil {
		return nil, nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.store == nil {
		return nil, nil, errNotPrimary
	}
	return o.store, o.demoted, nil
}

// PrimaryStore returns the primary's store for a call from another node. It returns a gRPC status error if the wire version,
// cluster id or node id doesn't match, or this node is not the primary.
//
// Callers turn to a new primary shortly before it has taken that role. If this node's view already names it as the primary,
// the call waits for at most primaryRoleWaitMax.
func (m *Member) PrimaryStore(ctx context.Context, clusterID, toNodeID string, wireVersion uint32) (*store.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.TimeoutScale.Scale(primaryRoleWaitMax))
	defer cancel()
	becamePrimary := m.source.becamePrimary.Next()
	s, _, err := m.source.servingStore(clusterID, toNodeID, wireVersion)
	if errors.Is(err, errNotPrimary) && m.placement().Group.GetPrimary() == m.cfg.NodeID {
		select {
		case <-becamePrimary:
			s, _, err = m.source.servingStore(clusterID, toNodeID, wireVersion)
		case <-ctx.Done():
		}
	}
	return s, err
}

// Followers returns the status of each connected follower.
func (m *Member) Followers() []FollowerStatus {
	m.source.mu.Lock()
	defer m.source.mu.Unlock()
	var list []FollowerStatus
	for k := range m.source.followers {
		k.mu.Lock()
		list = append(list, FollowerStatus{NodeID: k.nodeID, Written: k.ack.GetWrittenIndex(), Applied: k.ack.GetAppliedIndex(), Heard: k.heard})
		k.mu.Unlock()
	}
	return list
}

type followStream = grpc.BidiStreamingServer[atollpb.SinkMessage, atollpb.SourceMessage]

// ServeFollower serves one follower's log stream. It first tells the follower how to catch up. Then it sends entries, views
// and heartbeats, unless the follower is refused or needs a full sync.
func (m *Member) ServeFollower(stream followStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello == nil {
		return status.Error(codes.InvalidArgument, "the first message of a replication stream must be a hello message")
	}
	s, demoted, err := m.source.servingStore(hello.GetClusterId(), hello.GetToNodeId(), hello.GetWireVersion())
	if err != nil {
		return err
	}
	pin, d, err := m.decideCatchUp(stream.Context(), s, hello)
	if err != nil {
		return err
	}
	if pin != nil {
		defer pin.Release()
	}
	if r := m.leader.Load(); r != nil && r.store == s {
		if r.unconfirmed {
			return errNotPrimary
		}
		if hello.GetRestarted() {
			r.forgive(hello.GetNodeId())
		}
		d.Source = r.self.Proto()
		d.Asked = int64(r.clock())
	}
	if d.GetAction() != atollpb.FollowAction_FOLLOW_ACTION_CONTINUE {
		d.Group = m.placement().Group
	}
	d.Barriers = m.source.barriersFor(hello)
	m.source.logFollower(hello, d)
	m.source.syncs.add(hello, d)
	if err := stream.Send(&atollpb.SourceMessage{Kind: &atollpb.SourceMessage_Decision{Decision: d}}); err != nil {
		return err
	}
	after, ok := streamsAfter(hello, d)
	if !ok {
		return nil
	}
	k := &followerState{nodeID: hello.GetNodeId(), disk: diskOf(hello), member: group.MemberOf(hello.GetMember()), demoted: demoted, heard: m.cfg.Now()}
	k.ack.AppliedIndex = hello.GetAppliedIndex()
	k.ack.ViewRevision = hello.GetViewRevision()
	// The follower counts as loading until its first acknowledgement.
	k.sentinelAddr = hello.GetSentinelAddr()
	k.ack.Loading = true
	if hello.GetReadBarriers() {
		k.barriers.queued = make(chan struct{}, 1)
	}
	m.source.addFollower(k)
	defer m.source.removeFollower(k)
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	go func() { // This goroutine ends because Recv fails soon after the handler has returned.
		defer cancel()
		k.receiveAcks(m, stream)
	}()
	f, err := newSender(stream, s, k, pin, after+1)
	if err != nil {
		return err
	}
	return m.streamLog(ctx, f)
}

// logFollower logs that a follower has connected, with a rate limit per follower.
func (o *source) logFollower(h *atollpb.SinkHello, d *atollpb.FollowDecision) {
	o.mu.Lock()
	t := o.logLimiters[diskOf(h)]
	if t == nil {
		t = new(outage.Teller)
		o.logLimiters[diskOf(h)] = t
	}
	tell, times := t.RecordFailure(time.Now(), d.GetAction().String())
	o.mu.Unlock()
	level := slog.LevelInfo
	if d.GetDiverged() {
		level = slog.LevelWarn
	}
	if tell {
		at := h.GetWritten()
		o.m.cfg.Logger.Log(context.Background(), level, "a follower has connected", "node_id", h.GetNodeId(), "action", d.GetAction().String(), "reason", d.GetReason(),
			"history", at.GetHistoryId(), "epoch", at.GetEpoch(), "index", at.GetIndex(), "times", times)
	}
}

func diskOf(h *atollpb.SinkHello) string { return h.GetNodeId() + "/" + h.GetIncarnation() }

// decideCatchUp decides how a follower catches up. If the follower can do so from the log, decideCatchUp also pins the entries
// that it needs.
func (m *Member) decideCatchUp(ctx context.Context, s *store.Store, hello *atollpb.SinkHello) (*replog.Pin, *atollpb.FollowDecision, error) {
	m.source.mu.Lock()
	taken := m.source.ackedByDisk[diskOf(hello)]
	m.source.mu.Unlock()
	for {
		// Read the log's end before the checksums. Otherwise an entry that is appended in between would count as common
		// to both logs without its checksum being compared.
		st, applied := s.Log().State(), s.Applied()
		state := sourceState{log: knownLog(s.Log().EpochSummary(), m.placement().Group), epoch: applied.Epoch, first: st.First, acked: taken}
		state.written = lost.EntryChecksum(ctx, s, hello.GetWritten().GetIndex())
		state.applied = state.written
		if hello.GetAppliedIndex() != hello.GetWritten().GetIndex() {
			state.applied = lost.EntryChecksum(ctx, s, hello.GetAppliedIndex())
		}
		d := decide(state, hello)
		after, ok := streamsAfter(hello, d)
		if !ok {
			return nil, d, nil
		}
		pin, err := s.Log().Pin(after)
		if errors.Is(err, replog.ErrGone) {
			continue // Retention removed the entries meanwhile, so decide again.
		}
		return pin, d, err
	}
}

// streamsAfter returns the index after which a follower's log stream begins. ok is false if the follower is refused or
// needs a full sync.
func streamsAfter(hello *atollpb.SinkHello, d *atollpb.FollowDecision) (index uint64, ok bool) {
	if d.GetAction() == atollpb.FollowAction_FOLLOW_ACTION_CUT {
		return d.GetCutIndex(), true
	}
	return hello.GetWritten().GetIndex(), d.GetAction() == atollpb.FollowAction_FOLLOW_ACTION_CONTINUE
}

func (o *source) addFollower(k *followerState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.followers[k] = struct{}{}
	o.acked.wakeAll()
}

func (o *source) removeFollower(k *followerState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.followers, k)
	select {
	case <-k.demoted: // This node was demoted, so the acknowledged indexes are no longer valid.
	default:
		k.mu.Lock()
		o.ackedByDisk[k.disk] = max(o.ackedByDisk[k.disk], k.ack.GetWrittenIndex())
		k.mu.Unlock()
	}
	o.acked.wakeAll()
}

// receiveAcks records the follower's acknowledgements until the stream ends.
func (k *followerState) receiveAcks(m *Member, stream followStream) {
	for {
		msg, err := stream.Recv()
		if err != nil {
			return
		}
		if a := msg.GetAck(); a != nil {
			r := m.leader.Load()
			k.mu.Lock()
			before := k.progress()
			k.staged = a.GetStaged() || r != nil && a.GetEpoch() == 0
			k.barriers.confirmed.RaiseAll(a.GetBarriers())
			k.ack.WrittenIndex = a.GetWrittenIndex()
			k.ack.SyncedIndex = a.GetSyncedIndex()
			k.ack.AppliedIndex = a.GetAppliedIndex()
			k.ack.ViewRevision = a.GetViewRevision()
			k.ack.ReachedMs = a.GetReachedMs()
			k.ack.Loading = a.GetLoading()
			k.ack.Stopping = a.GetStopping()
			k.heard = m.cfg.Now()
			after := k.progress()
			k.mu.Unlock()
			advanced := r != nil && r.recordAck(k.member, a)
			m.notifyAck(before, after, a.GetBarriers())
			if advanced && m.cfg.Replicated != nil && m.cfg.Replicated() {
				r.noteAwaited()
			}
		}
	}
}

func (k *followerState) viewRevision() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ack.GetViewRevision()
}

func (k *followerState) sinceLastHeard(now time.Time) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return now.Sub(k.heard)
}
