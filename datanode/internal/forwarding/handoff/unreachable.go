package handoff

import (
	"context"
	"errors"
	"slices"
	"time"
)

// Config.TimeoutScale multiplies both times.
const (
	// unreachableAfter is how long all attempts to connect must fail before a node is reported.
	unreachableAfter = 2 * time.Second
	// failureExpiry ends the report once no client has needed the node for that long. It is shorter than the time for which the
	// metadata leader must see the report before a switchover.
	failureExpiry = 4 * time.Second
)

// failureSpan has the times of the first and the last of consecutive failures to connect to a node.
type failureSpan struct{ first, last time.Time }

// recordAttempt records the result of an attempt to reach a node.
func (s *Service) recordAttempt(nodeID string, err error) {
	if nodeID == s.cfg.NodeID { // No network is involved.
		return
	}
	if errors.Is(err, context.Canceled) { // The client has gone.
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		delete(s.failures, nodeID)
		return
	}
	span := s.failures[nodeID]
	if s.hasExpired(span) {
		span.first = time.Now()
	}
	span.last = time.Now()
	s.failures[nodeID] = span
}

func (s *Service) hasExpired(span failureSpan) bool {
	return time.Since(span.last) > s.cfg.TimeoutScale.Scale(failureExpiry)
}

// Unreachable returns the sorted ids of the nodes that clients' sessions need, and that this node can't connect to. The metadata
// service can't see a broken link between two groups by itself.
func (s *Service) Unreachable() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, span := range s.failures {
		if s.hasExpired(span) {
			delete(s.failures, id)
		} else if span.last.Sub(span.first) >= s.cfg.TimeoutScale.Scale(unreachableAfter) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
