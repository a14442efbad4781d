package lost

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// WriteBack runs on the primary, whose store is s. It writes back the lost writes that a node sends.
func (m *Manager) WriteBack(ctx context.Context, s *store.Store, r *atollpb.PutBackRequest) (*atollpb.PutBackResponse, error) {
	if m.cfg.Values == nil {
		return nil, status.Error(codes.Unimplemented, "this node doesn't support writing back lost writes")
	}
	if err := m.awaitView(ctx, r.GetRevision()); err != nil {
		return nil, err
	}
	out := &atollpb.PutBackResponse{Known: MatchEntry(ctx, s, r.GetAfterIndex(), r.GetAfterSum()), Refusals: make(map[uint32]string)}
	seen := newChangeTracker(s, r)
	seen.unknown = out.GetKnown() != atollpb.Known_KNOWN_SAME
	for i, v := range r.GetKeys() {
		if ctx.Err() != nil {
			return nil, status.FromContextError(ctx.Err()).Err()
		}
		result, refused := atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, "the namespace has moved to another group, or is being moved"
		if s.CopyState(v.GetNamespaceId()).CheckWritable() == nil {
			result, refused = m.cfg.Values.Write(ctx, v, func() (bool, error) { return seen.changed(ctx, v) })
		}
		if seen.unknown && out.GetKnown() == atollpb.Known_KNOWN_SAME { // Retention has just removed the entries.
			out.Known = atollpb.Known_KNOWN_GONE
		}
		out.Results = append(out.Results, result)
		if refused != "" {
			out.Refusals[uint32(i)] = refused
		}
	}
	return out, nil
}

// awaitView waits until the node's view has a revision, which is 0 in the requests of earlier releases. It returns a
// gRPC status error.
func (m *Manager) awaitView(ctx context.Context, revision uint64) error {
	if revision == 0 {
		return nil
	}
	_, err := m.cfg.Views.Wait(ctx, revision)
	return status.FromContextError(err).Err()
}

// changeTracker finds out which keys of a write-back request have been changed by log entries after a given index.
type changeTracker struct {
	store   *store.Store
	unknown bool // The log can't tell, so every key counts as changed.
	upTo    uint64
	keys    map[uint64]bool // Whether a key or a whole database has changed, by its hash.
}

func newChangeTracker(s *store.Store, r *atollpb.PutBackRequest) *changeTracker {
	n := &changeTracker{store: s, upTo: r.GetAfterIndex(), keys: make(map[uint64]bool)}
	for _, v := range r.GetKeys() {
		key, db := editsOf(v)
		n.keys[key.Hash()], n.keys[db.Hash()] = false, false
	}
	return n
}

// editsOf returns the two kinds of change that affect v: a change of its key, and a change of its whole database.
func editsOf(v *atollpb.LostValue) (key, db store.Edit) {
	key = store.Edit{Namespace: v.GetNamespaceId(), DB: int(v.GetDb()), Key: v.GetKey()}
	return key, store.Edit{Namespace: key.Namespace, DB: key.DB, Whole: true}
}

// changed reports whether v's key has been changed. It first reads the log entries that were appended since the last
// call. It returns errMoved if the log can't tell, because another group may have served the namespace.
func (n *changeTracker) changed(ctx context.Context, v *atollpb.LostValue) (bool, error) {
	if n.store.CopyState(v.GetNamespaceId()).Move != v.GetPlacedBy() {
		return true, errMoved
	}
	if n.unknown {
		return true, nil
	}
	err := eachEdit(ctx, n.store, n.upTo, n.store.Log().State().Last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		n.upTo = e.Index
		if edit.Namespace == 0 {
			return true
		}
		if _, asked := n.keys[edit.Hash()]; asked {
			n.keys[edit.Hash()] = true
		}
		return true
	})
	if errors.Is(err, replog.ErrGone) {
		n.unknown = true
		return true, nil
	}
	key, db := editsOf(v)
	return n.keys[key.Hash()] || n.keys[db.Hash()], err
}
