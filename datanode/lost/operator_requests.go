package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	pageKeysMax     = 1000            // The most keys in one response.
	shownKeyMax     = 1024            // Longer key names are truncated to this many bytes.
	pageBytesMax    = 1 << 20         // Bytes of keys after which a response ends. Metadata nodes accept messages of up to 4 MiB.
	previewValueMax = 1 << 20         // Values with more bytes get no preview.
	batchKeys       = 256             // The most keys in one write-back request to the primary.
	batchBytes      = 8 << 20         // Bytes of values after which a write-back request is sent.
	pageTimeMax     = 3 * time.Second // After this time a response ends, with a cursor for the next request.
)

// HandleOperatorRequest handles an operator's request about this node's lost writes: to list them, write them back, copy them into
// another namespace, or remove them.
func (m *Manager) HandleOperatorRequest(ctx context.Context, r *atollpb.LostRequest) (*atollpb.LostResponse, error) {
	if err := recipient.Of(r).Check(m.cfg.ClusterID(), m.cfg.NodeID); err != nil {
		return nil, err
	}
	if err := m.awaitView(ctx, r.GetRevision()); err != nil {
		return nil, err
	}
	writes := r.GetOp() == atollpb.LostOp_LOST_OP_RESTORE || r.GetOp() == atollpb.LostOp_LOST_OP_COPY
	if writes && r.GetAfter() == "" {
		if err := m.awaitListed(ctx); err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	var holders otherHolders
	var err error
	if r.GetOp() == atollpb.LostOp_LOST_OP_RESTORE {
		holders, err = m.findOtherHolders(ctx)
		if err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	l := &m.lists
	l.mu.Lock()
	defer l.mu.Unlock()
	names := m.cfg.Saves.ListByPrefix(lostPrefix)
	slices.SortFunc(names, m.compareNewestFirst)
	w := &listWalk{
		m: m, ctx: ctx, view: m.cfg.Views.Current(), request: r, out: &atollpb.LostResponse{}, deadline: m.cfg.Now().Add(pageTimeMax),
		newer: map[uint64]bool{}, holders: holders, batch: map[uint32][]int{},
	}
	switch r.GetOp() {
	case atollpb.LostOp_LOST_OP_REMOVE:
		err = m.removeLists(names, r)
	case atollpb.LostOp_LOST_OP_LIST, atollpb.LostOp_LOST_OP_RESTORE, atollpb.LostOp_LOST_OP_COPY:
		if r.GetValues() {
			m.cfg.Logger.Info("showing the values of lost writes to an operator", "token_id", r.GetTokenId(), "namespace_id", r.GetNamespaceId())
		}
		usable := slices.DeleteFunc(slices.Clone(names), m.hasReusedID)
		if writes && r.GetAfter() == "" && len(usable) < len(names) {
			w.out.Keys = append(w.out.Keys, &atollpb.LostKey{Key: "*", State: Unknown.String(), Refused: reasonReusedID})
		}
		err = w.walk(usable)
	default:
		return nil, status.Error(codes.InvalidArgument, "the requested operation is unknown")
	}
	if writes {
		w.out.Lists = append(w.out.Lists, m.describeUnlistedSaves(w.out.Lists)...)
	}
	m.recountKeys()
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return w.out, nil
}

const reasonReusedID = "a whole list is left out, because it is from before a recovery of the metadata, and its ids may now belong to other namespaces"

// hasReusedID reports whether a list is from before a recovery of the metadata, and has keys under an id that may now mean another
// namespace.
func (m *Manager) hasReusedID(name string) bool {
	about, err := Read(m.cfg.FS, m.cfg.Saves.Path(name))
	if err != nil || about.MadeMs >= m.cfg.Views.Current().Claim().GetBeganMs() {
		return false
	}
	reused := slices.ContainsFunc(about.Namespaces, func(n Namespace) bool { return m.cfg.Views.WasReused(n.ID) })
	if reused {
		m.cfg.Logger.Warn("a list of lost writes is left out, because it belongs to an abandoned branch of the metadata", "list", name)
	}
	return reused
}

// compareNewestFirst orders list names from newest to oldest. The newest list has a key's latest lost value, so it is written
// back first.
func (m *Manager) compareNewestFirst(a, b string) int {
	of := func(name string) int64 {
		about, err := Read(m.cfg.FS, m.cfg.Saves.Path(name))
		if err != nil {
			return 0
		}
		return about.MadeMs
	}
	return int(of(b) - of(a))
}

func (m *Manager) removeLists(names []string, r *atollpb.LostRequest) error {
	for _, name := range names {
		about, err := Read(m.cfg.FS, m.cfg.Saves.Path(name))
		if err == nil && about.Save != "" {
			err = m.dropSave(about.Save)
		}
		if err = errors.Join(err, m.dropSave(name)); err != nil {
			return err
		}
		m.cfg.Logger.Warn("removed a list of lost writes, as an operator asked for", "list", name, "keys", about.Keys, "token_id", r.GetTokenId())
	}
	return nil
}

func (m *Manager) dropSave(name string) error {
	if err := m.cfg.Saves.ClaimDir(); err != nil {
		return err
	}
	defer m.cfg.Saves.ReleaseDir()
	if err := m.cfg.Saves.Remove(name); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// listWalk is the state of one paged request from an operator. It iterates over the keys of all lists of lost writes,
// starting at the request's cursor.
type listWalk struct {
	m        *Manager
	ctx      context.Context
	view     *tenant.View
	request  *atollpb.LostRequest
	out      *atollpb.LostResponse
	size     int // The approximate size of out.Keys in bytes.
	deadline time.Time
	newer    map[uint64]bool // The hashes of the keys in all lists that are newer than the current one.
	holders  otherHolders    // Only a restore in place asks the other nodes.

	list  *List
	batch map[uint32][]int // Positions in list of the keys for the next write-back requests, by the group that gets them.
	keys  int              // The number of keys in batch.
	bytes uint64
}

// walk adds a description of every list to the response, and processes keys from the request's cursor until the
// response is full.
func (w *listWalk) walk(names []string) error {
	first, from := 0, 0
	if w.request.GetAfter() != "" {
		name, at, _ := strings.Cut(w.request.GetAfter(), "/")
		n, err := strconv.Atoi(at)
		if err != nil || n < 0 {
			return fmt.Errorf("after: %q is not a valid cursor", w.request.GetAfter())
		}
		if i := slices.Index(names, name); i >= 0 { // If the cursor's list was removed, start again from the beginning.
			first, from = i, n
		}
	}
	for i, name := range names {
		err := w.walkList(name, from, i < first)
		if err != nil {
			return fmt.Errorf("list %s: %w", name, err)
		}
		if i >= first {
			from = 0
		}
		if i < len(names)-1 && w.request.GetOp() != atollpb.LostOp_LOST_OP_LIST {
			for k := range w.list.Len() {
				if w.list.State(k) != Unacknowledged || w.copiesToOtherNamespace() || w.request.GetOverwrite() { // Otherwise it isn't written.
					w.newer[w.list.Hash(k)] = true
				}
			}
		}
	}
	return nil
}

// walkList processes the keys of one list, starting at position from. If done is true, an earlier response has covered
// the keys, and the list is only described.
func (w *listWalk) walkList(name string, from int, done bool) (err error) {
	began := w.m.cfg.Now()
	if w.list, err = w.m.openAndRefreshList(w.ctx, name); err != nil {
		return err
	}
	w.deadline = w.deadline.Add(w.m.cfg.Now().Sub(began)) // Otherwise a slow refresh would leave every response empty.
	defer func() { err = errors.Join(err, w.list.Close()) }()
	for i := from; !done && w.out.GetNext() == "" && i < w.list.Len(); i++ {
		if w.responseFull() {
			w.out.Next = fmt.Sprintf("%s/%d", name, i)
			break
		}
		if err := w.processKey(i); err != nil {
			return errors.Join(err, w.list.Save())
		}
	}
	if w.request.GetOp() != atollpb.LostOp_LOST_OP_LIST && !done {
		err = errors.Join(w.writeBatch(), w.list.Save())
		delete(w.m.lists.counts, name)
	}
	w.out.Lists = append(w.out.Lists, w.m.describeList(name, w.list))
	return err
}

func (w *listWalk) processKey(i int) error {
	k, err := w.list.Key(i, false)
	if ns := w.request.GetNamespaceId(); err != nil || ns != 0 && ns != w.list.About.namespaceOf(w.view, k.Namespace) {
		return err
	}
	w.out.LookedAt++
	if w.request.GetOp() != atollpb.LostOp_LOST_OP_LIST {
		return w.queueWriteBack(i, k)
	}
	shown := w.addKeyToResponse(i, k, "")
	if w.request.GetValues() && k.What == Written {
		shown.Value, err = w.preview(i, k)
		w.size += len(shown.GetValue())
	}
	return err
}

// preview returns the beginning of a key's lost value as text, or in parentheses why it isn't shown.
func (w *listWalk) preview(i int, k Key) (string, error) {
	switch {
	case k.Bytes == 0 && w.list.About.Save == "":
		return "(not kept)", nil
	case k.Bytes == 0:
		return "(only in the save)", nil
	case k.Bytes > previewValueMax:
		return "(too large to show)", nil
	}
	k, err := w.list.Key(i, true)
	if err != nil {
		return "", err
	}
	return w.m.cfg.Values.Preview(k.Value)
}

// copiesToOtherNamespace reports whether the lost values are being copied into another namespace. Copying doesn't restore the original
// keys, so their states in the list don't change.
func (w *listWalk) copiesToOtherNamespace() bool {
	return w.request.GetOp() == atollpb.LostOp_LOST_OP_COPY
}

// responseFull reports whether the response has reached its limit of keys, bytes or time.
func (w *listWalk) responseFull() bool {
	most := min(cmp.Or(int(w.request.GetLimit()), pageKeysMax), pageKeysMax)
	return len(w.out.GetKeys()) >= most || w.size >= pageBytesMax || w.m.cfg.Now().After(w.deadline)
}

// addKeyToResponse adds key i to the response. refused is the reason why the key was not written, if any.
func (w *listWalk) addKeyToResponse(i int, k Key, refused string) *atollpb.LostKey {
	out := &atollpb.LostKey{
		NamespaceId: w.list.About.namespaceOf(w.view, k.Namespace), Db: uint32(k.DB), Key: shownKey(k.Name), What: k.What.String(), Type: typeName(k), Bytes: k.Bytes,
		TimeMs: k.TimeMS, State: w.list.State(i).String(), Refused: refused,
	}
	w.size += len(out.GetKey()) + len(refused) + 64
	w.out.Keys = append(w.out.Keys, out)
	return out
}

// queueWriteBack adds key i to the next write-back batch, or reports the key if it can't be written back.
func (w *listWalk) queueWriteBack(i int, k Key) error {
	switch {
	case w.list.State(i) == Restored && !w.copiesToOtherNamespace():
		return nil
	case w.newer[w.list.Hash(i)], w.lostAgainAfterSplit(k): // Only a key's latest lost write is restored or copied.
		w.addKeyToResponse(i, k, "")
		return nil
	case !w.copiesToOtherNamespace() && w.namespaceWasLost(k):
		w.addKeyToResponse(i, k, w.lostNamespaceReason(k))
		return nil
	case k.What == Emptied:
		w.addKeyToResponse(i, k, "the lost write emptied the database or swapped it with another one, and can't be written back: repeat that operation manually if you still want it")
		return nil
	case k.DB == store.FunctionsDB, k.What == Written && k.Bytes == 0:
		reason := "its value is not in the list of lost writes"
		if w.list.About.Save != "" {
			reason += ": get it from the save " + w.list.About.Save
		}
		w.addKeyToResponse(i, k, reason)
		return nil
	}
	group := w.destination(k).Owner()
	w.batch[group] = append(w.batch[group], i)
	if w.keys, w.bytes = w.keys+1, w.bytes+k.Bytes; w.keys < batchKeys && w.bytes < batchBytes {
		return nil
	}
	return w.writeBatch()
}

// writeBatch sends the batched keys to the primaries of their namespaces, which write them.
func (w *listWalk) writeBatch() error {
	batch := w.batch
	w.batch, w.keys, w.bytes = map[uint32][]int{}, 0, 0
	for _, group := range slices.Sorted(maps.Keys(batch)) {
		if err := w.writeKeys(batch[group]); err != nil {
			return err
		}
	}
	return nil
}

// writeKeys sends keys whose destinations are in one group to that group's primary.
func (w *listWalk) writeKeys(batch []int) error {
	held, err := w.compareWithHolders(batch)
	if err != nil {
		return err
	}
	batch, err = w.leaveToLaterHolders(batch, held)
	if err != nil || len(batch) == 0 {
		return err
	}
	r := &atollpb.PutBackRequest{
		ClusterId: w.m.cfg.ClusterID(), NodeId: w.m.cfg.NodeID, WireVersion: rpc.WireVersion, AfterIndex: w.list.Seen.Index, AfterSum: w.list.Seen.Sum,
		Revision: w.view.Revision(),
	}
	for _, i := range batch {
		k, err := w.list.Key(i, true)
		if err != nil {
			return err
		}
		r.Keys = append(r.Keys, &atollpb.LostValue{
			NamespaceId: uint64(w.destination(k).ID), Db: uint32(k.DB), Key: k.Name, Removed: k.What == Removed, Dump: k.Value, ExpireMs: k.ExpireMS,
			Overwrite: w.request.GetOverwrite(), Changed: w.copiesToOtherNamespace() || w.list.State(i) != Unchanged, IfAbsent: w.copiesToOtherNamespace(),
			PlacedBy: w.list.About.PlacedBy[k.Namespace],
		})
	}
	e, err := w.m.dialOwner(w.view, r.Keys[0].GetNamespaceId())
	if err != nil {
		return err
	}
	r.ToNodeId = e.node
	got, err := e.client.PutBack(w.ctx, r)
	if err != nil {
		return fmt.Errorf("restore lost writes on primary %s: %w", e.node, err)
	}
	if len(got.GetResults()) != len(batch) {
		return fmt.Errorf("restore lost writes: primary %s returned %d results for %d keys", e.node, len(got.GetResults()), len(batch))
	}
	return w.recordResults(batch, got, held)
}

// recordResults updates the keys' states from the primary's results, and reports the keys that were not written.
func (w *listWalk) recordResults(batch []int, got *atollpb.PutBackResponse, held heldElsewhere) error {
	for at, result := range got.GetResults() {
		i, refused := batch[at], got.GetRefusals()[uint32(at)]
		switch result {
		case atollpb.PutBackResult_PUT_BACK_RESULT_DONE, atollpb.PutBackResult_PUT_BACK_RESULT_SAME:
			if !w.copiesToOtherNamespace() {
				w.list.SetState(i, Restored)
			}
			if err := w.countWritten(i); err != nil {
				return err
			}
			continue
		case atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED:
			if w.copiesToOtherNamespace() {
				refused = "the destination already has a different value for this key"
			} else if w.list.State(i) == Unchanged && got.GetKnown() == atollpb.Known_KNOWN_SAME {
				w.list.SetState(i, Changed)
			} else if w.list.State(i) == Unchanged {
				w.list.unverified = true // The primary has changed since the refresh.
			}
		}
		k, err := w.list.Key(i, false)
		if err != nil {
			return err
		}
		if refused == "" && w.list.State(i) == Unknown {
			refused = w.unknownReason(k)
		}
		if refused == "" && w.list.State(i) == Changed {
			refused = w.changedReason(i, held)
		}
		w.addKeyToResponse(i, k, refused)
	}
	return nil
}

// unknownReason returns the reason why a key in the state Unknown was not written back.
func (w *listWalk) unknownReason(k Key) string {
	if s, _ := w.view.Shard(placement.ShardID(k.Namespace)); !s.IsActive() || w.list.About.AbandonedShards[k.Namespace] != 0 {
		return errSplit.Error()
	}
	if hasMoved(w.view, &w.list.About, k.Namespace) {
		return errMoved.Error()
	}
	return "no node that answers has the log that shows whether the key has changed since the failover: start the group's other nodes and repeat the command, or use --into to copy the lost value into another namespace for comparison, or --overwrite to replace the current value"
}

// countWritten adds a successfully written key to the response's total and to the count of its destination namespace.
func (w *listWalk) countWritten(i int) error {
	w.out.Restored++
	k, err := w.list.Key(i, false)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(w.out.WrittenBack, func(c *atollpb.LostCount) bool { return c.NamespaceId == w.destination(k).Namespace })
	if at < 0 {
		at = len(w.out.WrittenBack)
		w.out.WrittenBack = append(w.out.WrittenBack, &atollpb.LostCount{NamespaceId: w.destination(k).Namespace})
	}
	w.out.WrittenBack[at].Keys++
	return nil
}

func (m *Manager) describeList(name string, l *List) *atollpb.LostList {
	out := &atollpb.LostList{
		Name: name, MadeMs: l.About.MadeMs, Reason: l.About.Reason, Keys: l.About.Keys, Bytes: l.About.Bytes, Unchanged: uint64(l.Count(Unchanged)),
		Changed: uint64(l.Count(Changed)), Unknown: uint64(l.Count(Unknown)), Restored: uint64(l.Count(Restored)),
	}
	for _, n := range countsByNamespace(m.cfg.Views.Current(), &l.About) {
		out.Namespaces = append(out.Namespaces, &atollpb.LostCount{NamespaceId: n.ID, Keys: n.Keys})
	}
	if l.About.Save != "" {
		out.Save = m.cfg.Saves.Path(l.About.Save)
	}
	return out
}

func typeName(k Key) string {
	switch {
	case k.DB == store.FunctionsDB:
		return "functions"
	case k.What != Written:
		return ""
	}
	return store.Type(k.Type).Name()
}

// shownKey formats a key's name for display. It truncates a long name, and quotes an unprintable one in Go syntax.
func shownKey(key []byte) string {
	cut := key[:min(len(key), shownKeyMax)]
	shown := strconv.Quote(string(cut))
	if utf8.Valid(cut) && len(shown) == len(cut)+2 {
		shown = string(cut)
	}
	if len(cut) < len(key) {
		shown += "..."
	}
	return shown
}
