// Package shardwatch tells periodic work which shards have changed in the store or in the view, so that it needn't visit the others.
package shardwatch

import (
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Watcher follows the changes of shards. The zero value is ready for use. It is not safe for concurrent use.
type Watcher struct {
	cursor store.ChangeCursor
	view   *tenant.View
}

// Next returns the shards whose counters, copy state or namespace record may have changed since the last call, in ascending order. If
// that call was not for the same store, it returns all shards that have data, and restarted is true.
func (w *Watcher) Next(data *store.Store, view *tenant.View) (shards []placement.ShardID, restarted bool) {
	changed, restarted := w.cursor.Next(data)
	for _, n := range changed {
		shards = append(shards, placement.ShardID(n.ID()))
	}
	if !restarted {
		for record := range view.DifferingNamespaces(w.view) {
			for _, shard := range record.AllShards() {
				shards = append(shards, shard.ID)
			}
		}
	}
	w.view = view
	slices.Sort(shards)
	return slices.Compact(shards), restarted
}

// Size is an amount of data.
type Size struct{ Keys, Bytes uint64 }

// OwnedSizes follows the sizes of the shards that a group owns, so that the sum over all groups counts each key once. The store also
// holds deleted namespaces, and the incoming and retained copies of moves and splits. The zero value is ready for use. It is not safe
// for concurrent use.
type OwnedSizes struct {
	watcher Watcher
	group   uint32
	byShard map[placement.ShardID]Size // Without empty shards.
	total   Size
}

// Update brings the sizes up to date, and returns their sum. data and view may be nil.
func (o *OwnedSizes) Update(data *store.Store, view *tenant.View, group uint32) Size {
	if data == nil || view == nil {
		*o = OwnedSizes{}
		return Size{}
	}
	if group != o.group {
		*o = OwnedSizes{group: group}
	}
	shards, restarted := o.watcher.Next(data, view)
	if restarted {
		o.byShard = make(map[placement.ShardID]Size)
		o.total = Size{}
	}
	for _, id := range shards {
		before, now := o.byShard[id], ownedSize(data, view, group, id)
		o.total.Keys += now.Keys - before.Keys
		o.total.Bytes += now.Bytes - before.Bytes
		if now == (Size{}) {
			delete(o.byShard, id)
		} else {
			o.byShard[id] = now
		}
	}
	return o.total
}

// Of returns a namespace's part of the last result of Update.
func (o *OwnedSizes) Of(ns *tenant.Namespace) (sum Size) {
	for _, shard := range ns.ActiveShards() {
		sum.Keys += o.byShard[shard.ID].Keys
		sum.Bytes += o.byShard[shard.ID].Bytes
	}
	return sum
}

func ownedSize(data *store.Store, view *tenant.View, group uint32, id placement.ShardID) Size {
	shard, ns := view.Shard(id)
	if ns == nil || !ns.Active() || !shard.IsActive() {
		return Size{}
	}
	err := placement.Check(placement.Admission{Group: group, Placement: shard.Placement}, data.CopyState(uint64(id)))
	if err != nil && !errors.Is(err, placement.ErrSealed) { // A sealed copy counts until the switch.
		return Size{}
	}
	size := data.Usage(uint64(id))
	return Size{uint64(max(0, size.Keys)), uint64(max(0, size.Bytes))}
}
