package datanode

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// storeHandle implements command.StoreHandle. It gives a command access to the store, together with a view that is new
// enough for the store's data. Callers that get the same store, reader epoch and view share one handle, so Acquire
// normally doesn't allocate.
type storeHandle struct {
	views   *tenant.Views
	view    *tenant.View
	group   *atollpb.Group
	store   *store.Store
	in      *store.ReaderEpoch
	primary bool
}

// Acquire implements command.Node. It ensures that no command sees data with a view that is older than the data
// requires (guarantee P1). The namespace argument is ignored: each transaction checks that the store serves its
// namespace.
//
// Acquire registers as a reader of the store before it compares the revisions. A replica waits for all registered
// readers before applying an entry that needs a newer view, so the comparison stays true until Release.
func (n *Node) Acquire(_ uint64) (command.StoreHandle, error) {
	for {
		s := n.member.Store()
		switch {
		case n.views.Current() == nil:
			return nil, fmt.Errorf("%w: this node has not received the cluster's metadata yet", command.ErrLoading)
		case s == nil:
			return nil, fmt.Errorf("%w: %s", command.ErrLoading, n.member.Status().Note)
		}
		if err := n.member.BlockedError(); err != nil {
			return nil, fmt.Errorf("%w: %w", command.ErrLoading, err)
		}
		in := s.Enter()
		if in == nil {
			if n.member.Store() == s {
				return nil, fmt.Errorf("%w: the node is shutting down", command.ErrLoading)
			}
			continue // A full sync has replaced the store in the meantime.
		}
		v := n.views.Current()
		need := s.Applied().MinRevision
		if !replication.ViewBeforeData(v.Revision(), need) {
			in.Leave()
			return nil, fmt.Errorf("%w: the data requires metadata revision %d, but this node has only reached revision %d", command.ErrLoading, need, v.Revision())
		}
		handle := n.storeHandleFor(s, in, v)
		if err := n.checkLineage(v, handle.group, need); err != nil {
			in.Leave()
			return nil, fmt.Errorf("%w: %w", command.ErrLoading, err)
		}
		return handle, nil
	}
}

func (n *Node) storeHandleFor(s *store.Store, in *store.ReaderEpoch, v *tenant.View) *storeHandle {
	h := n.lastHandle.Load()
	if h == nil || h.store != s || h.in != in || h.view != v {
		g := v.Group(n.member.GroupID())
		h = &storeHandle{views: n.views, view: v, group: g, store: s, in: in, primary: g.GetPrimary() == n.cfg.NodeID}
		n.lastHandle.Store(h)
	}
	return h
}

func (h *storeHandle) View() *tenant.View { return h.view }

func (h *storeHandle) Group() *atollpb.Group { return h.group }

func (h *storeHandle) Store() *store.Store { return h.store }

func (h *storeHandle) Primary() bool { return h.primary }

func (h *storeHandle) Newest() *tenant.View { return h.views.Current() }

func (h *storeHandle) Release() { h.in.Leave() }
