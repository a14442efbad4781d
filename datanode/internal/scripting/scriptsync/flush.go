package scriptsync

import (
	"context"
	"sync"
	"time"
)

// announceEvery is the shortest interval between two announcements, which bounds the traffic that tenants can cause.
const announceEvery = 100 * time.Millisecond

// AnnounceFlush tells the other nodes of a flush in the background, if the namespace's scripts have come from another node. Every
// transfer carries the flush too, but if this node crashed before the next one, a failover could bring the other copies back into use.
func (s *Syncer) AnnounceFlush(namespace uint64, flushed int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.receipts[namespace]) > 0 {
		s.flushes[namespace] = max(s.flushes[namespace], flushed)
		signal(s.flushed)
	}
}

// announceFlushes sends the flushes of AnnounceFlush until ctx ends.
func (s *Syncer) announceFlushes(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		select {
		case <-s.flushed:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		flushes := s.flushes
		s.flushes = make(map[uint64]int64)
		s.mu.Unlock()
		for node := range s.cfg.Views.Current().Nodes() {
			if node.GetId() != s.cfg.NodeID {
				calls.Go(func() { s.sendFlushes(ctx, node.GetId(), flushes) })
			}
		}
		select {
		case <-time.After(announceEvery):
		case <-ctx.Done():
		}
	}
}

func (s *Syncer) sendFlushes(ctx context.Context, node string, flushes map[uint64]int64) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(answerTimeout))
	defer cancel()
	client, request, err := s.dial(node)
	if err == nil {
		request.Flushed = flushes
		_, err = client.Flush(ctx, request)
	}
	if err != nil {
		s.cfg.Log.Debug("a node was not told of SCRIPT FLUSH", "to_node", node, "err", err)
	}
}
