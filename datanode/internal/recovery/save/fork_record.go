package save

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/timeline"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/group"
)

// The metadata doesn't say where a forced failover has forked the log. But each node finds that out before its full sync, by comparing
// checksums with the new primary, and records it beside the scheduled saves of the replaced generation. The entries up to the fork are
// kept for as long as that primary's epoch is. A missing or damaged record only means that restores don't use the replaced log.
const (
	forkFile = "fork.json"
)

// forkRecord is the content of forkFile.
type forkRecord struct {
	Index        uint64 `json:"index"` // The last entry that the log shares with the primary's.
	Sum          uint32 `json:"sum"`   // That entry's checksum.
	PrimaryEpoch uint64 `json:"primary_epoch"`
	Checksum     string `json:"checksum"`
}

func (d disk) scheduledPath(generation uint64, name string) string {
	return d.Path(scheduledDir, strconv.FormatUint(generation, 10), name)
}

// RecordFork notes the last entry that the log of s shares with the primary of a later epoch. It only logs a failure.
func (m *Manager) RecordFork(s *store.Store, index uint64, sum uint32, primaryEpoch uint64) {
	generation := m.disk.NumberOf(s)
	if primaryEpoch <= s.Log().State().LastEpoch || missing(m.cfg.FS, m.disk.scheduledPath(generation, scheduledLogDir)) {
		return
	}
	view := m.cfg.Views.Current()
	if view == nil || !feature.ForkRecord.EnabledAt(view.FormatVersion()) {
		return
	}
	if view.Group(timeline.GroupWithHistory(view, s.Applied().History)).GetEpoch() != primaryEpoch {
		return // The caller may have compared the log with another primary's.
	}
	if err := m.disk.writeFork(generation, &forkRecord{Index: index, Sum: sum, PrimaryEpoch: primaryEpoch}); err != nil {
		m.cfg.Logger.Warn("can't record where the log has forked, so restores may not use this node's earlier saves", "err", err)
	}
}

func (d disk) writeFork(generation uint64, fork *forkRecord) error {
	if err := atomicfile.Seal(fork, &fork.Checksum); err != nil {
		return err
	}
	data, err := json.Marshal(fork)
	if err != nil {
		return err
	}
	return diskfile.Write(d.FS, d.scheduledPath(generation, forkFile), data)
}

func (d disk) readFork(generation uint64) (fork forkRecord, ok bool) {
	data, err := diskfile.Read(d.FS, d.scheduledPath(generation, forkFile))
	if err != nil || json.Unmarshal(data, &fork) != nil {
		return forkRecord{}, false
	}
	ok = atomicfile.Sealed(&fork, &fork.Checksum)
	return fork, ok
}

// lastKeptIndex returns the index up to which the records of forks prove a replaced generation's log to be kept, or 0. It goes back from
// the current generation, because a later fork may have abandoned the primary that a record names.
func (m *Manager) lastKeptIndex(ctx context.Context, generation uint64, g *atollpb.Group) (uint64, error) {
	s := m.cfg.Store()
	if s == nil {
		return 0, errNotServing
	}
	keptEpochs := map[uint64]bool{}
	for _, start := range slices.Concat(group.StartsOf(g.GetEpochs()), s.Log().EpochSummary().Epochs) {
		keptEpochs[start.Epoch] = true
	}
	sets, err := m.disk.scheduledSaves()
	if err != nil {
		return 0, err
	}
	for _, set := range slices.Backward(sets) {
		fork, ok := m.disk.readFork(set.Generation)
		if !ok || set.Generation < generation || !keptEpochs[fork.PrimaryEpoch] {
			continue
		}
		log, err := replog.OpenFiles(m.cfg.FS, set.LogDir)
		if err != nil {
			return 0, err
		}
		sum, err := log.EntryChecksum(ctx, fork.Index)
		if err != nil {
			return 0, err
		}
		if sum == nil || *sum != fork.Sum { // The log was truncated after the record was written.
			continue
		}
		if set.Generation == generation {
			return fork.Index, nil
		}
		starts, err := log.EpochStarts(ctx)
		if err != nil {
			return 0, err
		}
		for _, start := range starts {
			if start.Index <= fork.Index {
				keptEpochs[start.Epoch] = true
			}
		}
	}
	return 0, nil
}
