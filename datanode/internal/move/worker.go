// Package move is the data nodes' part of moving a namespace to another group. On each primary a Worker follows the
// view. It sends and receives the namespaces of open moves, clears the seals of aborted moves, drops stale copies, and
// carries out assignments. Package placement makes the decisions, and package store does the reading and writing.
package move

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// recheckEvery is the interval at which the worker retries failed steps, and looks for stale copies that are due.
const recheckEvery = time.Second

// Config is what a Worker needs from its node.
type Config struct {
	NodeID    string
	ClusterID func() string
	GroupID   func() uint32
	Views     *tenant.Views
	Store     func() *store.Store // Returns nil while the node has no store.
	// Conn returns a shared connection to a cluster address.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// Change makes one attempt to send a request to the metadata service.
	Change func(context.Context, *atollpb.ChangeMoveRequest) (*atollpb.ChangeMoveResponse, error)
	// BytesPerSecond bounds a move whose request has no bound of its own. 0 means no bound.
	BytesPerSecond int64
	TimeoutScale   rpc.TimeoutScale
	Now            func() time.Time
	Log            *slog.Logger
}

// Worker does a primary's part of all moves. It does nothing on a replica.
type Worker struct {
	cfg Config

	// Only Run accesses these fields.
	primary primary           // Its view is the last one whose changes are in pending.
	pending map[uint64]bool   // The namespaces that need another look even if their record doesn't change.
	drops   map[uint64]uint64 // For each drop that the in-sync set may still lack, an index of the log at or after its entry.
	sending map[uint64]*sender
	senders sync.WaitGroup

	transferEnded chan struct{} // Wakes Run.

	mu        sync.Mutex
	transfers map[*transfer]int              // Those in progress, in either direction, with the number of their goroutines.
	receiving map[uint64]*receiver           // The transfers that a source may resume, by namespace.
	strays    map[uint64]*atollpb.CopyReport // By namespace.
	checked   primary                        // The store, epoch and view for which all copies have been checked.
	// The namespaces whose transfer has ended since Run last looked. The transfer may have changed the copy after the
	// last change of the view, as a late seal does.
	ended []uint64
}

// NewWorker returns a Worker. Call Run on it.
func NewWorker(c Config) *Worker {
	return &Worker{
		cfg: c, pending: make(map[uint64]bool), sending: make(map[uint64]*sender), transferEnded: make(chan struct{}, 1),
		drops: make(map[uint64]uint64), transfers: make(map[*transfer]int), receiving: make(map[uint64]*receiver),
		strays: make(map[uint64]*atollpb.CopyReport),
	}
}

// primary is this node as the primary of one epoch, with one view. The zero value stands for any other role.
type primary struct {
	store *store.Store
	group uint32
	epoch uint64
	view  *tenant.View
}

// primaryState returns the node's present state with the view v, which may be nil.
func (w *Worker) primaryState(v *tenant.View) primary {
	s := w.cfg.Store()
	if s == nil || v == nil || s.Role() == store.Replica {
		return primary{}
	}
	return primary{store: s, group: w.cfg.GroupID(), epoch: s.Applied().Epoch, view: v}
}

// placementOf returns what the view says about a namespace. ok is false if the namespace is unknown or deleted.
func (p primary) placementOf(namespace uint64) (a placement.Admission, ok bool) {
	a = placement.Admission{Group: p.group, Revision: p.view.Revision(), History: p.view.Cluster().GetMetadataHistoryId()}
	ns := p.view.Namespace(namespace)
	if ns == nil || ns.Deleted() {
		return a, false
	}
	a.Placement = ns.Placement
	return a, true
}

// Run works until ctx ends.
func (w *Worker) Run(ctx context.Context) {
	defer w.senders.Wait()
	tick := time.NewTicker(recheckEvery)
	defer tick.Stop()
	for {
		viewChanged := w.cfg.Views.Changed()
		var roleChanged, committed <-chan struct{}
		if s := w.cfg.Store(); s != nil {
			_, roleChanged = s.WatchRole()
			committed = s.Log().CommitAdvanced(s.Log().Committed())
		}
		w.queueChangedNamespaces()
		if w.reconcile(ctx); len(w.drops) == 0 {
			committed = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-viewChanged:
		case <-roleChanged:
		case <-committed:
		case <-w.transferEnded:
		case <-tick.C:
		}
	}
}

// queueChangedNamespaces adds the namespaces whose records have changed to pending. It goes through all namespaces only in a new
// epoch, or if the view's recent changes are no longer known.
func (w *Worker) queueChangedNamespaces() {
	v, touched, known := w.cfg.Views.ChangedNamespaces(w.primary.view)
	was, now := w.primary, w.primaryState(v)
	w.primary = now
	w.mu.Lock()
	touched, w.ended = append(touched, w.ended...), nil
	maps.DeleteFunc(w.receiving, func(_ uint64, r *receiver) bool { return !r.isMoveInProgress() })
	w.mu.Unlock()
	if now.store == was.store && now.epoch == was.epoch && known && now.store != nil {
		for _, id := range touched {
			w.pending[id] = true
		}
		return
	}
	if now.store != was.store || now.epoch != was.epoch {
		for id := range w.sending {
			w.stopSending(id)
		}
		clear(w.pending)
		clear(w.drops)
	}
	w.mu.Lock()
	clear(w.strays)
	w.checked = primary{}
	w.mu.Unlock()
	if now.store == nil {
		return
	}
	for ns := range v.AllNamespaces() {
		if ns.Placement != nil {
			w.pending[ns.ID] = true
		}
	}
	for _, id := range now.store.MovedNamespaces() {
		w.pending[id] = true
	}
}

// reconcile brings the pending namespaces in line with the view. It reports stray copies, and starts and stops
// transfers first, because the other steps wait for the disk and for the metadata service. Of those steps, clearing seals
// comes first, because clients wait for it.
func (w *Worker) reconcile(ctx context.Context) {
	p, ids := w.primary, slices.Sorted(maps.Keys(w.pending))
	for _, id := range ids {
		a, ok := p.placementOf(id)
		w.setCopyMismatch(id, ok && placement.Stray(a, p.store.CopyState(id))) // A report without it would say that all is well.
		m := placement.Sends(a, p.epoch)
		if s := w.sending[id]; s != nil && (s.move != m.GetId() || s.history != a.History) {
			w.stopSending(id)
		}
		if s := w.sending[id]; s != nil {
			s.setRate(a.Placement.Request)
		} else if m != nil {
			w.startSending(ctx, id, a)
		}
	}
	w.mu.Lock()
	w.checked = p
	w.mu.Unlock()
	began := time.Now()
	for _, id := range p.sortSealedFirst(ids) {
		// Don't let many slow steps delay the next transfer. The remaining namespaces stay pending.
		if ctx.Err() != nil || time.Since(began) > recheckEvery && w.cfg.Views.Current() != p.view {
			return
		}
		again, err := w.reconcileCopy(ctx, id)
		if err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrPrimaryUnconfirmed) {
			w.cfg.Log.Warn("can't update this group's copy of a namespace yet; retrying", "namespace_id", id, "err", err)
		}
		if err == nil && !again {
			delete(w.pending, id)
		}
	}
}

// sortSealedFirst moves the namespaces whose seal is to be cleared to the front.
func (p primary) sortSealedFirst(ids []uint64) []uint64 {
	front := 0
	for i, id := range ids {
		a, _ := p.placementOf(id)
		if _, ok := placement.Unseal(a, p.store.CopyState(id)); ok {
			ids[front], ids[i] = ids[i], ids[front]
			front++
		}
	}
	return ids
}

// reconcileCopy takes the steps that the view asks of the group's copy of a namespace. again is true if time alone may
// make another step due.
func (w *Worker) reconcileCopy(ctx context.Context, id uint64) (again bool, err error) {
	p, droppedAt := w.primary, w.drops[id]
	delete(w.drops, id)
	a, ok := p.placementOf(id)
	if !ok {
		return false, nil
	}
	defer func() { w.setCopyMismatch(id, placement.Stray(a, p.store.CopyState(id))) }()
	c := p.store.CopyState(id)
	if next, ok := placement.Unseal(a, c); ok {
		return false, w.unseal(ctx, id, a, c, next)
	}
	if next, wipe, ok := placement.Adopt(a, c); ok {
		return false, w.applyAssignment(id, a, c, next, wipe)
	}
	next, due := placement.Drop(a, c, w.cfg.Now().UnixMilli(), p.store.DiskLow())
	if due == nil {
		if next, ok := placement.Reseal(a, c); ok {
			err = p.store.SetCopyState(id, a.Revision, c, next)
		}
		return placement.StaleIn(a.Placement, a.Group) != nil, err
	}
	// An unchanged copy may come from an attempt that failed before its entry was fsynced.
	if next == c {
		err = p.store.WaitDurable(p.store.Applied().Index, store.Local)
	} else if err = p.store.SetCopyState(id, a.Revision, c, next); err == nil {
		w.cfg.Log.Info("dropped a stale copy of a namespace", "namespace_id", id, "move", due.Move)
	}
	if err != nil {
		return true, err
	}
	if next != c || droppedAt == 0 {
		droppedAt = p.store.Applied().Index
	}
	// The report removes the listing, so a successor that lacks the drop would keep the copy for ever. A replica may be
	// down for long, and the worker must not wait for it.
	if p.store.Log().Committed() < droppedAt {
		w.drops[id] = droppedAt
		return true, nil
	}
	return false, w.sendChangeMoveRequest(ctx, p, &atollpb.ChangeMoveRequest{NamespaceId: id, MoveId: due.Move, Change: atollpb.MoveChange_MOVE_CHANGE_DROPPED})
}

// unseal clears the seal of an aborted move. Clients are waiting, so a new primary does it as soon as it has its lease.
func (w *Worker) unseal(ctx context.Context, id uint64, a placement.Admission, c, next placement.Copy) error {
	ctx, cancel := context.WithTimeout(ctx, recheckEvery)
	defer cancel()
	if err := whenConfirmed(ctx, func() error { return w.primary.store.SetCopyState(id, a.Revision, c, next) }); err != nil {
		return err
	}
	w.cfg.Log.Info("a move was aborted after its seal; this group serves the namespace again", "namespace_id", id, "move", c.SealedBy)
	return nil
}

// applyAssignment carries out an assignment of a namespace to this group, by an operator or after a restore.
func (w *Worker) applyAssignment(id uint64, a placement.Admission, c, next placement.Copy, wipe bool) error {
	if wipe && c.Phase != placement.Dropped {
		dropped := c
		dropped.Phase = placement.Dropped
		if err := w.primary.store.SetCopyState(id, a.Revision, c, dropped); err != nil {
			return err
		}
		c = dropped
	}
	if err := w.primary.store.SetCopyState(id, a.Revision, c, next); err != nil {
		return err
	}
	w.cfg.Log.Warn("this group now serves a namespace that was assigned to it", "namespace_id", id, "empty", wipe)
	return nil
}

// refusal is the metadata service's reason for refusing a change. A retry would get the same answer.
type refusal string

func (r refusal) Error() string { return "the metadata service refused the request: " + string(r) }

// sendChangeMoveRequest completes a request with the caller's identity, and makes one attempt to send it.
func (w *Worker) sendChangeMoveRequest(ctx context.Context, p primary, r *atollpb.ChangeMoveRequest) error {
	r.ClusterId, r.NodeId, r.GroupId, r.Epoch = w.cfg.ClusterID(), w.cfg.NodeID, p.group, p.epoch
	r.MetadataHistoryId = p.view.Cluster().GetMetadataHistoryId()
	reply, err := w.cfg.Change(ctx, r)
	if err == nil && reply.GetRefused() != "" {
		return refusal(reply.GetRefused())
	}
	return err
}
