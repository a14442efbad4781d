package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// This file connects batches to package eviction, whose comment gives the overview. eviction_wait.go has the path of a
// write that finds no room.

// usage is an amount of keys and bytes.
type usage = eviction.Usage

// newEvictionWorker returns the worker for the executor's namespaces.
func (e *Executor) newEvictionWorker() *eviction.Worker {
	return eviction.NewWorker(eviction.Node{
		Acquire:    func(namespace uint64) (eviction.Handle, error) { return e.node.Acquire(namespace) },
		Changed:    func() <-chan struct{} { return e.node.Changed() },
		Slot:       func(s placement.Shard) *eviction.Slot { return &e.namespaceState(s.Namespace).shardState(s.ID).cache },
		Paused:     e.WritesPaused,
		Durability: func(ns *tenant.Namespace) store.Durability { return durabilities[ns.Durability] },
		NowMS:      e.env.NowMS,
		Meter:      e.WorkMeter(),
		Yield:      e.yield,
	}, int64(e.limits.EvictionBytes))
}

// RunEviction runs the background worker that evicts ahead of the limits, until ctx ends.
func (e *Executor) RunEviction(ctx context.Context) { e.eviction.Run(ctx) }

// prepareEviction is called before a batch in a namespace with a policy takes its locks. It returns the tracker for the
// batch's accesses.
func (sc *scratch) prepareEviction(w *eviction.Worker, s *Session, locks *store.TxOptions) *evict.Tracker {
	c := w.GetOrCreateCache(&s.ns.shard.cache, sc.ctx.NS, s.ns.shards.of, s.ns.shard.Shard)
	if locks.Write && c.PrepareForWrite(len(locks.Hashes), sc.ctx.crossConnection) {
		sc.refill = c
	}
	return c.Tracker()
}

// evictAfterSharedBatch is called after each cross-connection batch. It evicts if the batch has left a cache short of room, and
// deletes expired keys if the sweeper is behind.
func (sc *scratch) evictAfterSharedBatch(handle StoreHandle) {
	sc.tx.ThrottleForExpiry(sc.onWait)
	if c := sc.refill; c != nil {
		sc.refill = nil
		c.RestoreSpareRoom(handle, sc.onWait)
	}
}

// access says whether a command's use of a key counts as an access for eviction.
type access uint8

const (
	accessNever   access = iota
	accessUsually        // Unless the client has set CLIENT NO-TOUCH.
	accessAlways
)

// accessOf follows Redis, where commands that only inspect a key don't count. A script's commands count one by one.
func accessOf(c *command) access {
	switch {
	case c.has(family.TraitTouches):
		return accessAlways
	case c.has(family.TraitInspects), c.Flags&family.FlagScript != 0:
		return accessNever
	}
	return accessUsually
}

// countsAsKeyAccess reports whether a call of the command by session s counts as an access to its keys.
func (s *Session) countsAsKeyAccess(c *command) bool {
	return c.access == accessAlways || c.access == accessUsually && !s.noTouch.Load()
}
