package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/outage"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
)

// Config configures a Member. Every field except Lost, Joined, DirectConn, Replicated, TimeoutScale, and one of GroupID and
// JoinedGroup must be set.
type Config struct {
	FS          vfs.FS
	Dir         string        // The data directory, with generations/, checkpoints/, saves/ and CURRENT.
	GroupID     uint32        // The id of this node's replication group, if JoinedGroup is nil.
	JoinedGroup func() uint32 // Returns the id of this node's group, which is known once the node has joined.
	NodeID      string
	Incarnation string
	ClusterAddr string        // The address that this node registers with the metadata service.
	ClusterID   func() string // Returns "" until the node has joined a cluster.
	// BootID identifies the machine's current boot and the data directory. While it is unchanged, even writes that were
	// not fsynced are intact.
	BootID  string
	HadData bool // Whether NoteData was ever called. If so, a missing store is damage and not a first start.
	Views   *tenant.Views
	Options func(dir string) store.Options
	// Peers returns the group and its nodes, as this node received them when it joined. The result is used until the
	// node has a view that is at least as new.
	Peers func() Placement
	// Joined is closed once this process has joined, and Peers returns the answer. Nil means that it has joined before Run.
	Joined <-chan struct{}
	// NoteData durably records that the node has a store. It is called before the store is served.
	NoteData func() error
	// BeginEpoch asks the metadata service for a new epoch.
	BeginEpoch func(ctx context.Context, r *atollpb.BeginEpochRequest) error
	// Lease asks the metadata service to renew the primary's lease, and ChangeGroup asks it to change the in-sync set.
	// Both fill in the request's cluster id.
	Lease       func(ctx context.Context, r *atollpb.LeaseRequest) (confirmed bool, err error)
	ChangeGroup func(ctx context.Context, r *atollpb.ChangeGroupRequest) (*atollpb.ChangeGroupResponse, error)
	// Conn returns a shared connection to a cluster address. The Member doesn't close it.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// DirectConn returns a client that gives each stream a connection of its own. The log uses it from format version 6 on.
	DirectConn func(address string) grpc.ClientConnInterface
	// Replicated is called when a replica's acknowledgement may have ended the wait of `replicated` replies. It reports whether
	// any reply was waiting, and must not block.
	Replicated func() (awaited bool)
	// SentinelAddr is the address of this node's Sentinel port for clients, or "" if it has none.
	SentinelAddr string
	// BytesPerSecond limits the rate at which each snapshot is sent; 0 means no limit.
	BytesPerSecond int64
	// SnapshotIdle is how long an unused checkpoint is kept, so that a follower can resume its download.
	SnapshotIdle time.Duration
	// ComparePerSecond is how many bytes of rows the primary and its replicas compare per second; 0 turns comparison
	// off.
	ComparePerSecond int64
	// SavesKept is the number of requested saves to retain. The oldest is removed once a new one is complete.
	SavesKept int
	// AutoSavesEvery is the interval between scheduled saves; 0 turns them off. AutoSavesKept is the number to retain.
	AutoSavesEvery time.Duration
	AutoSavesKept  int
	// If nil, writes that a failover has lost are preserved only as a snapshot of all data, and not key by key.
	Lost *lost.Values
	// TimeoutScale multiplies the timeouts after which the member gives up on a slow peer.
	TimeoutScale rpc.TimeoutScale
	Now          func() time.Time
	Logger       *slog.Logger
}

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

	current atomic.Pointer[store.Store]
	number  uint64 // The number of the current store's directory. Only Run's goroutine and the follower use it.
	blocked atomic.Pointer[string]
	// uncommitted is set after a full sync, until its last entries are committed. It blocks the node whatever its role does to blocked.
	uncommitted atomic.Pointer[uncommittedSync]
	// starting is the reason for not serving data until the primary or the view has settled this node's role. blocked can point to it,
	// and it is recognized by its address.
	starting     string
	rolledBack   string     // The reason of blockIfRolledBack, which is also recognized by its address.
	roundBlock   *string    // The reason in blocked, if each round of Run decides it anew. Only Run's goroutine uses it.
	legacyNoted  legacyNote // The known content of legacyFile. Only Run's goroutine uses it.
	purged       purgedView // Only Run's goroutine uses it.
	unpurged     bool       // Whether the purge of a deleted namespace must be retried. Only Run's goroutine uses it.
	wasFenced    bool       // Whether this process has paused for a promotion of its region. Only Run's goroutine uses it.
	votes        voteStore
	leader       atomic.Pointer[leaderState] // Nil unless this node is the primary of a group with an in-sync set.
	roleMu       sync.Mutex                  // Held while a leaderState is being ended.
	stopping     context.Context             // Canceled by announceStop when the process is about to shut down.
	announceStop context.CancelFunc
	stopReserved atomic.Bool // The process may be stopped at any moment. Unlike stopping, this starts no switchover.
	source       *source
	pacing       pacing
	follow       *follower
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
	Quiesced uint64    // The revision of the promotion for which this primary has stopped writes, or 0.
}

// NewMember returns a Member. Call Open and then Run to start it.
func NewMember(c Config) *Member {
	m := &Member{cfg: c, disk: generation.Dir{FS: c.FS, Root: c.Dir}, starting: "this node's role in its group is not known yet"}
	m.rolledBack = job.ErrRolledBack.Error()
	began := time.Now()
	// The clock starts at 1, because 0 means "never".
	m.votes.disk, m.votes.clock = m.disk, func() time.Duration { return time.Since(began) + 1 }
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
	if mark := m.uncommitted.Load(); why == nil && mark != nil {
		return &mark.reason
	}
	return why
}

// BlockedError is BlockedReason as an error. It is job.ErrRolledBack if the node is a primary whose disk may be an older copy.
func (m *Member) BlockedError() error {
	switch why := m.BlockedReason(); why {
	case nil:
		return nil
	case &m.rolledBack:
		return job.ErrRolledBack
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
	if why := m.BlockedReason(); why != nil && st.State == atollpb.NodeState_NODE_STATE_SERVING {
		st.State, st.Note = atollpb.NodeState_NODE_STATE_LOADING, *why
	}
	return st
}

func (m *Member) updateStatus(f func(s *Status)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(&m.status)
}

func (m *Member) setState(state atollpb.NodeState, note string) {
	m.updateStatus(func(s *Status) { s.State, s.Note = state, note })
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
	n, err := m.disk.Current()
	if err != nil {
		return err
	}
	if n == 0 {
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
	s, err := store.Open(m.cfg.Options(m.disk.StorePath(n)))
	if err != nil {
		return err
	}
	m.number = n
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

// fatal reports whether err comes from this node's own files. The process must then exit, because continuing could do
// more damage.
func fatal(err error) bool {
	return errors.Is(err, store.ErrDamage) || errors.Is(err, store.ErrFormat) || errors.Is(err, errLocal)
}

// errLocal marks an error of this node's own files. Such errors are fatal.
var errLocal = errors.New("this node's data directory can't be used")

// localError wraps an error of this node's own files in errLocal. It returns nil if err is nil.
func localError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errLocal, err)
}

// spaceOrLocal wraps an error of this node's own files in errLocal, unless the disk is merely full. In that case the
// node continues to serve its data, and the operation is retried. It returns nil if err is nil.
func spaceOrLocal(err error) error {
	if diskfile.IsNoSpace(err) {
		return err
	}
	return localError(err)
}

// placement returns the newest known state of this node's group. The state comes from the view, unless the reply to the
// node's join request was newer.
func (m *Member) placement() Placement {
	v, p := m.cfg.Views.Current(), m.cfg.Peers()
	if v == nil || p.Group.GetModifiedRevision() > v.Revision() {
		return p
	}
	return Placement{Group: v.Group(m.GroupID()), Nodes: slices.Collect(v.Nodes()), Revision: p.Revision}
}

// newestGroup returns placement().Group, and allocates nothing.
func (m *Member) newestGroup() *atollpb.Group {
	v, joined := m.cfg.Views.Current(), m.cfg.Peers().Group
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
	p := m.placement()
	v := m.cfg.Views.Current()
	why := cmp.Or(m.expulsionReason(p, v), haltReason(p.Group))
	switch {
	case why != "":
		m.stopServing(why)
		// This node may have even more committed entries than the witness that has halted the group.
		if err := m.checkNotWitness(ctx, p.Group); !errors.Is(err, errWitness) {
			return err
		}
		return nil
	case m.roundBlock != nil: // An expulsion or a halt has ended, or blockIfRolledBack must look again.
		m.blocked.CompareAndSwap(m.roundBlock, &m.starting)
		m.roundBlock = nil
	}
	if frozen {
		return m.pauseForPromotion()
	}
	if r, ok := m.groupRecord(p, v); ok {
		return m.applyGroupRecord(ctx, p, r, v)
	}
	switch {
	case p.Group == nil || p.Group.GetPrimary() == "":
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "the group has no primary yet")
		return nil
	case p.Group.GetPrimary() == m.cfg.NodeID && (v == nil || v.Revision() < p.Group.GetModifiedRevision()):
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "waiting for the metadata")
		return nil
	case p.Group.GetPrimary() == m.cfg.NodeID:
		m.stopFollowing()
		return m.legacyLead(ctx, p.Group, v)
	}
	if m.stepDown() {
		m.cfg.Logger.Info("stopped being the primary", "primary", p.Group.GetPrimary(), "epoch", p.Group.GetEpoch())
	}
	m.updateStatus(func(s *Status) { s.Quiesced = 0 })
	m.startFollowing(ctx, p.Group.GetPrimary())
	return nil
}

// expulsionReason returns why this node no longer belongs to the cluster, or "" if it still does. Either the node was
// removed, or another data directory has joined under its id. An expelled node must not serve, because it might accept
// a revoked token: revocations no longer wait for it (guarantee P3).
func (m *Member) expulsionReason(p Placement, v *tenant.View) string {
	if p.Revision == 0 || v == nil || v.Revision() < p.Revision {
		return ""
	}
	switch n := v.Node(m.cfg.NodeID); {
	case n == nil:
		return "this node was removed from the cluster: restart it to join again"
	case n.GetIncarnation() != m.cfg.Incarnation:
		return "a process with a different data directory has joined the cluster under this node's id: stop one of the two processes"
	}
	return ""
}

// stopServing makes the node stop serving clients, following and leading.
func (m *Member) stopServing(why string) {
	if had := m.blocked.Swap(&why); had == nil || *had != why {
		m.cfg.Logger.Error("stopped serving", "reason", why)
	}
	m.stopFollowing()
	m.stepDown()
	m.blocked.Store(&why) // The follower may have cleared blocked before it stopped.
	m.roundBlock = &why
	m.updateStatus(func(s *Status) { s.State, s.Note, s.Quiesced = atollpb.NodeState_NODE_STATE_LOADING, why, 0 })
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
