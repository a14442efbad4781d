// Package viewtrust decides whether a data node may serve with its view, given what other nodes have said about theirs.
//
// A running node that lags goes on serving, because the metadata service knows what it has applied. A node that has just
// started may have an older disk, and so lack revocations that it has confirmed. Until it has joined, it therefore needs every
// revision that it hears of. And no node serves with a view that another branch or lineage prevails over.
package viewtrust

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
)

// The reasons for not serving. Clients see them, so they name no nodes.
var (
	errBehind     = errors.New("this node has restarted, and is waiting for newer metadata that another node has")
	errForked     = errors.New("another node has metadata that this node's lacks: see atoll status, and atoll meta recover")
	errSuperseded = errors.New("the metadata was restored or recovered, and this node has not received the result yet")
)

// Monitor collects the claims of other nodes. It is safe for concurrent use.
type Monitor struct {
	NodeID      string
	ClusterAddr string
	View        func() *tenant.View // Returns the current view, or nil.
	Log         *slog.Logger
	// Joined is closed once the metadata service has admitted this process. The claim in its answer covers everything that an earlier
	// process may have confirmed.
	Joined <-chan struct{}
	// OnSuccessor, if set, is called when Successor has a new claim. It must not block, or call the Monitor.
	OnSuccessor func()

	latest atomic.Pointer[verdict] // Stored only while mu is held.

	mu        sync.Mutex
	required  uint64         // The highest revision that was heard of before the node joined.
	newest    uint64         // The highest revision that was heard of.
	rival     *lineage.Claim // The last claim that prevailed over the view.
	successor *lineage.Claim // The newest promoted lineage that was heard of.
}

type verdict struct {
	view    *tenant.View
	claim   *lineage.Claim
	refusal error
}

// Claim returns the claim of the current view, or nil.
func (m *Monitor) Claim() *lineage.Claim { return m.ClaimOf(m.View()) }

// ClaimOf returns this node's claim for a view, or nil for nil.
func (m *Monitor) ClaimOf(v *tenant.View) *lineage.Claim { return m.judge(v).claim }

// Check returns the reason why the node must not serve with a view, or nil. It normally costs one atomic load.
func (m *Monitor) Check(v *tenant.View) error { return m.judge(v).refusal }

func (m *Monitor) judge(v *tenant.View) *verdict {
	if latest := m.latest.Load(); latest != nil && latest.view == v {
		return latest
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next := &verdict{view: v, claim: v.Claim()}
	if next.claim != nil {
		next.claim.Node = m.NodeID
		next.claim.ClusterAddr = m.ClusterAddr
		next.refusal = m.refusal(v, next.claim)
	}
	m.latest.Store(next)
	return next
}

func (m *Monitor) refusal(v *tenant.View, own *lineage.Claim) error {
	if lineage.Promoted(m.successor, own) {
		return errPromoted
	}
	for _, witness := range lineage.Witnesses(v.Cluster()) {
		// The witness may have the original branch even if the claims say otherwise (see lineage.Prevails).
		mayBeOriginal := witness.Voter || witness.HistoryId == own.HistoryId
		if mayBeOriginal || !lineage.Prevails(own, witness) {
			return errForked
		}
	}
	if err := yieldsTo(own, m.rival); err != nil {
		return err
	}
	if own.Revision < m.required {
		return errBehind
	}
	return nil
}

// yieldsTo returns an error if peer has another branch or lineage, and own isn't known to be the newer one.
func yieldsTo(own, peer *lineage.Claim) error {
	switch lineage.Compare(own, peer) {
	case lineage.Superseding:
		return errSuperseded
	case lineage.Forked:
		if !lineage.Prevails(own, peer) {
			return errForked
		}
	}
	return nil
}

// Observe implements gate.Gate.Observe.
func (m *Monitor) Observe(peer *lineage.Claim, relation lineage.Relation) {
	own := m.Claim()
	m.mu.Lock()
	defer m.mu.Unlock()
	switch relation {
	case lineage.Superseded:
	case lineage.Forked, lineage.Superseding:
		if yieldsTo(own, peer) == nil {
			return
		}
		if yieldsTo(own, m.rival) == nil {
			m.Log.Warn("stopped serving with this node's metadata", "reason", gate.Describe(own, peer, relation))
		}
		m.rival = peer
		m.noteSuccessor(own, peer)
		m.latest.Store(nil)
	default:
		m.newest = max(m.newest, peer.Revision, peer.LeaderRevision)
		if !m.hasJoined() && m.newest > m.required {
			m.required = m.newest
			m.latest.Store(nil)
		}
	}
}

func (m *Monitor) hasJoined() bool {
	select {
	case <-m.Joined:
		return true
	default:
		return false
	}
}

// Newer implements tenant.Watcher.Newer.
func (m *Monitor) Newer() (revision uint64, addresses []string) {
	v := m.View()
	if v == nil {
		return 0, nil
	}
	own := m.ClaimOf(v)
	m.mu.Lock()
	defer m.mu.Unlock()
	revision = m.newest
	for _, peer := range append(slices.Clone(lineage.Witnesses(v.Cluster())), m.rival, m.successor) {
		if yieldsTo(own, peer) != nil {
			revision = max(revision, own.Revision+1)
			addresses = append(addresses, peer.MetadataAddrs...)
		}
	}
	return revision, addresses
}
