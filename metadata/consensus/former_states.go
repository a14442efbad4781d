package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// For each Raft log that a promotion has replaced, abandonedDir has files that are named by the log's id and these suffixes.
const (
	committedSuffix  = "-committed.backup" // What the node knew to be committed. Only operators read it.
	salvagedSuffix   = "-salvaged.backup"
	unreportedSuffix = ".unreported" // An empty file, until MarkReported.
)

// errNoMetadata means that a node has not received the cluster's metadata yet.
var errNoMetadata = errors.New("this metadata node has no metadata yet")

// Salvaged is the result of a node's whole Raft log, whose last entries may never have been committed.
type Salvaged struct {
	State               *raftfsm.State
	LastTerm, LastIndex uint64
}

// logEnd returns the position of the last entry, which may be in a snapshot.
func (n *Node) logEnd() (term, index uint64) {
	stats := n.raft.Stats()
	number := func(key string) uint64 {
		value, _ := strconv.ParseUint(stats[key], 10, 64)
		return value
	}
	if number("last_log_index") > number("last_snapshot_index") {
		return number("last_log_term"), number("last_log_index")
	}
	return number("last_snapshot_term"), number("last_snapshot_index")
}

// Salvaged is Salvage for a running node. It needs no leader.
func (n *Node) Salvaged() (Salvaged, error) {
	term, last := n.logEnd()
	if cached := n.salvaged.Load(); cached != nil && cached.LastTerm == term && cached.LastIndex == last {
		return *cached, nil
	}
	fsm, err := raftfsm.New()
	if err != nil {
		return Salvaged{}, err
	}
	compacted := n.lastSnapshotIndex() // The state that is read afterwards includes this snapshot.
	fsm.Install(n.Committed())
	for index := max(compacted, fsm.State().AppliedIndex()) + 1; index <= last; index++ {
		if err := n.replay(fsm, index); err != nil {
			return Salvaged{}, fmt.Errorf("replay raft log %d: %w", index, err)
		}
	}
	if fsm.State().Cluster() == nil {
		return Salvaged{}, errNoMetadata
	}
	salvaged := Salvaged{State: fsm.State(), LastTerm: term, LastIndex: last}
	n.salvaged.Store(&salvaged)
	return salvaged, nil
}

// replay applies a stored entry to a state machine other than Raft's.
func (n *Node) replay(fsm *raftfsm.FSM, index uint64) error {
	var entry raft.Log
	err := n.logs.GetLog(index, &entry)
	if err == nil && entry.Type == raft.LogCommand {
		_, err = fsm.ApplyInTerm(index, entry.Term, entry.Data)
	}
	return err
}

// FormerState is what a node had of a Raft log that a promotion has replaced.
type FormerState struct {
	LogID    string
	Salvaged *raftfsm.State // The result of the whole log. A follower may not have heard of the last commits.
}

// keepFormerState writes what the current log has to backup files, which are never deleted.
func (n *Node) keepFormerState() error {
	salvaged, err := n.Salvaged()
	if err != nil {
		return err
	}
	committed := n.Committed()
	if committed.Cluster() == nil {
		committed = salvaged.State
	}
	logID := lineage.RaftLogID(committed.Cluster())
	if err := n.writeBackup(abandonedDir, logID+committedSuffix, committed); err != nil {
		return err
	}
	if err := n.writeBackup(abandonedDir, logID+salvagedSuffix, salvaged.State); err != nil {
		return err
	}
	n.log.Warn("kept this node's metadata, which a promotion replaces", "file", filepath.Join(n.config.Dir, abandonedDir, logID+salvagedSuffix))
	return n.writeIn(abandonedDir, func(dir string) error {
		return atomicfile.WriteOn(n.config.Machine, filepath.Join(dir, logID+unreportedSuffix), nil)
	})
}

// FormerStates returns the Raft logs that this node has left, except those for which MarkReported was called.
func (n *Node) FormerStates() ([]FormerState, error) {
	entries, err := n.config.Machine.ReadDir(filepath.Join(n.config.Dir, abandonedDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var states []FormerState
	for _, entry := range entries {
		logID, unreported := strings.CutSuffix(entry.Name(), unreportedSuffix)
		if !unreported || logID == n.LogID() {
			continue
		}
		salvaged, err := n.readBackup(abandonedDir, logID+salvagedSuffix)
		if err != nil {
			return nil, err
		}
		states = append(states, FormerState{LogID: logID, Salvaged: salvaged})
	}
	return states, nil
}

// MarkReported takes a log out of FormerStates. Its backup files stay.
func (n *Node) MarkReported(logID string) error {
	dir := filepath.Join(n.config.Dir, abandonedDir)
	err := n.config.Machine.Remove(filepath.Join(dir, logID+unreportedSuffix))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncDirOn(n.config.Machine, dir)
}
