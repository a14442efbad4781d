package metadata

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// signer returns the certificate authority (CA) that signs new certificates. The result includes the endorsement in
// which the previous CA named this CA as its successor.
func signer(record *atollpb.CertificateAuthority) (*mtls.Authority, error) {
	signs := raftfsm.Signer(record)
	a, err := mtls.ReadAuthority(signs.Cert, signs.Key)
	if err != nil {
		return nil, err
	}
	if signs == record {
		return a, a.SetRotationCerts(record.Endorsement)
	}
	return a, a.SetRotationCerts(signs.Endorsement, record.Cert)
}

// currentAuthority returns the certificate authority (CA) that signs new certificates, and the state that it was read
// from. A stale local state may name a CA that has been replaced. So if the CA in the given state did not issue this
// node's certificate, the CA is fetched again with a linearizable read.
func (n *Node) currentAuthority(ctx context.Context, state *raftfsm.State) (*raftfsm.State, *mtls.Authority, error) {
	had := n.config.Identity.CACertificate()
	if had != nil && !bytes.Equal(had, raftfsm.Signer(state.Authority()).Cert) {
		var err error
		if state, err = n.consensus.Read(ctx); err != nil {
			return nil, nil, fmt.Errorf("look up the cluster's certificate authority: %w", err)
		}
	}
	a, err := signer(state.Authority())
	return state, a, err
}

// awaitAuthorityChange waits until the state's authority record differs from seen, or for at most d. It returns false if the
// context has ended.
func (n *Node) awaitAuthorityChange(ctx context.Context, seen *atollpb.CertificateAuthority, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		changed := n.consensus.Feed().Changed()
		if n.consensus.State().Authority() != seen { // records are immutable, so any change gives a new pointer
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return true
		case <-changed:
		}
	}
}

// unproven reports whether a peer uses a certificate from the newest certificate authority (CA), and the metadata
// doesn't record that yet. Only a CA rotation needs this fact, so the result is false if the CA was never rotated.
func unproven(state *raftfsm.State, p mtls.Peer) bool {
	a := state.Authority()
	if a == nil || a.Next == nil && len(a.Endorsement) == 0 || p.Authority != sha256.Sum256(raftfsm.Signer(a).Cert) {
		return false
	}
	k := state.NodeKey(p.NodeID)
	return k != nil && bytes.Equal(k.KeySha256, p.KeySHA256[:]) && !bytes.Equal(k.AuthoritySha256, p.Authority[:])
}

// recordNodeUsesNewCA records in the metadata that a node uses a certificate from the newest certificate authority, unless that is
// already recorded.
func (n *Node) recordNodeUsesNewCA(ctx context.Context, p mtls.Peer) error {
	if !unproven(n.consensus.State(), p) {
		return nil
	}
	_, err := n.consensus.Propose(ctx, &raftfsm.ProveAuthority{NodeID: p.NodeID, KeySHA256: p.KeySHA256[:], AuthoritySHA256: p.Authority[:]},
		consensus.ProposeOptions{Actor: p.NodeID})
	if err != nil {
		return fmt.Errorf("record that node %s has renewed its certificate: %w", p.NodeID, err)
	}
	return nil
}

// ObservePeerCertificate is called by mtls.Access for each RPC from another node. If that node uses a certificate from the newest
// certificate authority and the metadata doesn't say so yet, ObservePeerCertificate queues the node for runCertificateRecorder.
func (n *Node) ObservePeerCertificate(p mtls.Peer) {
	if unproven(n.consensus.State(), p) {
		n.proofs.add(p)
	}
}

// proofs queues the nodes that have presented a certificate from the newest certificate authority, until the metadata
// records that fact.
type proofs struct {
	mu   sync.Mutex
	open map[string]mtls.Peer // by node id; only enrolled nodes get here, which bounds the map
	wake chan struct{}
}

func newProofs() *proofs {
	return &proofs{open: map[string]mtls.Peer{}, wake: make(chan struct{}, 1)}
}

func (p *proofs) add(peer mtls.Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open[peer.NodeID] = peer
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *proofs) drain() []mtls.Peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := slices.Collect(maps.Values(p.open))
	clear(p.open)
	return all
}

// runCertificateRecorder records in the metadata that the queued nodes use a certificate from the newest certificate authority.
// It runs until the context ends. A failed proposal is not retried, because the node's next RPC queues the node again.
func (n *Node) runCertificateRecorder(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.proofs.wake:
		}
		for _, p := range n.proofs.drain() {
			if err := n.recordNodeUsesNewCA(ctx, p); err != nil && ctx.Err() == nil {
				n.config.Log.Debug("can't record a renewed certificate yet", "node_id", p.NodeID, "err", err)
			}
		}
	}
}
