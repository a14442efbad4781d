package scriptsync

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
)

const (
	// workers is the number of transfers that run at once. Each holds one script that isn't charged yet.
	workers = 4
	// allNamespaces is the namespace of a transfer that asks a node for its namespaces, and queues a transfer for each.
	allNamespaces = 0
)

// order says what a transfer fetches.
type order struct {
	namespace uint64
	node      string
	revision  uint64             // Of the move or the switchover. It is 0 for a session's transfer.
	version   scriptcopy.Version // The version that a session needs, or zero.
}

// Transfer copies one namespace's scripts from one node.
type Transfer struct {
	order
	running      bool // Guarded by Syncer.mu.
	done, failed atomic.Bool
}

// Done reports whether the transfer has ended.
func (t *Transfer) Done() bool { return t.done.Load() }

// Failed reports whether the transfer has left scripts behind.
func (t *Transfer) Failed() bool { return t.failed.Load() }

// enqueue returns the pending transfer for an order, and adds one if there is none. The caller holds s.mu.
func (s *Syncer) enqueue(wanted order) *Transfer {
	for _, t := range s.pending[wanted.namespace] {
		if t.order == wanted {
			return t
		}
	}
	t := &Transfer{order: wanted}
	s.pending[t.namespace] = append(s.pending[t.namespace], t)
	s.unfinished.Add(1)
	signal(s.queued)
	return t
}

// work carries out transfers until ctx ends.
func (s *Syncer) work(ctx context.Context) {
	for ctx.Err() == nil {
		if t := s.startNext(); t != nil {
			s.carryOut(ctx, t)
			continue
		}
		select {
		case <-s.queued:
		case <-ctx.Done():
		}
	}
}

// startNext returns the next transfer, or nil. A namespace's transfers run in order, so one tenant occupies only one worker.
func (s *Syncer) startNext() *Transfer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.startFirst(allNamespaces); t != nil {
		return t
	}
	for _, preferred := range []map[uint64]bool{s.awaited, s.connected} {
		for namespace := range preferred {
			if t := s.startFirst(namespace); t != nil {
				return t
			}
		}
	}
	for namespace := range s.pending {
		if t := s.startFirst(namespace); t != nil {
			return t
		}
	}
	return nil
}

func (s *Syncer) startFirst(namespace uint64) *Transfer {
	list := s.pending[namespace]
	if len(list) == 0 || list[0].running {
		return nil
	}
	list[0].running = true
	return list[0]
}

func (s *Syncer) carryOut(ctx context.Context, t *Transfer) {
	var merged scriptcopy.Version
	var err error
	if t.namespace == allNamespaces {
		err = s.queueAll(ctx, t.order)
	} else {
		merged, err = s.fetch(ctx, t.order)
	}
	ended := s.finish(t, merged, err)
	if err == nil || ctx.Err() != nil {
		return
	}
	s.cfg.Log.Warn("cached scripts were not copied from another node, so clients must load them again",
		"from_node", t.node, "namespace_id", t.namespace, "transfers", len(ended), "err", err)
	for _, failed := range ended {
		s.caches.TransferFailed(failed.namespace)
	}
}

// finish records the result of a transfer, and returns the transfers that have ended. If the node is unreachable, all that are queued
// for it fail too, instead of timing out one after another.
func (s *Syncer) finish(t *Transfer, merged scriptcopy.Version, err error) (ended []*Transfer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended = append(ended, t)
	if isUnreachable(err) && t.namespace != allNamespaces {
		for _, list := range s.pending {
			for _, other := range list {
				if other.node == t.node && !other.running {
					ended = append(ended, other)
				}
			}
		}
	}
	for _, each := range ended {
		result := receipt{merged: merged}
		if err != nil {
			result.failedAt = time.Now()
		}
		s.storeReceipt(each.order, result)
		each.failed.Store(err != nil)
		each.done.Store(true)
		s.dequeue(each)
	}
	return ended
}

// storeReceipt keeps the result of a transfer, unless there was nothing to fetch. The caller holds s.mu.
func (s *Syncer) storeReceipt(of order, result receipt) {
	if result == (receipt{}) || !exists(s.cfg.Views.Current().Namespace(of.namespace)) {
		return
	}
	if s.receipts[of.namespace] == nil {
		s.receipts[of.namespace] = make(map[string]receipt)
	}
	s.receipts[of.namespace][of.node] = result
}

// dequeue removes a transfer that has ended. The caller holds s.mu.
func (s *Syncer) dequeue(t *Transfer) {
	s.pending[t.namespace] = slices.DeleteFunc(s.pending[t.namespace], func(other *Transfer) bool { return other == t })
	if len(s.pending[t.namespace]) == 0 {
		delete(s.pending, t.namespace)
		delete(s.awaited, t.namespace)
		delete(s.connected, t.namespace)
	}
	s.unfinished.Add(-1)
}
