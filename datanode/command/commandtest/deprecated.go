package commandtest

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Deprecated: Use LocalPrimarySession.
//
//go:fix inline
type VisitOf = LocalPrimarySession

// Deprecated: Use NewFrozen.
//
//go:fix inline
func NewStanding(tb testing.TB) *Bench { return NewFrozen(tb) }

// Deprecated: Use InstallView.
func (b *Bench) Install(tb testing.TB, f *atollpb.ViewFrame) *tenant.View {
	return b.InstallView(tb, f)
}

// Deprecated: Use LastAcquiredNamespace.
func (n *Node) Acquired() (namespace uint64) { return n.LastAcquiredNamespace() }

// Deprecated: Use SetReplicaAcks.
func (n *Node) Ack(written, synced int) { n.SetReplicaAcks(written, synced) }

// Deprecated: Use SetSaves.
func (n *Node) SaveDone(s command.Saves) { n.SetSaves(s) }
