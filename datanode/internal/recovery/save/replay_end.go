package save

import (
	"fmt"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// ReplayEnd says between which two log entries a replay has stopped. The zero value stands for data that needed no replay.
type ReplayEnd struct {
	targetMS  int64  // The target time, in Unix milliseconds.
	lastMS    int64  // The time of the last replayed entry, or of the save.
	epoch     uint64 // The epoch of that entry.
	nextEpoch uint64 // The epoch of the first entry that was left out, or 0 if there is none.
}

// LastKnownEpoch returns the epoch with which the log continues, or that of its last entry if it ends before the target time.
func (e ReplayEnd) LastKnownEpoch() uint64 { return max(e.epoch, e.nextEpoch) }

// CheckMove returns an error if the replayed data may lack writes that the shard has kept, because a move or split had copied them before its
// group lost them. shard must be a record from after the target time, and c the shard's copy in the replayed data.
func (e ReplayEnd) CheckMove(shard placement.Shard, group uint32, c placement.Copy) error {
	switchedMS, lost := placement.LostTail(shard.Placement, group, c, e.targetMS, e.LastKnownEpoch())
	if !lost {
		return nil
	}
	before := time.UnixMilli(e.lastMS).Truncate(time.Second)
	after := time.UnixMilli(switchedMS).Add(time.Second - 1).Truncate(time.Second)
	return fmt.Errorf("a change of primary may have removed the last writes before a move or split from the log: choose a time before %s or after %s",
		before.UTC().Format(time.RFC3339), after.UTC().Format(time.RFC3339))
}
