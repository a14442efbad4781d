package handoff

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/outage"
)

// presentBackoffMax is the longest backoff between attempts to present a certificate to a node.
const presentBackoffMax = time.Minute

// PresentRenewals presents each renewed certificate of this node to the other data nodes, until ctx ends. Otherwise they would close their
// connections with this node when its former certificate expires or loses its authority, and the clients' sessions on them would end.
// A TLS handshake is all that it takes (see package mtls).
func (s *Service) PresentRenewals(ctx context.Context) {
	changed := s.firstRenewal
	for {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		changed = s.cfg.Identity.Changed()
		s.presentToAll(ctx, changed)
	}
}

// presentToAll returns when all other data nodes have seen the current certificate, or when that has changed again.
func (s *Service) presentToAll(ctx context.Context, changed <-chan struct{}) {
	v := s.cfg.Views.Current()
	if v == nil { // The node has not joined yet, so it has no sessions.
		return
	}
	var wg sync.WaitGroup
	for node := range v.Nodes() {
		if node.GetId() != s.cfg.NodeID {
			wg.Go(func() { s.presentTo(ctx, node.GetId(), changed) })
		}
	}
	wg.Wait()
}

// presentTo retries for as long as there is a connection with the node that could be lost.
func (s *Service) presentTo(ctx context.Context, nodeID string, changed <-chan struct{}) {
	var failing outage.Teller
	backoff := retry.Backoff{Min: backoffMin, Max: presentBackoffMax}
	for {
		err := s.shakeHands(ctx, s.cfg.Views.Current(), nodeID)
		if err == nil || ctx.Err() != nil || !s.cfg.Identity.IsConnectedTo(nodeID) {
			return
		}
		if tell, times := failing.RecordFailure(time.Now(), err.Error()); tell {
			s.cfg.Log.Warn("can't present this node's renewed certificate to another node; retrying", "peer", nodeID, "err", err, "times", times)
		}
		select {
		case <-time.After(backoff.Next()):
		case <-changed:
			return
		case <-ctx.Done():
			return
		}
	}
}

// shakeHands opens a connection to a node, and closes it once the node has accepted it. In TLS 1.3 the client finishes its handshake
// before the server has seen the client's certificate, so only the node's first heartbeat confirms that.
func (s *Service) shakeHands(ctx context.Context, v *tenant.View, nodeID string) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(attemptTimeout+heartbeat))
	defer cancel()
	nc, err := s.dial(ctx, v, nodeID)
	if err != nil {
		return err
	}
	defer nc.Close()
	return within(ctx, nc, func() error {
		_, err := nc.Read(make([]byte, 1))
		if err != nil {
			return fmt.Errorf("wait for the first heartbeat: %w", err)
		}
		return nil
	})
}
