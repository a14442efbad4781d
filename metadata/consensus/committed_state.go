package consensus

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Raft doesn't store its commit index, so a restarted follower lets any leader overwrite its log. That is safe only if the
// other voters have kept their disks. So a node notes its revision in a file, and rebuilds that state when it starts. The note
// is a lower bound: if it is missing, old or damaged, the node merely defends fewer entries.
const (
	committedFile      = "committed" // The revision and the id of its segment, 8 bytes each.
	committedBytes     = 16
	committedSyncEvery = time.Second

	abandonedDir = "abandoned" // The states that recoveries and promotions have replaced, as metadata backups.
)

// branchState is what a node knows about its branch of the metadata, apart from the state machine.
type branchState struct {
	atStart        atomic.Pointer[raftfsm.State] // The noted state, until the state machine has reached it.
	leaderRevision atomic.Uint64                 // From the last request of a leader.
	rival          atomic.Pointer[lineage.Claim] // The last leader or candidate that had another branch.
}

// Committed returns the newest state that this node knows to be committed. After a start it can be ahead of State.
func (n *Node) Committed() *raftfsm.State {
	noted := n.adaptor.branch.atStart.Load()
	state := n.fsm.State()
	if noted == nil {
		return state
	}
	if noted.Revision() > state.Revision() {
		return noted
	}
	n.adaptor.branch.atStart.Store(nil)
	return state
}

// ClaimOf returns this node's claim for one of its states, or nil before the cluster is initialised.
func (n *Node) ClaimOf(state *raftfsm.State) *atollpb.HistoryClaim {
	claim := state.Claim()
	if claim != nil {
		claim.Node = n.config.NodeID
		claim.ClusterAddr = n.config.ClusterAddr
	}
	return claim
}

// LeaderRevision returns the revision that the leader has last announced, or 0 if there is no leader.
func (n *Node) LeaderRevision() uint64 {
	if _, _, ok := n.Leader(); !ok {
		return 0
	}
	return n.adaptor.branch.leaderRevision.Load()
}

// Rival returns the id of a metadata node whose Raft requests are refused because it has another branch, or "".
func (n *Node) Rival() string {
	rival := n.adaptor.branch.rival.Load()
	if lineage.Compare(n.Committed().Claim(), rival) != lineage.Forked {
		return ""
	}
	return rival.Node
}

// committedNote returns the content of committedFile for a state, or nil if it needs none.
func committedNote(state *raftfsm.State) []byte {
	segments := state.Cluster().GetLineage().GetSegments()
	if len(segments) == 0 || len(state.Cluster().MetadataNodes) == 1 {
		return nil
	}
	note := binary.LittleEndian.AppendUint64(nil, state.Revision())
	return binary.LittleEndian.AppendUint64(note, segments[len(segments)-1].Id)
}

// loadCommitted rebuilds the noted state by applying the log to the newest snapshot. Raft must not be running yet.
func (n *Node) loadCommitted(newest restorable) {
	note, err := n.config.Machine.ReadFile(filepath.Join(n.config.Dir, committedFile))
	if err != nil || len(note) != committedBytes {
		return
	}
	for index := newest.index + 1; index <= binary.LittleEndian.Uint64(note); index++ {
		if err := n.replay(newest.fsm, index); err != nil {
			n.log.Warn("the raft log lacks an entry that was committed", "index", index, "err", err)
			return
		}
	}
	if bytes.Equal(committedNote(newest.fsm.State()), note) {
		n.adaptor.branch.atStart.Store(newest.fsm.State())
	}
}

// runCommittedNotes keeps committedFile up to date until Close.
func (n *Node) runCommittedNotes() {
	file := noteFile{machine: n.config.Machine, path: filepath.Join(n.config.Dir, committedFile)}
	ticker := time.NewTicker(committedSyncEvery)
	defer ticker.Stop()
	for open := true; open; {
		changed := n.fsm.Feed().Changed()
		err := file.write(committedNote(n.Committed()))
		select {
		case <-changed:
		case <-ticker.C:
			err = errors.Join(err, file.flush())
		case <-n.closing:
			err = errors.Join(file.write(committedNote(n.Committed())), file.flush())
			open = false
		}
		if err != nil { // The writes of the log report a broken disk.
			n.log.Debug("can't note the committed revision", "err", err)
		}
	}
}

// noteFile overwrites a small file in place.
type noteFile struct {
	machine machine.Machine
	path    string
	file    machine.File // Open while there are writes to flush.
	content []byte
}

func (f *noteFile) write(content []byte) error {
	if content == nil || bytes.Equal(content, f.content) {
		return nil
	}
	if f.file == nil {
		file, err := f.machine.OpenFile(f.path, os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		f.file = file
	}
	if _, err := f.file.WriteAt(content, 0); err != nil {
		return err
	}
	f.content = content
	return nil
}

func (f *noteFile) flush() error {
	if f.file == nil {
		return nil
	}
	err := errors.Join(f.file.Sync(), f.file.Close())
	f.file = nil
	return err
}

// keepAbandoned writes the committed state to a backup file, before a recovery replaces it.
func (n *Node) keepAbandoned() error {
	state := n.Committed()
	name := fmt.Sprintf("revision-%d.backup", state.Revision())
	if err := n.writeBackup(abandonedDir, name, state); err != nil {
		return fmt.Errorf("keep the metadata of revision %d: %w", state.Revision(), err)
	}
	n.log.Warn("kept this node's metadata, which a recovery replaces", "file", filepath.Join(n.config.Dir, abandonedDir, name))
	return nil
}

// Install replaces the state of all metadata nodes with the result of raftfsm.State.Recover. This node must be the leader.
//
// The leader installs it first. If it then loses its leadership, it is a witness to the next leader, and the recovery can be
// repeated.
func (n *Node) Install(ctx context.Context, state *raftfsm.State) error {
	var encoded bytes.Buffer
	if err := state.WriteSnapshot(&encoded); err != nil {
		return err
	}
	if err := n.keepAbandoned(); err != nil {
		return err
	}
	// Raft stores the snapshot at the index after the given one.
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: state.Revision() - 1, Size: int64(encoded.Len())}
	done := make(chan error, 1)
	if !n.startRaftCall(func() { done <- n.raft.Restore(meta, &encoded, 0) }) {
		return ErrStopped
	}
	select {
	case err := <-done:
		if err == nil || n.State().Revision() < state.Revision() {
			return err
		}
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrIndeterminate, ctx.Err())
	}
	// A voter of the other branch may have had a higher term, and so have caused an election. Only a leader of the new lineage
	// can answer this node's read.
	if _, err := n.Read(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrIndeterminate, err)
	}
	return nil
}
