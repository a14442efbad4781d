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

// lease is one generation with a view that its data allows. All that acquire the same two share one, so
// that a run allocates nothing for it.
type lease struct {
	views   *tenant.Views
	view    *tenant.View
	group   *atollpb.Group
	store   *store.Store
	in      *store.Door
	primary bool
}

// Acquire is command.Node. It is promise P1 for every command: no generation is entered by a view that
// is older than the data needs. All namespaces are in the group of this node, so one lease serves each of them.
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
			continue // swapped meanwhile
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

// View is command.Lease.
func (l *lease) View() *tenant.View { return l.view }

// Group is command.Lease.
func (l *lease) Group() *atollpb.Group { return l.group }

// Store is command.Lease.
func (l *lease) Store() *store.Store { return l.store }

// Primary is command.Lease.
func (l *lease) Primary() bool { return l.primary }

// Newest is command.Lease.
func (l *lease) Newest() *tenant.View { return l.views.Current() }

// Release is command.Lease.
func (l *lease) Release() { l.in.Leave() }

// Changed is command.Node.
func (n *Node) Changed() <-chan struct{} { return n.views.Changed() }

// WaitApplied is command.Node.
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

// shows reports whether this node has applied the entry of an index, or has nothing that could be looked at.
func (n *Node) shows(index uint64) bool {
	s := n.member.Store()
	return s == nil || s.Applied().Index >= index
}

// Publish is command.Node.
func (n *Node) Publish(m *command.Message) { n.relay.Publish((*relay.Message)(m)) }

// Acks is command.Node.
func (n *Node) Acks(index uint64) command.Acks { return command.Acks(n.member.Acks(index)) }

// Settled is command.Node.
func (n *Node) Settled(index uint64, d store.Durability) error {
	s := n.member.Store()
	if s == nil {
		return command.ErrLoading
	}
	return s.Settled(index, d)
}

// Save is command.Node.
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
	case <-ctx.Done(): // the save goes on
		return ctx.Err()
	}
}

// Saves is command.Node.
func (n *Node) Saves() command.Saves { return command.Saves(n.member.Saves()) }

// Facts is command.Node. It enters no store: its caller holds a lease, and a change of role between the
// two would wait for that lease, and this for the change.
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
