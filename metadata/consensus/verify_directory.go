package consensus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/raftfsm"
)

// Finding is a problem that Verify found in a metadata directory.
type Finding struct {
	File   string
	Offset int64 // in the file, in bytes; -1: not known
	What   string
}

// Verified counts the log entries and snapshots that Verify has read.
type Verified struct {
	Entries   uint64 `json:"entries"` // Raft log entries
	Snapshots int    `json:"snapshots"`
}

// UsageHistoryDir is the subdirectory with the past usage. It is no part of Raft's state, and this package doesn't read it.
const UsageHistoryDir = "usage-history"

// Verify checks the directory of a stopped metadata node without changing it: the Raft log is opened read-only, and
// snapshots are read as plain files. It calls report for each problem. An error means that the check itself failed.
func Verify(ctx context.Context, dir, nodeID string, report func(Finding)) (Verified, error) {
	v := &verifier{ctx: ctx, dir: dir, report: report}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return v.sum, fmt.Errorf("read metadata directory: %w", err)
	}
	for _, e := range entries {
		if e.Name() == stall.ProbeFile || strings.TrimSuffix(e.Name(), ".tmp") == retention.File {
			continue
		}
		switch strings.TrimSuffix(e.Name(), ".tmp") {
		case identityFile, boltFile, snapshotsDir, reserveFile, committedFile, abandonedDir, promotionDir, stagedDir, UsageHistoryDir:
		default:
			v.addFinding(e.Name(), errors.New("unexpected file or directory"))
		}
	}
	v.checkIdentity(nodeID)
	v.checkSnapshots()
	v.checkPromotion()
	if err := retention.Verify(machine.Machine{}, dir); err != nil {
		v.addFinding(retention.File, err)
	}
	if err := v.checkBoltFile(); err != nil {
		v.addFinding(boltFile, err)
	}
	return v.sum, ctx.Err()
}

type verifier struct {
	ctx    context.Context
	dir    string
	report func(Finding)
	sum    Verified
	newest uint64 // index of the newest intact snapshot
}

func (v *verifier) addFinding(name string, err error) {
	v.report(Finding{File: filepath.Join(v.dir, name), Offset: -1, What: err.Error()})
}

func (v *verifier) checkIdentity(nodeID string) {
	data, err := os.ReadFile(filepath.Join(v.dir, identityFile))
	var id identity
	if err == nil {
		id, err = parseIdentity(data)
	}
	switch {
	case err != nil:
		v.addFinding(identityFile, err)
	case id.NodeID != nodeID:
		v.addFinding(identityFile, fmt.Errorf("it belongs to node %s, but the directory belongs to node %s", id.NodeID, nodeID))
	}
}

// checkPromotion reads the files of an unfinished promotion that a start would read.
func (v *verifier) checkPromotion() {
	config := Config{Dir: v.dir}
	if _, err := config.readFence(); err != nil {
		v.addFinding(filepath.Join(promotionDir, fenceFile), err)
	}
	if _, err := stagedSnapshot(config.Machine, v.dir); err != nil {
		v.addFinding(stagedDir, err)
	}
}

// checkSnapshots reads each snapshot as Raft and the state machine would.
func (v *verifier) checkSnapshots() {
	entries, err := os.ReadDir(filepath.Join(v.dir, snapshotsDir, snapshotsDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		v.addFinding(snapshotsDir, err)
	}
	for _, e := range entries {
		name := filepath.Join(snapshotsDir, snapshotsDir, e.Name())
		if strings.HasSuffix(name, ".tmp") || v.ctx.Err() != nil {
			continue // an unfinished snapshot, which Raft removes
		}
		v.sum.Snapshots++
		read, err := readSnapshot(machine.Machine{}, filepath.Join(v.dir, name))
		if err != nil {
			v.addFinding(name, err)
			continue
		}
		v.newest = max(v.newest, read.index)
	}
}

func readSnapshot(m machine.Machine, dir string) (r restorable, err error) {
	data, err := m.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return r, err
	}
	var meta struct { // mirrors an unexported type of hashicorp/raft
		raft.SnapshotMeta
		CRC []byte
	}
	if err := json.Unmarshal(data, &meta); err != nil {
		return r, fmt.Errorf("meta.json: %w", err)
	}
	state, err := m.ReadFile(filepath.Join(dir, "state.bin"))
	if err != nil {
		return r, err
	}
	if want := fmt.Sprintf("%d-%d-", meta.Term, meta.Index); !strings.HasPrefix(filepath.Base(dir), want) {
		return r, fmt.Errorf("meta.json: its term %d and index %d are invalid for this snapshot", meta.Term, meta.Index)
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, _ = sum.Write(state) // a hash never fails
	if !bytes.Equal(sum.Sum(nil), meta.CRC) {
		return r, errors.New("state.bin: its checksum doesn't match")
	}
	fsm, err := raftfsm.New()
	if err == nil {
		err = fsm.Restore(bytes.NewReader(state))
	}
	if err != nil {
		return r, fmt.Errorf("state.bin: %w", err)
	}
	return restorable{id: meta.ID, fsm: fsm, index: meta.Index, term: meta.Term}, nil
}

// checkBoltFile checks the bbolt file that holds the Raft log, and the entries in it.
func (v *verifier) checkBoltFile() error {
	path := filepath.Join(v.dir, boltFile)
	if _, err := os.Stat(path); err != nil {
		return err
	}
	fsm, err := raftfsm.New()
	if err != nil {
		return err
	}
	broken := 0
	has, err := readBolt(path, func(l *raft.Log, err error) bool {
		if err == nil && l.Type == raft.LogCommand {
			_, err = fsm.Decode(l.Data)
		}
		if err != nil {
			v.addFinding(boltFile, err)
			broken++
			return broken < brokenMax
		}
		v.sum.Entries++
		return true
	})
	if has.stale {
		v.addFinding(boltFile, errors.New("the older meta page is broken; the next transaction repairs it"))
	}
	if err != nil {
		return err
	}
	return has.ranges.checkContiguous(v.newest)
}

// brokenMax is the number of corrupt log entries after which Verify stops reading the log.
const brokenMax = 20
