package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/hashicorp/raft"
)

// Salvage reads the newest state from the directory of a stopped metadata node, without changing the directory. It
// loads the newest snapshot and applies all later log entries. The last entries may never have been committed, which
// can't be determined without a majority.
func Salvage(dir string) (*raftfsm.State, error) {
	staged, err := stagedSnapshot(machine.Machine{}, dir)
	if err != nil {
		return nil, err
	}
	if staged.index > 0 { // The node stopped while a promotion replaced its log.
		return staged.fsm.State(), nil
	}
	newest, err := newestSnapshot(machine.Machine{}, filepath.Join(dir, snapshotsDir, snapshotsDir))
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, boltFile)
	if _, err := os.Stat(path); err != nil {
		return nil, fmt.Errorf("read raft log: %w", err)
	}
	var broken error
	has, err := readBolt(path, func(l *raft.Log, err error) bool {
		if l.Index <= newest.index {
			return true // The snapshot already includes this entry.
		}
		if err == nil && l.Type == raft.LogCommand {
			_, err = newest.fsm.ApplyInTerm(l.Index, l.Term, l.Data)
		}
		broken = err
		return err == nil
	})
	if err == nil {
		err = has.ranges.checkContiguous(newest.index)
	}
	if err = errors.Join(err, broken); err != nil {
		return nil, errors.Join(err, newest.broken)
	}
	if newest.fsm.State().Cluster() == nil {
		return nil, fmt.Errorf("%s contains no cluster metadata: the node has never joined a cluster", dir)
	}
	return newest.fsm.State(), nil
}

// restorable is an intact Raft snapshot, loaded into a state machine.
type restorable struct {
	id     string
	fsm    *raftfsm.FSM
	index  uint64
	term   uint64
	broken error // the errors of the newer snapshots that can't be read
}

// newestSnapshot returns the newest intact snapshot, or an empty state at index 0 if there is none.
func newestSnapshot(m machine.Machine, dir string) (newest restorable, err error) {
	entries, err := m.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return newest, fmt.Errorf("read raft snapshots: %w", err)
	}
	// Loading a snapshot is a large part of a start, so the older ones are read only if necessary.
	slices.SortStableFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(snapshotIndex(a.Name()), snapshotIndex(b.Name())) })
	for _, e := range slices.Backward(entries) {
		if strings.HasSuffix(e.Name(), ".tmp") {
			continue // an unfinished snapshot, which Raft removes
		}
		// Skip a corrupt snapshot: the log may reach back to the previous one.
		read, err := readSnapshot(m, filepath.Join(dir, e.Name()))
		if err == nil {
			read.broken = newest.broken
			return read, nil
		}
		newest.broken = errors.Join(newest.broken, fmt.Errorf("snapshot %s: %w", e.Name(), err))
	}
	newest.fsm, err = raftfsm.New()
	return newest, err
}

// snapshotIndex returns the index in the name of a snapshot's directory, or 0 if the name is malformed.
func snapshotIndex(name string) uint64 {
	var term, index uint64
	if _, err := fmt.Sscanf(name, "%d-%d-", &term, &index); err != nil {
		return 0
	}
	return index
}
