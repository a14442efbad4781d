package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/generation"
	"github.com/atolldb/atoll/datanode/internal/save"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/outage"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
)

// Config is what a Member is made of; every field but Lost and TimeoutScale must be set.
type Config struct {
	FS          vfs.FS
	Dir         string // holds generations/, checkpoints/, saves/, CURRENT
	GroupID     uint32 // of the group that the node is in
	NodeID      string
	Incarnation string
	ClusterAddr string        // that the node registers
	ClusterID   func() string // empty before the node has joined
	BootID      string        // of the machine, and the directory's on it; with the same one, what a process left in the kernel is whole
	HadData     bool          // NoteData has been called: a missing store is damage, not a first start
	Views       *tenant.Views
	Options     func(dir string) store.Options
	// Peers is the placement that the node was told when it joined; it serves until there is a view.
	Peers func() Placement
	// NoteData is called when the node has a store, before it serves that; it must be durable on return.
	NoteData func() error
	// BeginEpoch asks the metadata service for a new epoch.
	BeginEpoch func(ctx context.Context, r *atollpb.BeginEpochRequest) error
	// Lease asks the metadata service to confirm an epoch, and ChangeGroup to change the in-sync set. They fill in the cluster's id.
	Lease       func(ctx context.Context, r *atollpb.LeaseRequest) (confirmed bool, err error)
	ChangeGroup func(ctx context.Context, r *atollpb.ChangeGroupRequest) (*atollpb.ChangeGroupResponse, error)
	// Conn returns a shared connection to a cluster address; the callee keeps it open.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// SentinelAddr is where clients reach this node's Sentinel port; empty: it has none.
	SentinelAddr string
	// BytesPerSecond bounds what one snapshot sends; 0 is no bound.
	BytesPerSecond int64
	// SnapshotIdle is how long a checkpoint waits for its follower to come back.
	SnapshotIdle time.Duration
	// ComparePerSecond is how many bytes of rows a primary and its replicas compare; 0: none.
	ComparePerSecond int64
	// SavesKept is how many saves stay: the oldest goes once a new one is whole.
	SavesKept int
	// AutoSavesEvery is how often the node makes a save by itself, 0: never; AutoSavesKept is how many of these stay.
	AutoSavesEvery time.Duration
	AutoSavesKept  int
	Lost           *lost.Values // nil: what only this node has is kept as saves alone
	// TimeoutScale multiplies the timeouts after which the member gives up on a slow peer.
	TimeoutScale rpc.TimeoutScale
	Now          func() time.Time
	Logger       *slog.Logger
}

// Placement is a group with the nodes in it.
type Placement struct {
	Group *atollpb.Group
	Nodes []*atollpb.Node
	// Revision is that of the node's last registration: a view at or above it contains the node.
	Revision uint64
}

// Member is this node's part in its group.
type Member struct {
	cfg  Config
	disk generation.Dir

	current atomic.Pointer[store.Store]
	number  uint64 // of the current generation; only Run's goroutine and the follower use it
	blocked atomic.Pointer[string]
	// starting is why a node serves nothing until its source, or the view, has said what it is.
	starting      string
	uncommitted   string     // why it shows nothing though a full sync is complete
	expelledBlock *string    // what leave has put into blocked; only Run's goroutine uses it
	legacyNoted   legacyNote // what legacyFile is known to hold; only Run's goroutine uses it
	purged        purgedView // only Run's goroutine uses it
	unpurged      bool       // a deleted namespace waits for its purge entry; only Run's goroutine uses it
	votes         voteStore
	leader        atomic.Pointer[leaderState] // nil: this node doesn't lead, or its group has no record
	roleMu        sync.Mutex                  // held while a leader state ends
	stopping      stopNotice
	source        *source
	follow        *follower
	silent        atomic.Pointer[string]                 // the primary that has said nothing for a while, though a stream to it is open
	roster        atomic.Pointer[[]*atollpb.RosterEntry] // of the last heartbeat that had one
	background    sync.WaitGroup                         // generations being closed behind
	fullSyncs     syncCounts
	saves         *save.Manager
	lost          *lost.Manager

	differences differences

	mu     sync.Mutex
	status Status
}

// Status is what INFO and the reports say about a member.
type Status struct {
	State    atollpb.NodeState
	Note     string
	Syncing  bool
	SourceUp bool
	Heard    time.Time // when the source was last heard
	CaughtUp time.Time // when this replica last had all of the source's log
	Quiesced uint64    // revision of the promotion that the node has quiesced for
}

// NewMember returns a member; Open and Run start it.
func NewMember(c Config) *Member {
	m := &Member{cfg: c, disk: generation.Dir{FS: c.FS, Root: c.Dir}, starting: "its place in the group is not known yet", uncommitted: "the group has yet to keep the last entries that the full sync has brought"}
	began := time.Now()
	m.votes.disk, m.votes.clock = m.disk, func() time.Duration { return time.Since(began) + 1 } // 0 is never
	m.status = Status{State: atollpb.NodeState_NODE_STATE_LOADING, Note: "starting"}
	m.source = newSource(m)
	m.saves = save.NewManager(save.Config{
		FS: c.FS, Dir: c.Dir, NodeID: c.NodeID, ClusterID: c.ClusterID, Views: c.Views, Options: c.Options,
		Store: m.Store, Blocked: func() bool { return m.Blocked() != nil }, Retain: c.SavesKept,
		ScheduleEvery: c.AutoSavesEvery, ScheduleRetain: c.AutoSavesKept, Now: c.Now, Logger: c.Logger,
	})
	m.lost = lost.NewManager(lost.Config{
		FS: c.FS, Dir: c.Dir, NodeID: c.NodeID, ClusterID: c.ClusterID, Views: c.Views, Options: c.Options,
		Store: m.Store, Primary: m.dialPrimary, Saves: m.saves, Values: c.Lost, Now: c.Now, Logger: c.Logger,
	})
	return m
}

// GroupID returns the id of the member's group.
func (m *Member) GroupID() uint32 { return m.cfg.GroupID }

// Store returns the generation being served, nil before there is one. It may be closed already: Enter
// tells.
func (m *Member) Store() *store.Store { return m.current.Load() }

// Blocked returns why the node must not serve what it holds, or nil.
func (m *Member) Blocked() *string { return m.blocked.Load() }

// Silent reports whether a node that leads this one has said nothing for a while, as one does that stands still or is cut off.
func (m *Member) Silent(primary string) bool {
	silent := m.silent.Load()
	return silent != nil && *silent == primary
}

// Status returns the member's state. A node that answers LOADING to every command doesn't say that it serves.
func (m *Member) Status() Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.status
	if why := m.blocked.Load(); why != nil && st.State == atollpb.NodeState_NODE_STATE_SERVING {
		st.State, st.Note = atollpb.NodeState_NODE_STATE_LOADING, *why
	}
	return st
}

func (m *Member) update(f func(s *Status)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(&m.status)
}

func (m *Member) setState(state atollpb.NodeState, note string) {
	m.update(func(s *Status) { s.State, s.Note = state, note })
}

// Open opens the generation that the node was serving, if it has one.
func (m *Member) Open() error {
	if err := m.disk.Prepare(); err != nil {
		return fmt.Errorf("prepare %s: %w", m.cfg.Dir, err)
	}
	if err := m.saves.Recover(); err != nil {
		return fmt.Errorf("look at the saves: %w", err)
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
	if !m.cfg.HadData { // the last process ended between the two
		if err := m.cfg.NoteData(); err != nil {
			return err
		}
	}
	s, err := store.Open(m.cfg.Options(m.disk.Generation(n)))
	if err != nil {
		return err
	}
	m.number = n
	m.blocked.Store(&m.starting)
	m.current.Store(s)
	if err := errors.Join(m.legacyForgetBoot(s), m.votes.open(&m.cfg, s.Log().State().Torn)); err != nil {
		return err
	}
	if m.votes.vote.Source.Node == m.cfg.NodeID { // it has led, and shows what it has shown then
		s.KeptBy(demotedWaiter{s, m.cfg.TimeoutScale})
	}
	return m.sweepGenerations()
}

// sweepGenerations removes what is neither current nor a sync that can go on.
func (m *Member) sweepGenerations() error {
	list, err := m.disk.List()
	for _, n := range list {
		if n < m.number {
			err = errors.Join(err, m.disk.Remove(n))
		}
	}
	return err
}

// makeCurrent points CURRENT at a generation, and then notes that the node has data: in this order, so
// that a process killed between the two finds its store.
func (m *Member) makeCurrent(n uint64) error {
	if err := m.disk.SetCurrent(n); err != nil {
		return spaceOrLocal(err)
	}
	if err := m.cfg.NoteData(); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	return nil
}

// The pause after a step towards a role that failed; it doubles.
const (
	retryMin = 50 * time.Millisecond
	retryMax = 2 * time.Second
)

// Run makes the node what the view says it is, until ctx ends. It returns an error when the node's
// data can't be used.
func (m *Member) Run(ctx context.Context) error {
	defer m.shutdown()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // before shutdown, which waits for what lives as long as ctx
	m.background.Go(func() { m.source.janitor(ctx) })
	m.background.Go(func() { m.saves.RunSchedule(ctx) })
	m.background.Go(func() { (&comparer{m: m}).run(ctx, m.cfg.ComparePerSecond) })
	backoff := retry.Backoff{Min: retryMin, Max: retryMax}
	var failing outage.Teller
	for {
		changed := m.cfg.Views.Changed()
		var again <-chan time.Time
		if err := m.reconcileRole(ctx); err != nil {
			if fatal(err) {
				return err
			}
			pause := backoff.Next()
			if tell, times := failing.Failed(time.Now(), err.Error()); tell {
				m.cfg.Logger.Warn("can't take up the role yet", "err", err, "times", times, "retry_in", pause)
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
		case <-again:
		case err := <-m.followerDone():
			m.follow = nil
			if fatal(err) {
				return err
			}
		}
	}
}

// fatal says that the node's own disk is the trouble: going on would make it worse.
func fatal(err error) bool {
	return errors.Is(err, store.ErrDamage) || errors.Is(err, store.ErrFormat) || errors.Is(err, errLocal)
}

// errLocal marks errors of the node's own files.
var errLocal = errors.New("this node's data directory can't be used")

// spaceOrLocal marks an error of the node's own files, unless the disk is only full: a sync goes on when
// there is room again, and the node serves what it has meanwhile.
func spaceOrLocal(err error) error {
	if diskfile.IsNoSpace(err) {
		return err
	}
	return fmt.Errorf("%w: %w", errLocal, err)
}

// placement returns the newest that the node knows of its group: the view's, unless the metadata service
// has told it of a later change when it joined.
func (m *Member) placement() Placement {
	v, p := m.cfg.Views.Current(), m.cfg.Peers()
	if v == nil || p.Group.GetModifiedRevision() > v.Revision() {
		return p
	}
	p = Placement{Group: v.Group(m.cfg.GroupID), Revision: p.Revision}
	for n := range v.Nodes() {
		p.Nodes = append(p.Nodes, n)
	}
	return p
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
	p := m.placement()
	v := m.cfg.Views.Current()
	why := m.expulsionReason(p, v)
	switch {
	case why != "":
		m.stopServing(why)
		return nil
	case m.expelledBlock != nil: // and is counted on again
		m.blocked.CompareAndSwap(m.expelledBlock, &m.starting)
		m.expelledBlock = nil
	}
	if r, ok := m.recordOf(p, v); ok {
		return m.applyRecord(ctx, p, r, v)
	}
	switch {
	case p.Group == nil || p.Group.GetPrimary() == "":
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "the group has no primary yet")
		return nil
	case p.Group.GetPrimary() == m.cfg.NodeID && (v == nil || v.Revision() < p.Group.GetModifiedRevision()):
		m.setState(atollpb.NodeState_NODE_STATE_LOADING, "waiting for the view")
		return nil
	case p.Group.GetPrimary() == m.cfg.NodeID:
		m.stopFollowing()
		return m.legacyLead(ctx, p.Group, v)
	}
	if m.stepDown() {
		m.cfg.Logger.Info("stopped being the primary", "primary", p.Group.GetPrimary(), "epoch", p.Group.GetEpoch())
	}
	m.update(func(s *Status) { s.Quiesced = 0 })
	m.startFollowing(ctx, p.Group.GetPrimary())
	return nil
}

// expulsionReason says why the cluster no longer counts on this node, empty if it does: it was removed, or its
// place was given to another disk. Changes of the namespaces don't wait for it any more, so it must not
// serve (P3).
func (m *Member) expulsionReason(p Placement, v *tenant.View) string {
	if p.Revision == 0 || v == nil || v.Revision() < p.Revision {
		return ""
	}
	switch n := v.Node(m.cfg.NodeID); {
	case n == nil:
		return "this node was removed from the cluster: restart it to join again"
	case n.GetIncarnation() != m.cfg.Incarnation:
		return "another disk has joined as this node: stop one of the two"
	}
	return ""
}

// stopServing ends serving and following.
func (m *Member) stopServing(why string) {
	if had := m.blocked.Swap(&why); had == nil || *had != why {
		m.cfg.Logger.Error("serving nothing any more", "reason", why)
	}
	m.stopFollowing()
	m.stepDown()
	m.blocked.Store(&why) // the follower may have cleared it
	m.expelledBlock = &why
	m.update(func(s *Status) { s.State, s.Note, s.Quiesced = atollpb.NodeState_NODE_STATE_LOADING, why, 0 })
}

func (m *Member) shutdown() {
	m.saves.Close()
	m.lost.Close()
	m.stopFollowing()
	m.source.close()
	if r := m.leader.Load(); r != nil {
		r.end() // no member answers any more
	}
	m.background.Wait()
}

// Close closes the generation. Run has returned before.
func (m *Member) Close() error {
	m.saves.Close() // Run may never have been called
	if s := m.current.Load(); s != nil {
		return s.Close()
	}
	return nil
}
