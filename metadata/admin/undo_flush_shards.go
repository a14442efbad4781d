package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A flush leaves a record for each of its databases in each of its shards, with the number of slots that it covers in
// total. Splits copy these records. So a flush is complete if the shards with all of its databases have that many slots.
//
// An undo works shard by shard, and leaves a new flush that names the undone one. If it fails half-way, the shards with that
// new flush count as done, and a repeated undo continues with the others.

// retainedFlush is what a namespace's shards retain of one flush.
type retainedFlush struct {
	adminapi.Flush
	slots     int
	undoes    uint64
	databases map[placement.ShardID]int // The number of databases that each shard retains.
	undo      *retainedFlush            // The data that an unfinished undo has replaced, or nil.
}

func (f *retainedFlush) add(shard placement.ShardID, part *atollpb.Flushed) {
	f.databases[shard] = len(part.Databases)
	if until := timeOf(part.UntilMs); until.Before(f.Until) {
		f.Until = until
	}
	for _, d := range part.Databases {
		i, found := slices.BinarySearchFunc(f.Databases, d.Db, func(d adminapi.FlushedDatabase, db uint32) int { return cmp.Compare(d.DB, db) })
		if !found {
			f.Databases = slices.Insert(f.Databases, i, adminapi.FlushedDatabase{DB: d.Db})
		}
		f.Databases[i].Keys += d.Keys
		f.Databases[i].Bytes += d.Bytes
	}
}

// checkComplete sets Slots and Incomplete.
func (f *retainedFlush) checkComplete(shards []placement.Shard) {
	var slots int
	var without []placement.ShardID
	for _, s := range shards {
		if f.databases[s.ID] == len(f.Databases) || f.undo != nil && f.undo.databases[s.ID] > 0 {
			slots += s.Slots.Len()
		} else {
			without = append(without, s.ID)
		}
	}
	if f.slots < hashslot.Count {
		f.Slots = f.slots
	}
	switch {
	case slots >= f.slots:
	case len(without) == 1:
		f.Incomplete = fmt.Sprintf("shard %d no longer retains its data, or was not flushed", without[0])
	case f.Slots == 0:
		f.Incomplete = fmt.Sprintf("the shards %v no longer retain their data, or were not flushed", without)
	default:
		f.Incomplete = fmt.Sprintf("some of the shards %v no longer retain their data", without)
	}
}

// mergeFlushes combines the lists of the shards, newest first. It leaves out complete flushes that deleted nothing.
func mergeFlushes(shards []placement.Shard, lists [][]*atollpb.Flushed) []*retainedFlush {
	byID := map[uint64]*retainedFlush{}
	for i, s := range shards {
		for _, part := range lists[i] {
			if byID[part.Flush] == nil {
				byID[part.Flush] = &retainedFlush{
					Flush: adminapi.Flush{ID: part.Flush, At: timeOf(part.AtMs), Until: timeOf(part.UntilMs)},
					slots: cmp.Or(int(part.Slots), hashslot.Count), undoes: part.Undoes, databases: map[placement.ShardID]int{},
				}
			}
			byID[part.Flush].add(s.ID, part)
		}
	}
	var merged []*retainedFlush
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(byID))) {
		f := byID[id]
		if undone := byID[f.undoes]; undone != nil {
			undone.undo = f
			continue
		}
		f.checkComplete(shards)
		f.Databases = slices.DeleteFunc(f.Databases, func(d adminapi.FlushedDatabase) bool { return d.Keys == 0 && d.Bytes == 0 })
		if len(f.Databases) > 0 || f.Incomplete != "" || f.undo != nil {
			merged = append(merged, f)
		}
	}
	return merged
}

// undoIdentity returns the number and the slots of the flush that an undo of f leaves. newest is the namespace's last flush.
func (f *retainedFlush) undoIdentity(shards []placement.Shard, newest uint64, nowMS int64) (number uint64, slots uint32) {
	if f.undo != nil {
		return f.undo.ID, uint32(f.undo.slots)
	}
	for _, s := range shards {
		if f.databases[s.ID] > 0 {
			slots += uint32(s.Slots.Len())
		}
	}
	return placement.FlushNumber(nowMS, newest, 0), slots
}
