package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/ident"
)

// A promotion begins a new Raft log, because the old one has no majority that could change its voters. Each node moves to the new log by
// itself, and starts there from a snapshot. It has never voted or acknowledged anything in that log, so any of the log's snapshots is a safe
// start, even for a voter.
//
// The process keeps running: it may also be a data node, and may have no supervisor. Only the Raft instance is replaced, in these steps:
//
//  1. Shut Raft down. The node is fenced already.
//  2. Write the former state to abandonedDir.
//  3. Store the snapshot in stagedDir. This is the commit point: after a crash, the node starts fenced in the old log if the snapshot is
//     missing, and otherwise continues with step 4.
//  4. Empty the log, remove the fence, and move the snapshot into place. The move comes last, and all before it can be repeated.
//  5. Start Raft.
//
// A node's term never decreases, because the controllers and readyTerm identify a leadership by its term alone.
const stagedDir = "staged"

// FirstSnapshot returns Raft's description of the first state of a promoted lineage. It depends on nothing else, so that all nodes begin
// the same log.
func FirstSnapshot(state *raftfsm.State) *raft.SnapshotMeta {
	// The revision is far above the old log's terms, so a returning node's term causes no election.
	meta := &raft.SnapshotMeta{Index: state.Revision(), Term: state.Revision(), ConfigurationIndex: state.Revision()}
	cluster := state.Cluster()
	for _, node := range cluster.MetadataNodes {
		server := raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(node.Id), Address: raft.ServerAddress(node.ClusterAddr)}
		if region.Of(cluster, node.Region) == region.Active(cluster) {
			server.Suffrage = raft.Voter
		}
		meta.Configuration.Servers = append(meta.Configuration.Servers, server)
	}
	return meta
}

// Joiner describes this node for another node's OpenSnapshot.
func (n *Node) Joiner() *atollpb.AddVoterRequest {
	return &atollpb.AddVoterRequest{NodeId: n.config.NodeID, Incarnation: n.incarnation, ClusterAddr: n.config.ClusterAddr, Region: n.config.Region}
}

// OpenSnapshot opens Raft's newest snapshot, for a node that is moving to this log. It refuses a node whose id or address belongs to
// another directory here, since Raft would count it in that directory's place.
func (n *Node) OpenSnapshot(joiner *atollpb.AddVoterRequest) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if refusal := raftfsm.CheckMetadataNode(n.Committed().Cluster(), recordOf(joiner)); refusal != nil {
		return nil, nil, fmt.Errorf("%w. If that directory is lost, run atoll meta remove in the promoted region", refusal)
	}
	list, err := n.snapshots.List()
	if err != nil {
		return nil, nil, err
	}
	if len(list) == 0 {
		return nil, nil, errors.New("the node has no raft snapshot")
	}
	return n.snapshots.Open(list[0].ID)
}

// checkPromoted returns an error unless a state belongs to a Raft log that a promotion of this cluster began.
func (n *Node) checkPromoted(state *raftfsm.State) error {
	if state.Cluster().GetClusterId() != n.ClusterID() {
		return fmt.Errorf("the promoted metadata %w", ErrForeign)
	}
	logID := lineage.RaftLogID(state.Cluster())
	if logID != state.Claim().PromotionId || ident.Check(logID) != nil {
		return fmt.Errorf("raft log %q didn't begin with a promotion", logID)
	}
	return nil
}

// Adopt moves this node to the Raft log of its Successor, given one of that log's snapshots. After an error the node stays fenced, and
// the call can be repeated. It must not run concurrently with Close.
func (n *Node) Adopt(meta *raft.SnapshotMeta, state *raftfsm.State) error {
	if err := errors.Join(n.stopError(), n.checkPromoted(state)); err != nil {
		return err
	}
	n.fence.mu.Lock()
	defer n.fence.mu.Unlock()
	claim := state.Claim()
	if claim.PromotionId != n.Successor().GetPromotionId() || !lineage.Promoted(claim, n.newestKnownState().Claim()) {
		return fmt.Errorf("raft log %s doesn't succeed this node's", claim.PromotionId)
	}
	if !n.fence.staged.Load() {
		n.retireRaft()
		if err := n.keepFormerState(); err != nil {
			return fmt.Errorf("keep the metadata from before the promotion: %w", err)
		}
		if err := n.stage(meta, state); err != nil {
			return fmt.Errorf("store the promoted metadata: %w", err)
		}
		n.fence.staged.Store(true)
	}
	if _, err := n.installStaged(n.logs); err != nil {
		return err
	}
	if err := n.restartRaft(); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.liftFence()
	n.log.Warn("the metadata node continues in the promoted history", "active_region", region.Active(state.Cluster()), "revision", state.Revision())
	return nil
}

// retireRaft shuts the fenced Raft instance down. It first waits for the calls in progress, some of which Raft would never answer
// afterwards. They end when a leader notices that it has no connections.
func (n *Node) retireRaft() {
	n.updateConnections()
	n.voterMu.Lock()
	defer n.voterMu.Unlock()
	deadline := time.Now().Add(closeWait)
	for n.awaited.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(retryWait)
	}
	_ = n.raft.Shutdown().Error() // This never fails.
	n.store.raftRunning.Store(false)
}

func (n *Node) stage(meta *raft.SnapshotMeta, state *raftfsm.State) error {
	return n.writeIn(stagedDir, func(dir string) error {
		// An earlier call may have left a part of a snapshot, or a whole one.
		if err := n.config.Machine.RemoveAll(filepath.Join(dir, snapshotsDir)); err != nil {
			return err
		}
		snapshots, err := openSnapshots(n.config.Machine, dir, newRaftLogger(n.log))
		if err != nil {
			return err
		}
		sink, err := snapshots.Create(raft.SnapshotVersionMax, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, n.transport)
		if err != nil {
			return err
		}
		return snapshot{state}.Persist(sink)
	})
}

// stagedSnapshot returns the snapshot of an unfinished replacement. Its index is 0 if there is none.
func stagedSnapshot(m machine.Machine, dir string) (restorable, error) {
	staged, err := newestSnapshot(m, filepath.Join(dir, stagedDir, snapshotsDir, snapshotsDir))
	if err := errors.Join(err, staged.broken); err != nil {
		return staged, fmt.Errorf("read the promoted metadata in %s: %w", filepath.Join(dir, stagedDir), err)
	}
	return staged, nil
}

// installStaged is step 4. It does nothing unless a snapshot is staged.
func (n *Node) installStaged(logs raft.LogStore) (installed bool, err error) {
	m := n.config.Machine
	dir := n.config.Dir
	staged, err := stagedSnapshot(m, dir)
	if err != nil || staged.index == 0 {
		return false, err
	}
	from := filepath.Join(dir, stagedDir, snapshotsDir)
	to := filepath.Join(dir, snapshotsDir)
	for _, step := range []func() error{
		// A crash may have come before the snapshot's directories were durable.
		func() error { return syncDirs(m, filepath.Join(from, snapshotsDir), from, filepath.Dir(from), dir) },
		func() error { return emptyLog(logs) },
		func() error { return raiseTerm(checkedStable{n.store}, staged.term) },
		func() error { return m.RemoveAll(filepath.Join(dir, promotionDir)) },
		func() error { return m.RemoveAll(to) },
		func() error { return syncDirs(m, dir) },
		func() error { return m.Rename(from, to) },
	} {
		if err := step(); err != nil {
			return false, fmt.Errorf("replace the raft log: %w", err)
		}
	}
	return true, nil
}

// removeStagedDir makes the end of step 4 durable. Otherwise a power cut could repeat that step, and empty the new log.
func (n *Node) removeStagedDir() error {
	m := n.config.Machine
	dir := filepath.Join(n.config.Dir, stagedDir)
	err := syncDirs(m, dir, n.config.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return m.RemoveAll(dir)
}

func syncDirs(m machine.Machine, dirs ...string) error {
	for _, dir := range dirs {
		if err := atomicfile.SyncDirOn(m, dir); err != nil {
			return err
		}
	}
	return nil
}

func emptyLog(logs raft.LogStore) error {
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	return logs.DeleteRange(0, last)
}

func (n *Node) restartRaft() error {
	if err := errors.Join(n.removeStagedDir(), raiseTerm(checkedStable{n.store}, 0)); err != nil {
		return err
	}
	n.silent.Clear()
	if err := n.startRaft(n.config.raftConfig(n.timing), checkedStable{n.store}, namedSnapshots{n.snapshots}); err != nil {
		n.fail(err) // The state machine may have been restored already.
		return err
	}
	n.store.raftRunning.Store(true)
	n.store.refused.Store(false)
	n.raft.RegisterObserver(n.observer)
	return nil
}

// liftFence lets the node take part in the new log, unless it has meanwhile heard of a later promotion.
func (n *Node) liftFence() {
	n.adaptor.branch.atStart.Store(nil)
	n.adaptor.branch.rival.Store(nil)
	n.adaptor.branch.leaderRevision.Store(0)
	n.salvaged.Store(nil)
	n.fence.stored.Store(nil)
	n.fence.staged.Store(false)
	n.fence.successorMu.Lock()
	if !lineage.Promoted(n.Successor(), n.State().Claim()) {
		n.fence.successor.Store(nil)
	}
	n.fence.successorMu.Unlock()
	n.updateConnections()
}

// joinPromotedLog asks for admission if no leader of a promoted log has contacted this node yet. The node may have joined on the old
// branch, and Config.Join may name only nodes of its own region.
func (n *Node) joinPromotedLog(ctx context.Context) error {
	claim := n.fsm.State().Claim()
	if _, _, hasLeader := n.Leader(); hasLeader || claim.GetPromotionId() == "" {
		return nil
	}
	last, err := n.logs.LastIndex()
	if err != nil || last > 0 {
		return err
	}
	var addrs []string
	for _, server := range n.raftVoters() {
		if string(server.ID) != n.config.NodeID {
			addrs = append(addrs, string(server.Address))
		} else if string(server.Address) == n.config.ClusterAddr {
			return nil // An election is due.
		}
	}
	_, err = n.requestJoinFromAny(ctx, addrs)
	return err
}
