package viewtrust

import (
	"errors"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/cluster/lineage"
)

var errPromoted = errors.New("a standby region was promoted, and this node has not received the new metadata yet")

// Successor returns the claim of a promoted lineage that has replaced that of the current view, or nil. The pointer changes only with
// the lineage, or with the addresses of its metadata nodes.
func (m *Monitor) Successor() *lineage.Claim {
	own := m.Claim()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !lineage.Promoted(m.successor, own) {
		return nil
	}
	return m.successor
}

// noteSuccessor remembers peer if it has the newest promoted lineage so far. The caller holds m.mu.
func (m *Monitor) noteSuccessor(own, peer *lineage.Claim) {
	if !lineage.Promoted(peer, own) || peer.Revision <= m.successor.GetRevision() {
		return
	}
	if !peer.Voter && !failback.IsPlausible(m.View().Cluster(), peer) {
		return
	}
	if peer.HistoryId == m.successor.GetHistoryId() && slices.Equal(peer.MetadataAddrs, m.successor.GetMetadataAddrs()) {
		return
	}
	m.successor = lineage.Brief(peer)
	if m.OnSuccessor != nil {
		m.OnSuccessor()
	}
}
