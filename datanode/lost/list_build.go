package lost

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// A node that rejoins with entries that the primary lacks builds a list of the keys that those entries changed, with
// their last values. The log after the fork (the last entry that both nodes have) names exactly these keys. The values
// can't come from the log, which has only the changed rows of a large collection. They can't come from the live store
// either, because a replica may have entries that it never applied. They come from a save (an on-disk snapshot) that
// includes the whole log, and is opened as a second store:
//
//   - The save is made first. It takes no extra space while the live store uses the same files.
//   - The list is built from the save, fsynced, and renamed to its final name. Then the save is removed, because it
//     would otherwise retain a copy of all data.
//   - The save stays if the list is incomplete: for functions, for values above valueMax, for more than listKeysMax
//     keys, for a namespace that arrived after the fork or whose id may now mean another, and if the fork is unknown.
//   - Only then is the log truncated or the full sync started. After a crash in between, the directory names tell the
//     next process which steps are done.
//
// On a full disk the node keeps its data and waits for space, as it would for the full sync, which needs far more.
const (
	lostPrefix = "lost-"

	listKeysMax = 2 << 20 // The most keys in a list. Building a list takes about 50 bytes of memory per key.
	valueMax    = 512 << 20
)

// keyID identifies a key while a list is built. It adds a CRC to the 64-bit hash, because a collision would drop a key
// from the list.
type keyID struct {
	hash uint64
	sum  uint32
}

func keyIDOf(e store.Edit) keyID { return keyID{e.Hash(), replog.Checksum(e.Key)} }

// tail summarizes the entries that only this node has: its log after the fork, which is the last entry shared with the
// primary.
type tail struct {
	fork       Position
	last       uint64           // The last index in the log.
	lastChange map[keyID]uint64 // The index of the last entry that changed each key.
	truncated  bool             // Whether the list will be incomplete.
	moves      tailMoves
}

// readDivergedTail reads the log of s after fork, the last entry shared with the primary, and finds the last change of each key.
func (m *Manager) readDivergedTail(ctx context.Context, s *store.Store, fork Position) (t tail, err error) {
	t = tail{fork: fork, last: s.Log().State().Last, lastChange: make(map[keyID]uint64)}
	if t.moves, err = movesOf(ctx, s, m.viewOfRows(s), fork.Index, t.last); err != nil {
		return t, err
	}
	t.truncated = t.moves.arrived
	began := m.cfg.Views.Current().Claim().GetBeganRevision()
	applied := s.Applied().Index
	err = eachEdit(ctx, s, t.fork.Index, t.last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		if e.MinRevision < began && m.cfg.Views.WasReused(edit.Namespace) {
			t.truncated = true // Only a save has the metadata that names this key's namespace.
			return true
		}
		if edit.Namespace == 0 || e.Index < t.moves.deletedAt[edit.Namespace] {
			return true
		}
		if edit.Whole && e.Index > applied {
			t.truncated = true // Later keys may get the wrong database number, because the mapping reflects only applied entries.
		}
		k := keyIDOf(edit)
		if _, had := t.lastChange[k]; !had && len(t.lastChange) >= listKeysMax {
			t.truncated = true
			return true
		}
		t.lastChange[k] = e.Index
		return true
	})
	return t, err
}

// buildList writes a list of lost writes under the given name. The keys come from t, and their values from the snapshot
// whose name is in saved. whole reports whether the list holds every lost write, so that the snapshot is no longer
// needed.
func (m *Manager) buildList(ctx context.Context, s *store.Store, t tail, saved, name, reason string) (about Summary, whole bool, err error) {
	if err := m.cfg.Saves.ClaimDir(); err != nil {
		return about, false, err
	}
	defer m.cfg.Saves.ReleaseDir()
	temp := m.cfg.Saves.TempPath()
	w, err := Create(m.cfg.FS, temp)
	if err != nil {
		return about, false, err
	}
	o := m.cfg.Options(m.cfg.Saves.Path(saved))
	o.RowCacheBytes = 1 << 20
	var broken error
	o.Fatal = func(err error) { broken = errors.Join(broken, err) } // A failure of this second store must not end the process.
	whole = !t.truncated
	err = store.Inspect(o, func(from *store.Store) error {
		var failed error
		err := eachEdit(ctx, s, t.fork.Index, t.last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
			if edit.Namespace == 0 || t.lastChange[keyIDOf(edit)] != e.Index {
				return true // Skip the end-of-entry marker, and keys that a later entry changes again.
			}
			delete(t.lastChange, keyIDOf(edit))
			var all bool
			all, failed = m.addKey(w, from, e, edit)
			whole = whole && all
			return failed == nil
		})
		about.PlacedBy = m.moveIDsByNamespace(from, w.counts)
		about.AbandonedShards = m.abandonedShards(s, from, w.counts)
		return errors.Join(err, failed)
	})
	if err = errors.Join(err, broken); err != nil {
		return about, false, errors.Join(err, w.Abort())
	}
	about.NodeID, about.MadeMs, about.Reason, about.Fork, about.LastIndex = m.cfg.NodeID, m.cfg.Now().UnixMilli(), reason, t.fork, t.last
	if !whole {
		about.Save = saved
	}
	if about, err = w.Close(about); err == nil {
		about.unacknowledged, err = m.markUnacknowledged(ctx, s, t, temp)
	}
	if err != nil {
		return about, false, errors.Join(err, m.cfg.FS.RemoveAll(temp))
	}
	if err := m.cfg.FS.Rename(temp, m.cfg.Saves.Path(name)); err != nil {
		return about, false, errors.Join(err, m.cfg.FS.RemoveAll(temp))
	}
	return about, whole, diskfile.SyncDir(m.cfg.FS, m.cfg.FS.PathDir(temp))
}

// addKey reads a key's value from the given store, and adds the key to the list of lost writes. all is false if the
// list can't hold the value.
func (m *Manager) addKey(w *Writer, from *store.Store, e *replog.Entry, edit store.Edit) (all bool, err error) {
	k := Key{Namespace: edit.Namespace, DB: edit.DB, Name: edit.Key, What: Written, Index: e.Index, TimeMS: e.TimeMS}
	if edit.Whole {
		k.What = Emptied
		return true, w.Add(&k, edit.Hash())
	}
	defer func() {
		if r := recover(); r != nil { // The store panics when it reads damaged rows.
			err = fmt.Errorf("read a lost write of namespace %d: %w: %v", edit.Namespace, store.ErrDamage, r)
		}
	}()
	t, value, expireMS, err := m.cfg.Values.Read(from, edit, valueMax)
	if err != nil {
		return false, fmt.Errorf("read a lost write of namespace %d: %w", edit.Namespace, err)
	}
	k.Type, k.Value, k.ExpireMS = uint8(t), value, expireMS
	if t == store.TypeNone {
		k.What = Removed
	}
	return k.What == Removed || len(value) > 0, w.Add(&k, edit.Hash())
}

// preserveAsList stores the writes that only this node has as a list of keys and values. It returns false if no list
// can be built, for example because the last entry shared with the primary is unknown. The caller then keeps a snapshot
// of all data instead.
func (m *Manager) preserveAsList(ctx context.Context, s *store.Store, suffix, reason string, primaryEpoch uint64) (listed bool, err error) {
	saved, name := divergedPrefix+suffix, lostPrefix+suffix
	m.setListSource(saved)
	defer m.setListSource("")
	about, err := Read(m.cfg.FS, m.cfg.Saves.Path(name))
	if err == nil { // An earlier attempt built the list, but ended before the data was replaced.
		return true, m.dropSourceSave(about, saved)
	}
	if m.cfg.Values == nil {
		return false, nil
	}
	e, err := m.dialPrimary()
	if err != nil {
		return false, err
	}
	fork, ok, err := m.findForkInGroup(ctx, e, s)
	if err != nil || !ok {
		return false, err
	}
	m.cfg.Saves.RecordFork(s, fork.Index, fork.Sum, primaryEpoch)
	t, err := m.readDivergedTail(ctx, s, fork)
	if err != nil || len(t.lastChange) == 0 && t.truncated {
		return false, err
	}
	if len(t.lastChange) == 0 {
		m.cfg.Logger.Info("nothing is lost: the entries that the primary lacks changed no key", "after", t.fork.Index, "last_index", t.last)
		return true, nil
	}
	return true, m.preserveTail(ctx, s, t, suffix, reason)
}

// preserveTail preserves the writes in t, which only this node has. It takes a snapshot, and extracts from the snapshot
// a list of the changed keys and their values. If the extraction fails for a reason that a retry won't fix, the
// snapshot alone preserves the writes.
func (m *Manager) preserveTail(ctx context.Context, s *store.Store, t tail, suffix, reason string) error {
	saved, name := divergedPrefix+suffix, lostPrefix+suffix
	if _, err := m.saveIfMissing(ctx, s, saved); err != nil {
		return err
	}
	about, whole, err := m.buildList(ctx, s, t, saved, name, reason)
	switch {
	case err == nil:
	case ctx.Err() != nil, diskfile.IsNoSpace(err), errors.Is(err, save.ErrBusy):
		return err
	default:
		m.cfg.Logger.Error("this node has writes that the cluster lost; they can't be listed, but are preserved in a save", "dir", m.cfg.Saves.Path(saved), "err", err)
		return nil
	}
	log, text := m.cfg.Logger.Warn, "this node has writes that the cluster lost; they are preserved: see atoll lost list"
	if whole && about.unacknowledged == about.Keys {
		log, text = m.cfg.Logger.Info, "this node has writes that were never acknowledged, so nothing is lost; they are preserved: see atoll lost list"
	}
	log(text, "keys", about.Keys, "unacknowledged", about.unacknowledged,
		"namespaces", m.formatKeyCounts(about), "entries", t.last-t.fork.Index, "dir", m.cfg.Saves.Path(name), "all_listed", whole, "reason", reason)
	return m.dropSourceSave(about, saved)
}

// dropSourceSave removes the snapshot from which a list of lost writes was built, unless the list is incomplete.
func (m *Manager) dropSourceSave(about Summary, saved string) error {
	if _, err := m.cfg.FS.Stat(m.cfg.Saves.Path(saved)); about.Save != "" || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return m.dropSave(saved)
}

// formatKeyCounts formats a list's number of keys per namespace, such as "acme=200 shop=54".
func (m *Manager) formatKeyCounts(about Summary) string {
	const most = 8
	var b strings.Builder
	v := m.cfg.Views.Current()
	counts := countsByNamespace(v, &about)
	for i, n := range counts {
		if i == most {
			fmt.Fprintf(&b, " and %d more", len(counts)-most)
			break
		}
		name := fmt.Sprintf("id:%d", n.ID)
		if ns := v.Namespace(n.ID); ns != nil {
			name = ns.Name
		}
		fmt.Fprintf(&b, "%s=%d ", name, n.Keys)
	}
	return strings.TrimSpace(b.String())
}
