package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/raftfsm"
)

// Node is one metadata node.
type Node struct {
	config    Config
	log       *slog.Logger
	fsm       *raftfsm.FSM
	adaptor   *adaptor
	raft      raftInstance
	snapshots machineSnapshots
	store     *disk
	logs      gapless // The Raft log store, with a cache in front.
	transport *raft.NetworkTransport
	stream    *stream
	peers     *Peers
	observer  *raft.Observer
	timing    Timing // As chosen at the start.
	observed  chan raft.Observation
	silent    sync.Map // Followers that don't answer this leader. Maps a node id to a silence value.

	health    diskHealth
	withdrawn atomic.Bool  // See runWithdrawal.
	awaited   atomic.Int64 // The number of calls by awaitRaft that Raft has not answered yet.

	fence    fenceState
	salvaged atomic.Pointer[Salvaged] // The last result of Salvaged.

	clusterID   atomic.Pointer[string] // empty until a joining node knows it
	incarnation string                 // identifies the directory; never changes
	proposals   chan struct{}          // one slot per waiting proposal

	identityMu sync.Mutex
	identity   identity // guarded by identityMu once the node has started

	barrierMu sync.Mutex
	barrier   *termBarrier  // nil unless a barrier is pending
	readyTerm atomic.Uint64 // the last term in which this node, as leader, applied all earlier entries

	voterMu sync.Mutex // serialises changes to the set of voters

	stopping     atomic.Bool // The process is about to shut down.
	stopReserved atomic.Bool // The process may be stopped at any moment.
	admitted     bool        // A leader has accepted this directory as a voter since the node started. Only Run uses it.

	leaderMu      sync.Mutex
	leaderChanged chan struct{}

	failed    chan struct{} // closed when the node stops after a fatal error
	closing   chan struct{} // closed when Close begins
	closeMu   sync.RWMutex  // Keeps startRaftCall from starting a goroutine once Close has begun.
	failure   atomic.Pointer[error]
	once      sync.Once
	wg        sync.WaitGroup
	raftCalls sync.WaitGroup // calls into Raft that have not returned yet
}

// Open opens the directory and starts Raft. A new directory is bootstrapped when config has no Join;
// Run does the rest. It fails with ErrForeign on a directory of another node, and with ErrTaken on a copy of a running node's.
func Open(config Config) (*Node, error) {
	fsm, err := raftfsm.New()
	if err != nil {
		return nil, err
	}
	id, err := openIdentity(&config)
	if err != nil {
		return nil, err
	}
	n := &Node{
		config: config, log: config.Log, fsm: fsm, identity: id, incarnation: id.Incarnation, peers: NewPeers(config.DialOptions...),
		proposals: make(chan struct{}, proposalsMax), leaderChanged: make(chan struct{}),
		failed: make(chan struct{}), closing: make(chan struct{}), observed: make(chan raft.Observation, 16),
	}
	n.clusterID.Store(&id.ClusterID)
	n.adaptor = &adaptor{fsm: fsm, restored: n.onSnapshotRestored, fatal: n.fail, applied: make(chan struct{})}
	if err := n.start(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// raftTiming chooses Raft's timeouts.
func (n *Node) raftTiming() Timing {
	switch {
	case n.config.Timing != nil:
		return *n.config.Timing
	case !n.isLoneFounder():
		return clusterTiming().scaled(n.config.TimeoutScale)
	}
	return fastTiming().scaled(n.config.TimeoutScale)
}

func (n *Node) start() error {
	n.timing = n.raftTiming()
	rc := n.config.raftConfig(n.timing)
	has, err := n.openStores(rc)
	if err != nil {
		return err
	}
	store := n.store
	snapshots := n.snapshots
	admitPeers := n.openTransport(rc)
	defer admitPeers()
	cached, err := raft.NewLogCache(1024, monitoredLog{checkedLog{store}, &n.health})
	if err != nil {
		return fmt.Errorf("make raft log cache: %w", err)
	}
	n.logs = gapless{cached}
	newest, err := n.checkLogGaps(has, snapshots)
	if err != nil {
		return err
	}
	if err := n.logs.dropObsolete(has, newest); err != nil {
		return err
	}
	n.adaptor.loaded = loadedSnapshot{newest.id, newest.fsm.State()}
	n.loadCommitted(newest)
	stable := checkedStable{store}
	existing, err := raft.HasExistingState(n.logs, stable, snapshots)
	if err != nil {
		return fmt.Errorf("read raft state: %w", err)
	}
	if !existing && !n.identity.Joined {
		if err := raft.BootstrapCluster(rc, n.logs, stable, snapshots, n.transport, n.singleVoterConfig()); err != nil {
			return fmt.Errorf("bootstrap raft: %w", err)
		}
	}
	if err := raiseTerm(stable, 0); err != nil {
		return err
	}
	n.wg.Go(n.runCommittedNotes)
	n.stream.dialGate.Lock()
	defer n.stream.dialGate.Unlock()
	if err := n.startRaft(rc, stable, namedSnapshots{snapshots}); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	store.raftRunning.Store(true)
	n.registerObserver()
	if existing && n.LogID() == "" { // The node stopped right after it had joined, so only its short log has the id.
		_, _ = n.Salvaged() // A log without the cluster's record fits every lineage.
	}
	admitPeers()
	if existing { // A new node has no certificate to ask with.
		if err := n.checkNotClone(context.Background()); err != nil {
			n.stream.setDisconnected(true)
			return err
		}
	}
	n.startBackgroundTasks()
	return nil
}

// openStores opens the log and the snapshots, and returns the indexes that the log contains.
func (n *Node) openStores(rc *raft.Config) (indexRanges, error) {
	store, has, err := openStore(n.config.Machine, n.config.Dir)
	if err != nil {
		return nil, err
	}
	n.store = store
	n.health.limit = cmp.Or(n.config.StallMax, n.config.TimeoutScale.Scale(defaultStallMax))
	store.operations = &n.health.operations
	store.fatal = n.fail
	replaced, err := n.loadFence()
	if err != nil {
		return nil, err
	}
	if replaced {
		has = nil
	}
	n.snapshots, err = openSnapshots(n.config.Machine, n.config.Dir, rc.Logger)
	if err != nil {
		return nil, fmt.Errorf("open raft snapshots: %w", err)
	}
	n.snapshots.path.operations = &n.health.operations
	return has, nil
}

// openTransport holds back handshakes until admitPeers is called. A node that doesn't know its log's id yet would accept the leader of a
// promoted region, whose snapshot would replace this node's metadata without a backup.
func (n *Node) openTransport(rc *raft.Config) (admitPeers func()) {
	logIDKnown := make(chan struct{})
	n.stream = newStream(n.config.Listener, n.config.ClusterAddr, n.ClusterID)
	n.stream.lineageID = func() string {
		<-logIDKnown
		return n.LogID()
	}
	n.stream.scale = n.config.TimeoutScale
	n.stream.setDisconnected(n.isWithdrawn())
	n.stream.nodeID = n.config.NodeID
	n.stream.voters = n.votersIfLeader
	if n.config.DialRaft != nil {
		n.stream.connect = n.config.DialRaft
	}
	n.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.stream, MaxPool: 3, MaxRPCsInFlight: 1, Timeout: peerWait, Logger: rc.Logger,
		MsgpackUseNewTimeFormat: true,
	})
	return sync.OnceFunc(func() { close(logIDKnown) })
}

func (n *Node) registerObserver() {
	n.observer = raft.NewObserver(n.observed, false, func(o *raft.Observation) bool {
		switch of := o.Data.(type) {
		case raft.LeaderObservation:
			return true
		case raft.RaftState:
			n.silent.Clear()
			return true
		case raft.FailedHeartbeatObservation:
			n.silent.Store(string(of.PeerID), silence{of.LastContact, time.Now()})
		case raft.ResumedHeartbeatObservation:
			n.silent.Delete(string(of.PeerID))
		case raft.PeerObservation: // a peer was added or removed
			n.silent.Delete(string(of.Peer.ID))
		}
		return false
	})
	n.raft.RegisterObserver(n.observer)
}

// startBackgroundTasks starts the goroutines that run until Close.
func (n *Node) startBackgroundTasks() {
	ctx, cancel := context.WithCancel(context.Background())
	n.wg.Go(func() {
		<-n.closing
		cancel()
	})
	n.wg.Go(n.observeRaft)
	n.wg.Go(n.runEarlyElection)
	n.wg.Go(n.runDiskReserve)
	n.wg.Go(n.watchLogFile)
	n.wg.Go(func() { n.monitorDisk(ctx) })
	n.wg.Go(func() { n.runWithdrawal(ctx) })
	n.wg.Go(func() { n.runConnectionWarmer(ctx) })
	n.wg.Go(func() {
		if err := n.watchForClone(ctx); err != nil {
			n.stream.setDisconnected(true)
			n.fail(err)
		}
	})
}

// startRaft starts Raft. If the timeouts are lengthened by TimeoutScale, the only voter of a cluster starts an election
// at once. It has no other leader to wait for, and each start would otherwise take seconds.
func (n *Node) startRaft(rc *raft.Config, stable raft.StableStore, snapshots raft.SnapshotStore) error {
	guarded := n.guardBranch(retryingTransport{pinnedTransport{n.transport}}, stable, snapshots)
	transport := &distantTransport{nonVoterTransport: nonVoterTransport{guarded}}
	instance, err := raft.NewRaft(rc, n.adaptor, n.logs, stable, snapshots, transport)
	if err != nil {
		return err
	}
	n.raft.Store(instance)
	if n.hasNonVoters() && n.isOnlyVoter() { // It has the longer timeouts of a cluster.
		return n.startElectionNow()
	}
	if n.config.TimeoutScale > 1 && n.isLoneFounder() {
		return n.startElectionNow()
	}
	return nil
}

// isLoneFounder reports whether the identity file says that this node has founded its cluster, and is the only metadata node.
func (n *Node) isLoneFounder() bool {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	return n.identity.Voters <= 1 && !n.identity.Joined
}

// raiseTerm raises the current term to at least floor. It always writes, to find out whether the store is writable. Raft makes the same
// write when it starts, but panics if the write fails.
func raiseTerm(stable checkedStable, floor uint64) error {
	term, err := stable.GetUint64([]byte(termKey))
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return fmt.Errorf("read raft's term: %w", err)
	}
	if err := stable.SetUint64([]byte(termKey), max(term, floor)); err != nil {
		return fmt.Errorf("store raft's term: %w", err)
	}
	return nil
}

// checkLogGaps returns the newest readable snapshot, and fails if the log doesn't continue from it. Raft skips
// snapshots that it can't read, and would then apply the log to an older or an empty state.
func (n *Node) checkLogGaps(has indexRanges, snapshots raft.SnapshotStore) (newest restorable, err error) {
	list, err := snapshots.List()
	if err != nil {
		return newest, fmt.Errorf("list raft snapshots: %w", err)
	}
	for _, m := range list { // the directory name must agree with the snapshot's term and index
		if !strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index)) {
			return newest, fmt.Errorf("%w: snapshot %s has an invalid term or index: term %d, index %d", ErrDamage, m.ID, m.Term, m.Index)
		}
	}
	if newest, err = newestSnapshot(n.config.Machine, filepath.Join(n.config.Dir, snapshotsDir, snapshotsDir)); err != nil {
		return newest, err
	}
	if err := has.checkContiguous(newest.index); err != nil {
		return newest, errors.Join(err, newest.broken)
	}
	return newest, nil
}

// observeRaft consumes Raft's observations, and closes the channel of LeaderChanged at each change of leadership.
func (n *Node) observeRaft() {
	for range n.observed {
		n.announceLeaderChange()
	}
}

func (n *Node) announceLeaderChange() {
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	close(n.leaderChanged)
	n.leaderChanged = make(chan struct{})
}

// LeaderChanged returns a channel that closes when the leader, or this node's role, changes.
func (n *Node) LeaderChanged() <-chan struct{} {
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	return n.leaderChanged
}

// Close stops the node. It first takes a snapshot if that would noticeably speed up the next start. It must be called
// only once.
func (n *Node) Close() error {
	n.closeMu.Lock()
	close(n.closing)
	n.closeMu.Unlock()
	var err error
	if n.raft.Load() != nil {
		if err = n.stopRaft(); errors.Is(err, ErrStopped) {
			return err
		}
	}
	close(n.observed)
	if n.transport != nil {
		err = errors.Join(err, n.transport.Close())
	}
	err = errors.Join(err, n.peers.Close())
	n.wg.Wait()
	if n.store != nil {
		err = errors.Join(err, n.store.Close())
	}
	return err
}

// stopRaft shuts Raft down. If the node or its disk has failed and the shutdown hangs, it gives up and returns ErrStopped.
func (n *Node) stopRaft() error {
	failed := n.failure.Load() != nil || n.health.fault() != nil
	if !failed && n.raft.AppliedIndex() > n.lastSnapshotIndex()+closeSnapshotMin {
		if err := n.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			n.log.Warn("no snapshot at shutdown", "err", err)
		}
	}
	answered := make(chan struct{})
	go func() { n.raftCalls.Wait(); close(answered) }() // leaks if Raft never answers
	select {
	case <-answered:
	case <-time.After(closeWait):
	}
	n.raft.DeregisterObserver(n.observer)
	down := make(chan error, 1)
	go func() { down <- n.raft.Shutdown().Error() }() // leaks if the disk hangs
	if !failed {
		return <-down
	}
	select {
	case err := <-down:
		return err
	case <-time.After(closeWait):
		return fmt.Errorf("shut raft down: %w", ErrStopped)
	}
}

// lastSnapshotIndex returns the index of the newest snapshot, or 0 if it is unknown.
func (n *Node) lastSnapshotIndex() uint64 {
	index, _ := strconv.ParseUint(n.raft.Stats()["last_snapshot_index"], 10, 64)
	return index
}

// fail stops the node permanently. Run returns the error that was passed to the first call of fail.
func (n *Node) fail(err error) {
	n.once.Do(func() {
		n.failure.Store(&err)
		n.log.Error("metadata node stops", "err", err)
		close(n.failed)
	})
}

// stopError returns ErrStopped, joined with the cause if there is one, once the node has failed or Close has begun.
func (n *Node) stopError() error {
	if err := n.failure.Load(); err != nil {
		return errors.Join(ErrStopped, *err)
	}
	select {
	case <-n.closing:
		return ErrStopped
	default:
		return nil
	}
}

// startRaftCall runs f, which calls Raft and waits for the future, in a new goroutine. It returns false without running f once
// Close has begun. Close waits for these goroutines before it shuts Raft down, because Raft never resolves some futures
// after its shutdown.
func (n *Node) startRaftCall(f func()) bool {
	n.closeMu.RLock()
	defer n.closeMu.RUnlock()
	select {
	case <-n.closing:
		return false
	default:
		n.raftCalls.Go(f)
		return true
	}
}

// ClusterID returns the cluster's id; empty until a joining node knows it.
func (n *Node) ClusterID() string { return *n.clusterID.Load() }

// NodeID returns this node's id.
func (n *Node) NodeID() string { return n.config.NodeID }

// State returns this node's newest state, which may be behind the cluster's.
func (n *Node) State() *raftfsm.State { return n.fsm.State() }

// Feed returns the recent changes of State.
func (n *Node) Feed() *raftfsm.Feed { return n.fsm.Feed() }

// Peers returns the connections to other metadata nodes.
func (n *Node) Peers() *Peers { return n.peers }

// lineageID returns the id of the lineage that this node's Raft log belongs to, or "" if it is unknown. A restore from
// a backup starts a new lineage. It also works before the state has been loaded.
func (n *Node) lineageID() string {
	if cluster := n.fsm.State().Cluster(); cluster != nil {
		return lineage.RaftLogID(cluster)
	}
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	return n.identity.LineageID
}

// updateIdentity applies change to the identity, and writes the identity file if anything has changed.
func (n *Node) updateIdentity(change func(*identity)) error {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	next := n.identity
	change(&next)
	if next == n.identity {
		return nil
	}
	err := next.save(n.config.Machine, n.config.Dir)
	if isDiskFull(err) && n.store.releaseReserve() {
		err = next.save(n.config.Machine, n.config.Dir)
	}
	if err != nil {
		return fmt.Errorf("write metadata identity: %w", err)
	}
	n.identity = next
	n.clusterID.Store(&next.ClusterID)
	return nil
}

// WaitApplied blocks until this node has applied the Raft log up to the given revision. It returns ErrStopped once Close has begun.
func (n *Node) WaitApplied(ctx context.Context, revision uint64) error {
	return n.adaptor.waitApplied(ctx, revision, n.closing)
}
