package exectest

import (
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// NewForwardingPair returns a primary and a replica that forwards writes to it. They have the same view but separate stores, and nothing is replicated.
func NewForwardingPair(t *testing.T) (primary, replica *commandtest.Bench, forwarder *command.Forwarder) {
	t.Helper()
	primary, replica = commandtest.New(t), commandtest.New(t)
	replica.Node.SetReplica(true)
	forwarder = command.NewForwarder(primary.Executor)
	replica.Node.OnForward = func(s command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
		for _, args := range calls {
			reply(forwarder.Execute(s, args))
		}
		return nil
	}
	return primary, replica, forwarder
}

// NewReplicaAndPrimary is like NewForwardingPair, but the replica also opens forwarded sessions, so it accepts every command.
func NewReplicaAndPrimary(t *testing.T) (primary, replica *commandtest.Bench) {
	primary, replica, _ = NewForwardingPair(t)
	replica.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		return &commandtest.LocalPrimarySession{From: from, Guest: primary.Executor.OpenForwardedSession()}
	}
	return primary, replica
}

// ShipLog appends to a replica's log, and applies, the primary's entries that the replica lacks.
func ShipLog(t *testing.T, from, to *store.Store) {
	t.Helper()
	for next := to.Applied().Index + 1; next <= from.Applied().Index; next++ {
		storetest.Replicate(t, from, to, next)
	}
}

// LaggingGroup is a CommitWaiter whose replicas have the entries up to an index.
type LaggingGroup struct{ Index atomic.Uint64 }

func (g *LaggingGroup) Kept(index uint64, _ store.Durability) bool { return index <= g.Index.Load() }
func (*LaggingGroup) Takes() (now, soon bool)                      { return true, true }
func (*LaggingGroup) Appending(uint64)                             {}
func (*LaggingGroup) Keep(uint64, store.Durability) error          { return nil }

// StalledReplicas is a group whose replicas have the log only up to an index.
type StalledReplicas struct{ Last uint64 }

func (g StalledReplicas) Kept(index uint64, _ store.Durability) bool { return index <= g.Last }
func (StalledReplicas) Takes() (now, soon bool)                      { return true, true }
func (StalledReplicas) Appending(uint64)                             {}
func (g StalledReplicas) Keep(index uint64, _ store.Durability) error {
	if index > g.Last {
		return store.ErrMaybe
	}
	return nil
}
