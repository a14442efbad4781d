package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/internal/replica"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/outage"
)

// Placement describes a replication group and its nodes.
type Placement struct {
	Group *atollpb.Group
	Nodes []*atollpb.Node
	// Revision is the metadata revision of this node's last registration. A view at or above it contains the node,
	// unless the node was removed.
	Revision uint64
}

// Member runs this node's role in its replication group, as the primary or as a replica. It owns the node's store.
type Member struct {
	cfg  Config
	disk generation.Dir

	// current is the store that the node serves, or nil if it has none yet. A full sync replaces it, and so does the
	// reopening that drops a demoted primary's uncommitted writes.
	current atomic.Pointer[store.Store]
	number  uint64 // The number of the current store's directory. Only Run's goroutine and the follower use it.

	// blocked points to the reason why the node's role keeps it from serving its data, or is nil. Clients then get
	// LOADING. Run's goroutine and the follower write it, and BlockedReason reads it without a lock.
	//
	// A reason is identified by its address, never by its text. Code that may lift only one particular reason does so
	// with CompareAndSwap, so that it can't lift another one that was set in the meantime.
	blocked atomic.Pointer[string]
	// starting is the reason in blocked from Open until the primary or the view has settled this node's role, or the
	// primary has proved unreachable.
	starting   string
	rolledBack string // The reason that blockIfRolledBack puts in blocked.
	// roundBlock is the reason in blocked if it holds for only one round of Run, or nil. An expulsion, a halt and
	// rolledBack are such reasons: they follow from the view, so each round decides them anew. If the next round finds no
	// expulsion or halt, it replaces this reason by starting. Only Run's goroutine uses it.
	roundBlock *string
	// uncommitted is set after a full sync, until its last entries are committed. It also keeps the node from serving.
	// It is separate from blocked, because a change of role must not lift it.
	uncommitted atomic.Pointer[uncommittedSync]

	// Only Run's goroutine uses these four fields.
	legacyNoted legacyNote // The known content of legacyFile.
	purged      purgedView
	unpurged    bool // Whether the purge of a deleted namespace must be retried.
	wasFenced   bool // Whether this process has paused for a promotion of its region.

	votes voteStore
	// leader is nil unless this node is the primary of a group with an in-sync set. becomePrimary sets it inside
	// runUnlessFenced, so that no fence request comes in between. stopLeading clears it.
	//
	// A leaderState that is found here may have ended. A primary that has fenced its own epoch keeps it until the
	// record names a new epoch, because it still sends its log to the replicas.
	leader atomic.Pointer[leaderState]
	roleMu sync.Mutex // Held while a leaderState is being ended.

	stopping     context.Context // Canceled by announceStop when the process is about to shut down.
	announceStop context.CancelFunc
	stopReserved atomic.Bool // The process may be stopped at any moment. Unlike stopping, this starts no switchover.
	source       *source
	pacing       pacing
	follow       *follower // Nil unless this node follows a primary. Only Run's goroutine uses it.
	// The node id of a primary that is connected but has been silent for silentAfter, or nil.
	silent atomic.Pointer[string]
	// The primary and its connected replicas, as of the primary's last heartbeat.
	roster     atomic.Pointer[[]*atollpb.RosterEntry]
	background sync.WaitGroup // The goroutines that Run waits for before it returns.
	fullSyncs  syncCounts
	saves      *save.Manager
	lost       *lost.Manager

	diskHealth diskHealth
	cutOff     atomic.Pointer[cutOffState] // Nil unless this replica can't reach its primary.
	witnessOf  atomic.Pointer[string]      // The history id of the group's log, if that lacks entries that this node has committed.

	running   atomic.Bool   // Run has been called.
	reconcile chan struct{} // Unbuffered. It starts another round of Run.

	differences differences
	barriers    readbarrier.Set
	standbys    standby.Table
	standbyFile standby.File

	mu     sync.Mutex
	status Status
}

// Status is a member's state, as shown in INFO and in reports to the metadata service.
type Status struct {
	State    atollpb.NodeState
	Note     string
	Syncing  bool
	SourceUp bool
	Heard    time.Time // When the last message from the primary arrived.
	CaughtUp time.Time // When this replica last had the primary's entire log.
	Quiesced uint64    // The revision of the switchover for which this primary has stopped writes, or 0.
}

// NewMember returns a Member. Call Open and then Run to start it.
func NewMember(c Config) *Member {
	m := &Member{cfg: c, disk: generation.Dir{FS: c.FS, Root: c.Dir}, starting: "this node's role in its group is not known yet"}
	m.rolledBack = replica.ErrRolledBack.Error()
	began := time.Now()
	// The clock starts at 1, because 0 means "never".
	m.votes.disk = m.disk
	m.votes.clock = func() time.Duration { return time.Since(began) + 1 }
	m.status = Status{State: atollpb.NodeState_NODE_STATE_LOADING, Note: "starting"}
	m.stopping, m.announceStop = context.WithCancel(context.Background())
	m.reconcile = make(chan struct{})
	m.source = newSource(m)
	m.initStandbys()
	m.saves = save.NewManager(save.Config{
		FS: c.FS, Dir: c.Dir, NodeID: c.NodeID, ClusterID: c.ClusterID, Views: c.Views, Options: c.Options,
		Store: m.Store, Blocked: func() bool { return m.BlockedReason() != nil }, Retain: c.SavesKept,
		ScheduleEvery: c.AutoSavesEvery, ScheduleRetain: c.AutoSavesKept, Now: c.Now, Logger: c.Logger,
	})
	m.lost = lost.NewManager(lost.Config{
		FS: c.FS, Dir: c.Dir, NodeID: c.NodeID, ClusterID: c.ClusterID, Views: c.Views, Options: c.Options,
		Store: m.Store, Primary: m.dialPrimary, Conn: c.Conn, Saves: m.saves, Values: c.Lost, Now: c.Now, Logger: c.Logger,
	})
	return m
}

// GroupID returns the id of the member's group. A new node learns the id when it first joins, which is before it has a
// view or a store, so callers must not keep a result from before then.
func (m *Member) GroupID() uint32 {
	if m.cfg.JoinedGroup != nil {
		return m.cfg.JoinedGroup()
	}
	return m.cfg.GroupID
}

// Store returns the node's current store, or nil if there is none yet. A full sync may close the store at any time, so
// callers must check the result of Store.Enter.
func (m *Member) Store() *store.Store { return m.current.Load() }

// BlockedReason returns the reason why the node must not serve its data, or nil if it may.
func (m *Member) BlockedReason() *string {
	why := cmp.Or(m.diskHealth.blocked.Load(), m.blocked.Load())
	mark := m.uncommitted.Load()
	if why == nil && mark != nil {
		return &mark.reason
	}
	return why
}

// BlockedError is BlockedReason as an error. It is replica.ErrRolledBack if the node is a primary whose disk may be an older copy.
func (m *Member) BlockedError() error {
	why := m.BlockedReason()
	switch why {
	case nil:
		return nil
	case &m.rolledBack:
		return replica.ErrRolledBack
	default:
		return errors.New(*why)
	}
}

// PrimarySilent reports whether the given primary has sent nothing on its open stream for a while, as happens when it hangs or
// is partitioned away.
func (m *Member) PrimarySilent(primary string) bool {
	silent := m.silent.Load()
	return silent != nil && *silent == primary
}

// Status returns the member's state. A node that must not serve its data reports LOADING, since that is how it answers
// commands.
func (m *Member) Status() Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.status
	why := m.BlockedReason()
	if why != nil && st.State == atollpb.NodeState_NODE_STATE_SERVING {
		st.State = atollpb.NodeState_NODE_STATE_LOADING
		st.Note = *why
	}
	return st
}

func (m *Member) updateStatus(f func(s *Status)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(&m.status)
}

func (m *Member) setState(state atollpb.NodeState, note string) {
	m.updateStatus(func(s *Status) {
		s.State = state
		s.Note = note
	})
}

// Open opens the store that the node was last serving, if any.
func (m *Member) Open() error {
	if err := m.disk.Prepare(); err != nil {
		return fmt.Errorf("prepare %s: %w", m.cfg.Dir, err)
	}
	if err := m.saves.Recover(); err != nil {
		return fmt.Errorf("recover the saves: %w", err)
	}
	m.lost.Recount() // The node's first report must not say that it holds no lost writes.
	if err := m.standbyFile.Load(&m.standbys); err != nil {
		m.cfg.Logger.Warn("the stored progress of the standbys is unusable, so an absent one may need a full sync", "err", err)
	}
	number, err := m.disk.Current()
	if err != nil {
		return err
	}
	if number == 0 {
		if m.cfg.HadData {
			return fmt.Errorf("%w: %s is missing, though this node has held data", store.ErrDamage, m.disk.Path(generation.CurrentFile))
		}
		return m.votes.open(&m.cfg, false)
	}
	if !m.cfg.HadData { // The previous process exited between writing CURRENT and calling NoteData.
		if err := m.cfg.NoteData(); err != nil {
			return err
		}
	}
	s, err := store.Open(m.cfg.Options(m.disk.StorePath(number)))
	if err != nil {
		return err
	}
	m.number = number
	m.blocked.Store(&m.starting)
	m.current.Store(s)
	if err := errors.Join(m.loadUncommitted(s), m.legacyClearBootID(s), m.votes.open(&m.cfg, s.Log().State().Torn)); err != nil {
		return err
	}
	uncommitted, err := m.mayHaveAppliedUncommitted(s)
	if uncommitted || err != nil { // In doubt, reads wait.
		s.SetCommitWaiter(demotedWaiter{s, m.cfg.TimeoutScale})
	}
	return m.removeOldGenerations()
}

// removeOldGenerations removes the directories of stores that a full sync has replaced. Directories with a higher number
// than the current store's are unfinished full syncs, and stay so that they can be resumed.
func (m *Member) removeOldGenerations() error {
	list, err := m.disk.List()
	for _, n := range list {
		if n < m.number {
			err = errors.Join(err, m.disk.Remove(n))
		}
	}
	return err
}

// setCurrentStoreDir points the file CURRENT at store directory n, and then records that the node has data. In the opposite
// order, a crash between the two steps would look like a missing store.
func (m *Member) setCurrentStoreDir(n uint64) error {
	if err := m.disk.SetCurrent(n); err != nil {
		return spaceOrLocal(err)
	}
	return localError(m.cfg.NoteData())
}

// The bounds of the exponential backoff after reconcileRole fails.
const (
	retryMin = 50 * time.Millisecond
	retryMax = 2 * time.Second
)

// Run keeps the node in the role that the metadata view assigns to it, until ctx ends. It returns an error if the
// node's data can't be used.
func (m *Member) Run(ctx context.Context) error {
	m.running.Store(true)
	defer m.shutdown()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Runs before shutdown, which waits for goroutines that only end with ctx.
	m.background.Go(func() { m.source.runMaintenance(ctx) })
	m.background.Go(func() { m.saves.RunSchedule(ctx) })
	m.background.Go(func() { (&comparer{m: m}).run(ctx, m.cfg.ComparePerSecond) })
	m.background.Go(func() { m.watchPrimaryLink(ctx) })
	m.background.Go(func() { m.maintainStandbys(ctx) })
	backoff := retry.Backoff{Min: retryMin, Max: retryMax}
	var failing outage.Teller
	for {
		changed := m.cfg.Views.Changed()
		joined := m.noteJoin()
		var again <-chan time.Time
		if err := m.reconcileRole(ctx); err != nil {
			if fatal(err) {
				return err
			}
			pause := backoff.Next()
			if tell, times := failing.RecordFailure(time.Now(), err.Error()); tell {
				m.cfg.Logger.Warn("can't switch to the assigned role yet", "err", err, "times", times, "retry_in", pause)
			}
			again = time.After(pause)
		} else {
			backoff.Reset()
			if m.unpurged {
				again = time.After(retryMax)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-joined:
		case <-again:
		case <-m.reconcile:
		case err := <-m.followerDone():
			m.follow = nil
			if fatal(err) {
				return err
			}
		}
	}
}

// placement returns the newest known state of this node's group. The state comes from the view, unless the reply to the
// node's join request was newer.
func (m *Member) placement() Placement {
	view := m.cfg.Views.Current()
	joined := m.cfg.Peers()
	if view == nil || joined.Group.GetModifiedRevision() > view.Revision() {
		return joined
	}
	return Placement{Group: view.Group(m.GroupID()), Nodes: slices.Collect(view.Nodes()), Revision: joined.Revision}
}

// newestGroup returns placement().Group, and allocates nothing.
func (m *Member) newestGroup() *atollpb.Group {
	v := m.cfg.Views.Current()
	joined := m.cfg.Peers().Group
	if v == nil || joined.GetModifiedRevision() > v.Revision() {
		return joined
	}
	return v.Group(m.GroupID())
}

func (p Placement) address(id string) string {
	for _, n := range p.Nodes {
		if n.GetId() == id {
			return n.GetClusterAddr()
		}
	}
	return ""
}

// reconcileRole takes one step towards the role that the view gives this node.
func (m *Member) reconcileRole(ctx context.Context) error {
	frozen := m.cfg.Views.Frozen() // Read first, so that the view below is never the frozen one after its fence has ended.
	placed := m.placement()
	view := m.cfg.Views.Current()
	why := cmp.Or(m.expulsionReason(placed, view), haltReason(placed.Group))
	switch {
	case why != "":
		m.stopServing(why)
		// This node may have even more committed entries than the witness that has halted the group.
		if err := m.checkNotWitness(ctx, placed.Group); !errors.Is(err, errWitness) {
			return err
		}
		return nil
	case m.roundBlock != nil: // An expulsion or a halt has ended, or blockIfRolledBack must decide anew.
		m.blocked.CompareAndSwap(m.roundBlock, &m.starting)
		m.roundBlock = nil
	}
	if frozen {
		return m.pauseForPromotion()
	}
	if record, ok := m.groupRecord(placed, view); ok {
		return m.applyGroupRecord(ctx, placed, record, view)
	}
	// The group has no record, or this node has no view yet, or it is the primary and needs a newer view first.
	isPrimary := placed.Group.GetPrimary() == m.cfg.NodeID
	viewIsBehind := view == nil || view.Revision() < placed.Group.GetModifiedRevision()
	switch {
	case placed.Group == nil || placed.Group.GetPrimary() == "":
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "the group has no primary yet")
		return nil
	case isPrimary && viewIsBehind:
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "waiting for the metadata")
		return nil
	case isPrimary:
		m.stopFollowing()
		return m.legacyLead(ctx, placed.Group, view)
	}
	if m.stepDown() {
		m.cfg.Logger.Info("stopped being the primary", "primary", placed.Group.GetPrimary(), "epoch", placed.Group.GetEpoch())
	}
	m.updateStatus(func(s *Status) { s.Quiesced = 0 })
	m.startFollowing(ctx, placed.Group.GetPrimary())
	return nil
}

// expulsionReason returns why this node no longer belongs to the cluster, or "" if it still does. Either the node was
// removed, or another data directory has joined under its id. An expelled node must not serve, because it might accept
// a revoked token: revocations no longer wait for it (guarantee P3).
func (m *Member) expulsionReason(p Placement, v *tenant.View) string {
	if p.Revision == 0 || v == nil || v.Revision() < p.Revision {
		return ""
	}
	node := v.Node(m.cfg.NodeID)
	switch {
	case node == nil:
		return "this node was removed from the cluster: restart it to join again"
	case node.GetIncarnation() != m.cfg.Incarnation:
		return "a process with a different data directory has joined the cluster under this node's id: stop one of the two processes"
	}
	return ""
}

// stopServing makes the node stop serving clients, following and leading.
func (m *Member) stopServing(why string) {
	previous := m.blocked.Swap(&why)
	if previous == nil || *previous != why {
		m.cfg.Logger.Error("stopped serving", "reason", why)
	}
	m.stopFollowing()
	m.stepDown()
	m.blocked.Store(&why) // The follower may have cleared blocked before it stopped.
	m.roundBlock = &why
	m.updateStatus(func(s *Status) {
		s.State = atollpb.NodeState_NODE_STATE_LOADING
		s.Note = why
		s.Quiesced = 0
	})
}

func (m *Member) shutdown() {
	m.saves.Close()
	m.lost.Close()
	m.stopFollowing()
	m.source.close()
	if r := m.leader.Load(); r != nil {
		r.end() // The streams are closed, so waiting replies can't be acknowledged any more.
	}
	m.background.Wait()
}

// Close closes the current store. If Run was called, it must have returned.
func (m *Member) Close() error {
	m.saves.Close() // Run may never have been called.
	if s := m.current.Load(); s != nil {
		return s.Close()
	}
	return nil
}
