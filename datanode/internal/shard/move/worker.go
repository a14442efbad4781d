// Package move is the data nodes' part of moving a shard to another group, and of splitting it. On each primary a Worker
// follows the view. It sends and receives the shards of open moves, clears the seals of aborted moves, drops stale copies,
// and carries out assignments. Package placement makes the decisions, and package store does the reading and writing.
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
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/retention"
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
	// Restoring, if not nil, reports whether a restore on this node writes to a namespace.
	Restoring func(namespace uint64) bool
	// PreserveUndoneSplit reports whether the writes to the children of a split that a promotion has undone are listed as lost writes.
	// If not, it starts that. It doesn't block.
	PreserveUndoneSplit func(s *store.Store, n *tenant.Namespace, split uint64) (done bool)
	// BytesPerSecond bounds a move whose request has no bound of its own. 0 means no bound.
	BytesPerSecond int64
	TimeoutScale   rpc.TimeoutScale
	Now            func() time.Time
	Retention      *retention.Clock // If it is not nil, it keeps a jump of Now from dropping stale copies early.
	Log            *slog.Logger
}

// Worker does a primary's part of all moves. It does nothing on a replica.
type Worker struct {
	cfg Config

	// Only Run accesses these fields.
	primary primary                      // Its view is the last one whose changes are in pending.
	pending map[placement.ShardID]bool   // The shards that need another look even if their record doesn't change.
	drops   map[placement.ShardID]uint64 // For each drop that the in-sync set may still lack, an index of the log at or after its entry.
	sending map[placement.ShardID]*sender
	senders sync.WaitGroup

	transferEnded chan struct{} // Wakes Run.

	mu        sync.Mutex
	transfers map[*transfer]int                         // Those in progress, in either direction, with the number of their goroutines.
	receiving map[placement.ShardID]*receiver           // The transfers that a source may resume, by shard.
	strays    map[placement.ShardID]*atollpb.CopyReport // By shard.
	checked   primary                                   // The store, epoch and view for which all copies have been checked.
	// The shards whose transfer has ended since Run last looked. The transfer may have changed the copy after the
	// last change of the view, as a late seal does.
	ended []placement.ShardID
}

// NewWorker returns a Worker. Call Run on it.
func NewWorker(c Config) *Worker {
	return &Worker{
		cfg: c, pending: make(map[placement.ShardID]bool), sending: make(map[placement.ShardID]*sender), transferEnded: make(chan struct{}, 1),
		drops: make(map[placement.ShardID]uint64), transfers: make(map[*transfer]int), receiving: make(map[placement.ShardID]*receiver),
		strays: make(map[placement.ShardID]*atollpb.CopyReport),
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

// placementOf returns what the view says about a shard. ok is false if the shard is unknown or deleted.
func (p primary) placementOf(id placement.ShardID) (a placement.Admission, ok bool) {
	a = placement.Admission{Group: p.group, Revision: p.view.Revision(), History: placement.LineageID(p.view.Cluster())}
	shard, ns := p.view.Shard(id)
	if ns == nil || ns.Deleted() {
		return a, false
	}
	a.Placement, a.Origin = shard.Placement, shard.Origin()
	return a, true
}

func (p primary) copyState(id placement.ShardID) placement.Copy { return p.store.CopyState(uint64(id)) }

func (p primary) usage(id placement.ShardID) store.Counters { return p.store.Usage(uint64(id)) }

func (p primary) setCopyState(id placement.ShardID, revision uint64, from, to placement.Copy) error {
	return p.store.SetCopyState(uint64(id), revision, from, to)
}

// logger returns a logger that names a shard's namespace, and the shard unless it is the root.
func (w *Worker) logger(v *tenant.View, id placement.ShardID) *slog.Logger {
	if shard, ns := v.Shard(id); ns != nil && !shard.IsRoot() {
		return w.cfg.Log.With("namespace_id", ns.ID, "shard_id", uint64(id))
	}
	return w.cfg.Log.With("namespace_id", uint64(id))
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
		w.queueChangedShards()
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

// queueChangedShards adds the shards whose records have changed to pending. It goes through all shards only in a new
// epoch, or if the view's recent changes are no longer known.
func (w *Worker) queueChangedShards() {
	v, touched, known := w.cfg.Views.ChangedNamespaces(w.primary.view)
	was, now := w.primary, w.primaryState(v)
	w.primary = now
	w.mu.Lock()
	for _, id := range w.ended {
		w.pending[id] = true
	}
	for id, r := range w.strays {
		if slices.Contains(touched, r.OriginNamespaceId) { // The purge of a namespace includes children that its record lacks.
			w.pending[id] = true
		}
		if now.store != nil && now.copyState(id) != placement.CopyOf(r) { // A restore has filled a missing shard.
			w.pending[id] = true
		}
	}
	w.ended = nil
	maps.DeleteFunc(w.receiving, func(_ placement.ShardID, r *receiver) bool { return !r.isMoveInProgress() })
	w.mu.Unlock()
	if now.store == was.store && now.epoch == was.epoch && known && now.store != nil {
		for _, id := range touched {
			w.queueShards(was.view.Namespace(id)) // A shard may have left the record.
			w.queueShards(v.Namespace(id))
		}
		return
	}
	if now.store == nil || now.store != was.store || now.epoch != was.epoch {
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
			w.queueShards(ns)
		}
	}
	for _, id := range now.store.MovedNamespaces() {
		w.pending[placement.ShardID(id)] = true
	}
}

func (w *Worker) queueShards(ns *tenant.Namespace) {
	if ns == nil {
		return
	}
	for _, s := range ns.AllShards() {
		w.pending[s.ID] = true
	}
}

// reconcile brings the pending shards in line with the view. It reports stray copies, and starts and stops
// transfers first, because the other steps wait for the disk and for the metadata service. Of those steps, clearing seals
// comes first, because clients wait for it.
func (w *Worker) reconcile(ctx context.Context) {
	p, ids := w.primary, slices.Sorted(maps.Keys(w.pending))
	for _, id := range ids {
		a, _ := p.placementOf(id)
		w.recordIfStray(id) // A report without it would say that all is well.
		m := placement.Sends(a, p.epoch)
		if s := w.sending[id]; s != nil && (s.move != m.GetId() || s.lineageID != a.History) {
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
		// Don't let many slow steps delay the next transfer. The remaining shards stay pending.
		if ctx.Err() != nil || time.Since(began) > recheckEvery && w.cfg.Views.Current() != p.view {
			return
		}
		again, err := w.reconcileCopy(ctx, id)
		if err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrPrimaryUnconfirmed) {
			w.logger(w.primary.view, id).Warn("can't update this group's copy of a namespace yet; retrying", "err", err)
		}
		if err == nil && !again {
			delete(w.pending, id)
		}
	}
}

// sortSealedFirst moves the shards whose seal is to be cleared to the front.
func (p primary) sortSealedFirst(ids []placement.ShardID) []placement.ShardID {
	front := 0
	for i, id := range ids {
		a, _ := p.placementOf(id)
		if _, ok := placement.Unseal(a, p.copyState(id)); ok {
			ids[front], ids[i] = ids[i], ids[front]
			front++
		}
	}
	return ids
}

// reconcileCopy takes the steps that the view asks of the group's copy of a shard. again is true if time alone may
// make another step due.
func (w *Worker) reconcileCopy(ctx context.Context, id placement.ShardID) (again bool, err error) {
	p, droppedAt := w.primary, w.drops[id]
	delete(w.drops, id)
	a, ok := p.placementOf(id)
	if !ok {
		return false, nil
	}
	defer w.recordIfStray(id)
	c := p.copyState(id)
	if next, ok := placement.Unseal(a, c); ok {
		return false, w.unseal(ctx, id, a, c, next)
	}
	if next, wipe, ok := placement.Adopt(a, c); ok {
		return false, w.applyAssignment(id, a, c, next, wipe)
	}
	now := w.cfg.Retention.Trusted(w.cfg.Now(), dropGrace(a))
	next, due := placement.Drop(a, c, now.UnixMilli(), p.store.DiskLow())
	if due == nil {
		if next, ok := placement.Reseal(a, c); ok {
			err = p.setCopyState(id, a.Revision, c, next)
		}
		return placement.StaleIn(a.Placement, a.Group) != nil, err
	}
	if p.store.WasPurged(uint64(id)) { // Another branch of the metadata has used the id, and deleted its rows.
		next = c
	}
	if split := placement.UndoneSplit(a.Placement, c); split != 0 {
		_, namespace := p.view.Shard(id)
		if !w.cfg.PreserveUndoneSplit(p.store, namespace, split) {
			return true, nil
		}
	}
	// An unchanged copy may come from an attempt that failed before its entry was fsynced.
	if next == c {
		err = p.store.WaitDurable(p.store.Applied().Index, store.Local)
	} else if err = p.setCopyState(id, a.Revision, c, next); err == nil {
		w.logger(w.primary.view, id).Info("dropped a stale copy of a namespace", "move", due.Move)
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
	return false, w.sendChangeMoveRequest(ctx, p, &atollpb.ChangeMoveRequest{NamespaceId: uint64(id), MoveId: due.Move, Change: atollpb.MoveChange_MOVE_CHANGE_DROPPED})
}

// unseal clears the seal of an aborted move. Clients are waiting, so a new primary does it as soon as it has its lease.
func (w *Worker) unseal(ctx context.Context, id placement.ShardID, a placement.Admission, c, next placement.Copy) error {
	ctx, cancel := context.WithTimeout(ctx, recheckEvery)
	defer cancel()
	if err := whenConfirmed(ctx, func() error { return w.primary.setCopyState(id, a.Revision, c, next) }); err != nil {
		return err
	}
	w.logger(w.primary.view, id).Info("a move was aborted after its seal; this group serves the namespace again", "move", c.SealedBy)
	return nil
}

// applyAssignment carries out an assignment of a shard to this group, by an operator or after a restore.
func (w *Worker) applyAssignment(id placement.ShardID, a placement.Admission, c, next placement.Copy, wipe bool) error {
	if wipe && c.Phase != placement.Dropped {
		dropped := c
		dropped.Phase = placement.Dropped
		if err := w.primary.setCopyState(id, a.Revision, c, dropped); err != nil {
			return err
		}
		c = dropped
	}
	if err := w.primary.setCopyState(id, a.Revision, c, next); err != nil {
		return err
	}
	w.logger(w.primary.view, id).Warn("this group now serves a namespace that was assigned to it", "empty", wipe)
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
