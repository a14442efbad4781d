package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/flushaudit"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// recordFlushes records successful calls of FLUSHALL or FLUSHDB for the audit log, and ignores other commands.
func (n *nodeStats) recordFlushes(s *Session, cmd *command, calls int) {
	if cmd.Kind != family.KindFlush {
		return
	}
	g := &s.auth.grant
	n.flushes.Record(flushaudit.Flush{
		Command: cmd.Name, Calls: calls, NamespaceID: g.NamespaceID, Namespace: s.auth.view.Namespace(g.NamespaceID).Name,
		DB: s.DB, TokenID: g.TokenID, Client: s.Peer.Remote,
	}, n.env.Clock())
}

// Flushed returns a channel that receives a value when TakeFlushes has something to return.
func (e *Executor) Flushed() <-chan struct{} { return e.stats.flushes.Ready() }

// TakeFlushes returns the flushes since the last call, for at most 12 namespaces. Those with the most flushes come
// first, and the rest are left for the next call.
func (e *Executor) TakeFlushes() []*atollpb.Flushes { return e.stats.flushes.Take(e.env.Clock()) }
