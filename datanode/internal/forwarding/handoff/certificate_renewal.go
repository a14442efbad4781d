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

// PresentRenewals presents each renewed certificate of this node to the other data nodes in a TLS handshake, until ctx ends. Otherwise they
// would close their connections with this node when its former certificate expires or loses its authority, and the clients' sessions on
// those would end.
//
// It does the same when only the trusted authorities change, which is the last chance before such connections are closed.
func (s *Service) PresentRenewals(ctx context.Context) {
	select {
	case <-s.firstChange:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		s.presentUntilChanged(ctx)
	}
}

// presentUntilChanged presents the current certificate, and returns when that has changed or ctx has ended.
func (s *Service) presentUntilChanged(ctx context.Context) {
	changed := s.cfg.Identity.CertificateChanged()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if v := s.cfg.Views.Current(); v != nil { // A node without a view has no sessions yet.
		for node := range v.Nodes() {
			if node.GetId() != s.cfg.NodeID {
				wg.Go(func() { s.presentTo(ctx, node.GetId()) })
			}
		}
	}
	select {
	case <-changed:
	case <-ctx.Done():
	}
}

// presentTo retries for as long as the node is a data node with a connection that could be lost.
func (s *Service) presentTo(ctx context.Context, nodeID string) {
	var failing outage.Teller
	backoff := retry.Backoff{Min: backoffMin, Max: presentBackoffMax}
	for {
		v := s.cfg.Views.Current()
		if v.Node(nodeID) == nil {
			return
		}
		err := s.presentOnce(ctx, v, nodeID)
		if err == nil || ctx.Err() != nil || !s.cfg.Identity.IsConnectedTo(nodeID) {
			return
		}
		if tell, times := failing.RecordFailure(time.Now(), err.Error()); tell {
			s.cfg.Log.Warn("can't present this node's renewed certificate to another node; retrying", "peer", nodeID, "err", err, "times", times)
		}
		if !backoff.Wait(ctx) {
			return
		}
	}
}

// presentOnce opens a connection to a node, and closes it once the node has accepted it. In TLS 1.3 the client finishes its handshake
// before the server has seen the client's certificate, so only the node's first heartbeat confirms that.
func (s *Service) presentOnce(ctx context.Context, v *tenant.View, nodeID string) error {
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
