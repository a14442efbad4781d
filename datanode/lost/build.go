package lost

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/save"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// A node that comes back with entries that the cluster hasn't makes a list of the keys that these have changed, with their last values.
// The log's tail from the fork on names exactly them. The values are not read from the log, where a change of a large collection has a few rows of
// it, nor from the rows that are served, since a replica may hold entries that it has never shown: a save has both, and is opened beside the store.
//
//   - The save is made first, as before every such replacement (preserve.go). It has all, and costs no room while the node uses the same files.
//   - The list is made from it, and gets its name when it is fsynced. Then the save goes, which else would hold on to a copy of all data.
//   - The save stays where the list hasn't all: of functions, of values beyond valueMax, of keys beyond keysMax, and where the fork isn't known.
//   - Only then are the entries cut, or a full sync begins. A process that ends in between finds what the last one has done by the names.
//
// On a full disk the node waits for room with the data that it has, as it would for the full sync, which needs far more.
const (
	lostPrefix = "lost-"

	listKeysMax = 2 << 20 // keys: what has to be remembered of each while the list is made takes some 50 bytes
	valueMax    = 512 << 20
)

// keyID stands for a key while a list is made. Two keys must not have the same one, so the hash is not enough.
type keyID struct {
	hash uint64
	sum  uint32
}

func keyIDOf(e store.Edit) keyID { return keyID{e.Hash(), replog.Checksum(e.Key)} }

// tail is what a node's log has behind the fork.
type tail struct {
	fork       Position
	last       uint64           // of the log
	lastChange map[keyID]uint64 // the last entry that has changed each key
	truncated  bool             // the list can't have all keys
}

// tailOf reads a store's log from the fork on.
func tailOf(ctx context.Context, s *store.Store, fork Position) (tail, error) {
	t := tail{fork: fork, last: s.Log().State().Last, lastChange: make(map[keyID]uint64)}
	shown := s.Applied().Index
	err := eachEdit(ctx, s, t.fork.Index, t.last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		if edit.Namespace == 0 {
			return true
		}
		if edit.Whole && e.Index > shown {
			t.truncated = true // the databases' places are those of what is shown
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

// buildList makes a list of what a save has of the tail, and says whether it has all of that.
func (m *Manager) buildList(ctx context.Context, s *store.Store, t tail, saved, name, reason string) (about Summary, whole bool, err error) {
	if err := m.cfg.Saves.Claim(); err != nil {
		return about, false, err
	}
	defer m.cfg.Saves.Release()
	temp := m.cfg.Saves.TempPath()
	w, err := Create(m.cfg.FS, temp)
	if err != nil {
		return about, false, err
	}
	o := m.cfg.Options(m.cfg.Saves.Path(saved))
	o.RowCacheBytes = 1 << 20
	var broken error
	o.Fatal = func(err error) { broken = errors.Join(broken, err) } // it is no trouble of the store that is served
	whole = !t.truncated
	err = store.Inspect(o, func(from *store.Store) error {
		var failed error
		err := eachEdit(ctx, s, t.fork.Index, t.last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
			if edit.Namespace == 0 || t.lastChange[keyIDOf(edit)] != e.Index {
				return true // the mark behind each entry, or a later entry has changed the key again
			}
			delete(t.lastChange, keyIDOf(edit))
			var all bool
			all, failed = m.addKey(w, from, e, edit)
			whole = whole && all
			return failed == nil
		})
		return errors.Join(err, failed)
	})
	if err = errors.Join(err, broken); err != nil {
		return about, false, errors.Join(err, w.Abort())
	}
	about = Summary{NodeID: m.cfg.NodeID, MadeMs: m.cfg.Now().UnixMilli(), Reason: reason, Fork: t.fork, LastIndex: t.last}
	if !whole {
		about.Save = saved
	}
	if about, err = w.Close(about); err != nil {
		return about, false, errors.Join(err, m.cfg.FS.RemoveAll(temp))
	}
	if err := m.cfg.FS.Rename(temp, m.cfg.Saves.Path(name)); err != nil {
		return about, false, errors.Join(err, m.cfg.FS.RemoveAll(temp))
	}
	return about, whole, diskfile.SyncDir(m.cfg.FS, m.cfg.FS.PathDir(temp))
}

// addKey adds a key as the node had it at last.
func (m *Manager) addKey(w *Writer, from *store.Store, e *replog.Entry, edit store.Edit) (all bool, err error) {
	k := Key{Namespace: edit.Namespace, DB: edit.DB, Name: edit.Key, What: Written, Index: e.Index, TimeMS: e.TimeMS}
	if edit.Whole {
		k.What = Emptied
		return true, w.Add(&k, edit.Hash())
	}
	defer func() {
		if r := recover(); r != nil { // which is how a read of damaged rows ends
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

// preserveAsList has what only this node has in a list. It returns false where a save of all has to do, which is made then.
func (m *Manager) preserveAsList(ctx context.Context, s *store.Store, suffix, reason string) (listed bool, err error) {
	saved, name := divergedPrefix+suffix, lostPrefix+suffix
	m.setListing(&saved)
	defer m.setListing(nil)
	about, err := Read(m.cfg.FS, m.cfg.Saves.Path(name))
	if err == nil { // the last process ended before the data was replaced
		return true, m.dropSourceSave(about, saved)
	}
	if m.cfg.Values == nil {
		return false, nil
	}
	e, err := m.dialPrimary()
	if err != nil {
		return false, err
	}
	fork, ok, err := e.findFork(ctx, s)
	if err != nil || !ok {
		return false, err
	}
	t, err := tailOf(ctx, s, fork)
	if err != nil {
		return false, err
	}
	if len(t.lastChange) == 0 {
		m.cfg.Logger.Info("nothing is lost: the entries that the primary hasn't have changed no key", "after", t.fork.Index, "last_index", t.last)
		return true, nil
	}
	return true, m.preserveTail(ctx, s, t, suffix, reason)
}

// preserveTail has a list of what the tail has changed, or, where that can't be made, a save of all.
func (m *Manager) preserveTail(ctx context.Context, s *store.Store, t tail, suffix, reason string) error {
	saved, name := divergedPrefix+suffix, lostPrefix+suffix
	if _, err := m.saveOnce(ctx, s, saved); err != nil {
		return err
	}
	about, whole, err := m.buildList(ctx, s, t, saved, name, reason)
	switch {
	case err == nil:
	case ctx.Err() != nil, diskfile.IsNoSpace(err), errors.Is(err, save.ErrBusy):
		return err
	default:
		m.cfg.Logger.Error("this node alone had writes that the cluster has lost, and can't list them; a save has them", "dir", m.cfg.Saves.Path(saved), "err", err)
		return nil
	}
	m.cfg.Logger.Warn("this node alone had writes that the cluster has lost, and keeps them: atoll lost list", "keys", about.Keys,
		"namespaces", m.formatCounts(about), "entries", t.last-t.fork.Index, "dir", m.cfg.Saves.Path(name), "all_listed", whole, "reason", reason)
	return m.dropSourceSave(about, saved)
}

// dropSourceSave removes the save that a list was made from, unless it has more.
func (m *Manager) dropSourceSave(about Summary, saved string) error {
	if _, err := m.cfg.FS.Stat(m.cfg.Saves.Path(saved)); about.Save != "" || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := m.cfg.Saves.Claim(); err != nil {
		return err
	}
	defer m.cfg.Saves.Release()
	return m.cfg.Saves.Remove(saved)
}

// formatCounts says how many keys of a list are of which namespace: "acme=200 shop=54".
func (m *Manager) formatCounts(about Summary) string {
	const most = 8
	var b strings.Builder
	v := m.cfg.Views.Current()
	for i, n := range about.Namespaces {
		if i == most {
			fmt.Fprintf(&b, " and %d more", len(about.Namespaces)-most)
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
