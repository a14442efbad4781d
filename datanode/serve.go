package datanode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// storeHandle implements command.Lease. It pairs an entered generation of the store with a view that is new enough for
// its data. All callers that acquire the same pair share one handle, so Acquire normally doesn't allocate.
type lease struct {
	views   *tenant.Views
	view    *tenant.View
	group   *atollpb.Group
	store   *store.Store
	in      *store.Door
	primary bool
}

// Acquire implements command.Node. It enforces guarantee P1 for every command: data is never served with a view that is
// older than the data requires. The namespace is ignored, because all namespaces are in this node's group.
//
// It enters the store before it compares the revisions. A replica waits for all entered readers before it applies an
// entry that needs a newer view, so the comparison stays true until Release.
func (n *Node) Acquire(_ uint64) (command.Lease, error) {
	for {
		s := n.member.Store()
		switch {
		case n.views.Current() == nil:
			return nil, fmt.Errorf("%w: no view", command.ErrLoading)
		case s == nil:
			return nil, fmt.Errorf("%w: %s", command.ErrLoading, n.member.Status().Note)
		}
		if why := n.member.Blocked(); why != nil {
			return nil, fmt.Errorf("%w: %s", command.ErrLoading, *why)
		}
		in := s.Enter()
		if in == nil {
			if n.member.Store() == s {
				return nil, fmt.Errorf("%w: the node is shutting down", command.ErrLoading)
			}
			continue // A full sync has replaced the store in the meantime.
		}
		v := n.views.Current()
		if need := s.Applied().MinRevision; !replication.ViewBeforeData(v.Revision(), need) {
			in.Leave()
			return nil, fmt.Errorf("%w: the data needs view %d, this node has %d", command.ErrLoading, need, v.Revision())
		}
		return n.leaseOf(s, in, v), nil
	}
}

func (n *Node) leaseOf(s *store.Store, in *store.Door, v *tenant.View) *lease {
	l := n.lease.Load()
	if l == nil || l.store != s || l.in != in || l.view != v {
		g := v.Group(n.member.GroupID())
		l = &lease{n.views, v, g, s, in, g.GetPrimary() == n.cfg.NodeID}
		n.lease.Store(l)
	}
	return l
}

// View implements command.Lease.
func (l *lease) View() *tenant.View { return l.view }

// Group implements command.Lease.
func (l *lease) Group() *atollpb.Group { return l.group }

// Store implements command.Lease.
func (l *lease) Store() *store.Store { return l.store }

// Primary implements command.Lease.
func (l *lease) Primary() bool { return l.primary }

// Newest implements command.Lease.
func (l *lease) Newest() *tenant.View { return l.views.Current() }

// Release implements command.Lease.
func (l *lease) Release() { l.in.Leave() }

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
func (n *Node) shows(index uint64) bool {
	s := n.member.Store()
	return s == nil || s.Applied().Index >= index
}

// Forward implements command.Node. It has the primary execute a session's writes.
func (n *Node) Forward(ctx context.Context, session command.ForwardSession, calls [][][]byte, reply func(command.ForwardReply)) error {
	return n.forwardClient.Forward(ctx, session, calls, reply)
}

// Visit implements command.Node. It returns a forwarded session on the primary.
func (n *Node) Visit(from command.ForwardSession) command.Visit {
	return n.forwardClient.NewSession(from)
}

// Publish implements command.Node. It relays a pub/sub message to the other nodes of the group.
func (n *Node) Publish(m *command.Message) { n.relay.Publish((*relay.Message)(m)) }

// Acks implements command.Node. It counts the replicas that have acknowledged the entry at index.
func (n *Node) Acks(index uint64) command.Acks { return command.Acks(n.member.Acks(index)) }

// Settled implements command.Node. It waits until the entry at index has reached durability d.
func (n *Node) Settled(index uint64, d store.Durability) error {
	s := n.member.Store()
	if s == nil {
		return command.ErrLoading
	}
	return s.Settled(index, d)
}

// Save implements command.Node. It starts a save, and waits for its end if wait is set.
func (n *Node) Save(ctx context.Context, wait bool) error {
	done, err := n.member.BeginSave()
	switch {
	case errors.Is(err, replication.ErrSaving):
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
func (n *Node) Saves() command.Saves { return command.Saves(n.member.Saves()) }

// Facts implements command.Node. It must not enter the store, or it could deadlock: its caller holds a store handle, a
// role change waits for that handle, and entering the store waits for the role change.
func (n *Node) Facts() command.Facts {
	st := n.member.Status()
	f := command.Facts{
		NodeID: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), RESPAddr: n.cfg.RESPAddr, ClusterAddr: n.cfg.ClusterAddr,
		State: stateName(st.State), Note: st.Note, SourceUp: st.SourceUp, Syncing: st.Syncing,
		ViewAge: n.views.Silence(), Roster: n.member.Roster(),
	}
	if !st.Heard.IsZero() {
		f.LagSeconds = int64(time.Since(st.Heard).Seconds())
	}
	s := n.member.Store()
	if s == nil {
		return f
	}
	if why := n.member.Differs(); why != "" {
		f.Note = why
	}
	if why := readOnly(s); why != "" {
		f.State, f.Note, f.Damaged = "read-only", why, s.Damaged() != nil
	}
	log, applied := s.Log().State(), s.Applied()
	f.Written = command.Position{History: applied.History, Epoch: log.LastEpoch, Index: log.Last}
	f.SyncedIndex, f.CommitIndex, f.AppliedIndex = log.SyncedIndex, log.Committed, applied.Index
	v := n.views.Current()
	for _, k := range n.member.Followers() {
		follower := command.FollowerFacts{NodeID: k.NodeID, AppliedIndex: k.Applied, LagSeconds: int64(time.Since(k.Heard).Seconds()), Copying: k.Applied == 0 && log.Last > 0}
		if v != nil {
			follower.RESPAddr = v.Node(k.NodeID).GetRespAddr()
		}
		f.Followers = append(f.Followers, follower)
	}
	return f
}

func stateName(s atollpb.NodeState) string {
	switch s {
	case atollpb.NodeState_NODE_STATE_SERVING:
		return "serving"
	case atollpb.NodeState_NODE_STATE_SYNCING:
		return "syncing"
	case atollpb.NodeState_NODE_STATE_READ_ONLY:
		return "read-only"
	default:
		return "loading"
	}
}
