package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A node that comes back with entries that the cluster hasn't makes a list of the keys that these have changed, with their last values (package lost).
// The log's tail from the fork on names exactly them. The values are not read from the log, where a change of a large collection has a few rows of
// it, nor from the rows that are served, since a replica may hold entries that it has never shown: a save has both, and is opened beside the store.
//
//   - The save is made first, as before every such replacement (kept.go). It has all, and costs no room while the node uses the same files.
//   - The list is made from it, and gets its name when it is fsynced. Then the save goes, which else would hold on to a copy of all data.
//   - The save stays where the list hasn't all: of functions, of values beyond valueMax, of keys beyond keysMax, and where the fork isn't known.
//   - Only then are the entries cut, or a full sync begins. A process that ends in between finds what the last one has done by the names.
//
// On a full disk the node waits for room with the data that it has, as it would for the full sync, which needs far more.
const (
	lostPrefix = "lost-"

	listedMax = 2 << 20 // keys: what has to be remembered of each while the list is made takes some 50 bytes
	valueMax  = 512 << 20
)

// LostValues reads and writes values for the lists of lost writes.
type LostValues struct {
	// Read returns a key's type, its value in the form of DUMP, and when it runs out, in Unix milliseconds. The type is 0 where there is none, and the
	// value empty where it has more than most bytes.
	Read func(s *store.Store, e store.Edit, most int) (t store.Type, value []byte, expireMS int64, err error)
	// Preview returns the beginning of a value in the form of DUMP as one line of text.
	Preview func(dump []byte) (string, error)
	// Write writes a value on the primary, as a client of the namespace does, unless changed says that somebody has written the key since. It is asked
	// when nobody can any more.
	Write func(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (result atollpb.PutBackResult, refused string)
}

// keyID stands for a key while a list is made. Two keys must not have the same one, so the hash is not enough.
type keyID struct {
	hash uint64
	sum  uint32
}

func keyIDOf(e store.Edit) keyID { return keyID{e.Hash(), replog.Checksum(e.Key)} }

// tail is what a node's log has behind the fork.
type tail struct {
	fork       lost.Place
	last       uint64           // of the log
	lastChange map[keyID]uint64 // the last entry that has changed each key
	incomplete bool             // the list can't have all keys
}

// tailOf reads a store's log from the fork on.
func tailOf(ctx context.Context, s *store.Store, fork lost.Place) (tail, error) {
	t := tail{fork: fork, last: s.Log().State().Last, lastChange: make(map[keyID]uint64)}
	shown := s.Applied().Index
	err := eachEdit(ctx, s, t.fork.Index, t.last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		if edit.Namespace == 0 {
			return true
		}
		if edit.Whole && e.Index > shown {
			t.incomplete = true // the databases' places are those of what is shown
		}
		k := keyIDOf(edit)
		if _, had := t.lastChange[k]; !had && len(t.lastChange) >= listedMax {
			t.incomplete = true
			return true
		}
		t.lastChange[k] = e.Index
		return true
	})
	return t, err
}

// buildList makes a list of what a save has of the tail, and says whether it has all of that.
func (m *Member) buildList(ctx context.Context, s *store.Store, t tail, saved, name, reason string) (about lost.About, whole bool, err error) {
	if err := m.saver.claim(); err != nil {
		return about, false, err
	}
	defer m.saver.release()
	temp := m.disk.path(savesDir, savingDir)
	w, err := lost.Create(m.cfg.FS, temp)
	if err != nil {
		return about, false, err
	}
	o := m.cfg.Options(m.disk.path(savesDir, saved))
	o.RowCacheBytes = 1 << 20
	var broken error
	o.Fatal = func(err error) { broken = errors.Join(broken, err) } // it is no trouble of the store that is served
	whole = !t.incomplete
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
	about = lost.About{NodeID: m.cfg.NodeID, MadeMs: m.cfg.Now().UnixMilli(), Reason: reason, Fork: t.fork, LastIndex: t.last}
	if !whole {
		about.Save = saved
	}
	if about, err = w.Close(about); err != nil {
		return about, false, errors.Join(err, m.cfg.FS.RemoveAll(temp))
	}
	if err := m.cfg.FS.Rename(temp, m.disk.path(savesDir, name)); err != nil {
		return about, false, errors.Join(err, m.cfg.FS.RemoveAll(temp))
	}
	return about, whole, diskfile.SyncDir(m.cfg.FS, m.disk.path(savesDir))
}

// addKey adds a key as the node had it at last.
func (m *Member) addKey(w *lost.Writer, from *store.Store, e *replog.Entry, edit store.Edit) (all bool, err error) {
	k := lost.Key{Namespace: edit.Namespace, DB: edit.DB, Name: edit.Key, What: lost.Written, Index: e.Index, TimeMS: e.TimeMS}
	if edit.Whole {
		k.What = lost.Emptied
		return true, w.Add(&k, edit.Hash())
	}
	defer func() {
		if r := recover(); r != nil { // which is how a read of damaged rows ends
			err = fmt.Errorf("read a lost write of namespace %d: %w: %v", edit.Namespace, store.ErrDamage, r)
		}
	}()
	t, value, expireMS, err := m.cfg.Lost.Read(from, edit, valueMax)
	if err != nil {
		return false, fmt.Errorf("read a lost write of namespace %d: %w", edit.Namespace, err)
	}
	k.Type, k.Value, k.ExpireMS = uint8(t), value, expireMS
	if t == store.TypeNone {
		k.What = lost.Removed
	}
	return k.What == lost.Removed || len(value) > 0, w.Add(&k, edit.Hash())
}

// preserveAsList has what only this node has in a list. It returns false where a save of all has to do, which is made then.
func (m *Member) preserveAsList(ctx context.Context, s *store.Store, suffix, reason string) (listed bool, err error) {
	saved, name := divergedPrefix+suffix, lostPrefix+suffix
	m.setListing(&saved)
	defer m.setListing(nil)
	about, err := lost.Read(m.cfg.FS, m.disk.path(savesDir, name))
	if err == nil { // the last process ended before the data was replaced
		return true, m.dropSourceSave(about, saved)
	}
	if m.cfg.Lost == nil {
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
func (m *Member) preserveTail(ctx context.Context, s *store.Store, t tail, suffix, reason string) error {
	saved, name := divergedPrefix+suffix, lostPrefix+suffix
	if _, err := m.saveOnce(ctx, s, saved); err != nil {
		return err
	}
	about, whole, err := m.buildList(ctx, s, t, saved, name, reason)
	switch {
	case err == nil:
	case ctx.Err() != nil, noSpace(err), errors.Is(err, ErrSaving):
		return err
	default:
		m.cfg.Logger.Error("this node alone had writes that the cluster has lost, and can't list them; a save has them", "dir", m.disk.path(savesDir, saved), "err", err)
		return nil
	}
	m.cfg.Logger.Warn("this node alone had writes that the cluster has lost, and keeps them: atoll lost list", "keys", about.Keys,
		"namespaces", m.formatCounts(about), "entries", t.last-t.fork.Index, "dir", m.disk.path(savesDir, name), "all_listed", whole, "reason", reason)
	return m.dropSourceSave(about, saved)
}

// dropSourceSave removes the save that a list was made from, unless it has more.
func (m *Member) dropSourceSave(about lost.About, saved string) error {
	if _, err := m.cfg.FS.Stat(m.disk.path(savesDir, saved)); about.Save != "" || isNotExist(err) {
		return nil
	}
	if err := m.saver.claim(); err != nil {
		return err
	}
	defer m.saver.release()
	return m.disk.removeSave(saved)
}

// formatCounts says how many keys of a list are of which namespace: "acme=200 shop=54".
func (m *Member) formatCounts(about lost.About) string {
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
