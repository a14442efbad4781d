package datanode

import (
	"context"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/store"
)

// This file has the methods of command.Node that only connect the executor to another part of the node.

// Changed implements command.Node. The channel is closed when the node installs its next view.
func (n *Node) Changed() <-chan struct{} { return n.views.Changed() }

// WaitApplied implements command.Node. If a full sync replaces the store during the wait, it waits on the new store.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	for {
		s := n.member.Store()
		if s == nil {
			return command.ErrLoading
		}
		err := s.WaitApplied(ctx, index)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if n.member.Store() == s {
			return fmt.Errorf("%w: the node is shutting down", command.ErrLoading)
		}
	}
}

// hasApplied reports whether this node has applied the entry at index. It is also true while the node has no store,
// because no client can read stale data then.
func (n *Node) hasApplied(index uint64) bool {
	s := n.member.Store()
	return s == nil || s.Applied().Index >= index
}

// Forward implements command.Node. It sends a session's write commands to the primary for execution.
func (n *Node) Forward(ctx context.Context, session command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
	return n.forwardClient.Forward(ctx, session, calls, reply)
}

// Visit implements command.Node. It returns a session on the primary, to which this replica forwards a client's
// commands.
func (n *Node) Visit(from command.ForwardOrigin) command.PrimarySession {
	return n.forwardClient.NewSession(from)
}

// Publish implements command.Node. It relays a pub/sub message to the other nodes of the group.
func (n *Node) Publish(m *command.Message) { n.relay.Publish((*relay.Message)(m)) }

// Acks implements command.Node. It counts the replicas that have acknowledged the entry at index.
func (n *Node) Acks(index uint64) command.Acks { return command.Acks(n.member.Acks(index)) }

func (n *Node) visibleAcks(w readbarrier.Writes, request bool) command.Acks {
	return command.Acks(n.member.VisibleAcks(w, request))
}

// Settled implements command.Node. It waits until the entry at index has reached durability d.
func (n *Node) Settled(index uint64, d store.Durability) error {
	s := n.member.Store()
	if s == nil {
		return command.ErrLoading
	}
	return s.WaitDurable(index, d)
}

// Save implements command.Node. It starts a save (an on-disk snapshot, as for BGSAVE). If wait is set, it blocks until
// the save ends.
func (n *Node) Save(ctx context.Context, wait bool) error {
	done, err := n.member.BeginSave()
	switch {
	case errors.Is(err, save.ErrBusy):
		return command.ErrSaving
	case err != nil || !wait:
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done(): // The save continues in the background.
		return ctx.Err()
	}
}

// Saves implements command.Node. It returns the status of the running save and of the last one.
func (n *Node) Saves() command.Saves { return command.Saves(n.member.SaveStatus()) }
