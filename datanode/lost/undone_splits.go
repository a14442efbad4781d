package lost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// A region's promotion undoes a split if one of its children has not arrived. The writes to the other children are then lost, although
// the log that continues has them, so no returning node would list them. The primary does that before it drops those children.
//
// A save would not help, because its metadata doesn't serve the children. Nothing writes to them any more, so the values come from the
// live store. The log names the changed keys. If it doesn't reach back to the split, the list has all keys of the child.
const (
	undoneReason     = "the promotion of a region has undone a split"
	undoneRetry      = 10 * time.Second
	undoneBytesMax   = 64 << 20 // The memory for the changed keys. Beyond it, all keys are listed.
	undoneEntryBytes = 128      // The memory for one changed key, besides its name.
	undonePageKeys   = 1000     // The keys that one transaction scans.
)

// undoneSplits is the state of PreserveUndoneSplit. The Runner's mutex guards it.
type undoneSplits struct {
	job.Runner
	preserved map[string]bool      // By the name of the list, which doesn't exist if no key has changed.
	retryAt   map[string]time.Time // After a failure.
}

// PreserveUndoneSplit reports whether this node has listed the writes that s has for the children of an undone split of n. If not, it
// starts that in the background, and the caller asks again later.
func (m *Manager) PreserveUndoneSplit(s *store.Store, n *tenant.Namespace, split uint64) (done bool) {
	name := fmt.Sprintf("%ssplit-%d-%d", lostPrefix, n.ID, split)
	m.undone.Lock()
	defer m.undone.Unlock()
	if m.undone.preserved[name] {
		return true
	}
	if m.undone.CheckReady() != nil || m.cfg.Now().Before(m.undone.retryAt[name]) {
		return false
	}
	builder := newUndoneBuilder(m, s, n, split)
	m.undone.Start(func(ctx context.Context) error { return builder.preserve(ctx, name) }, func(err error) {
		m.undone.preserved[name] = err == nil
		if err != nil && !errors.Is(err, context.Canceled) {
			m.undone.retryAt[name] = m.cfg.Now().Add(undoneRetry)
			m.cfg.Logger.Warn("can't list the writes of an undone split yet, so its shards stay on disk", "namespace_id", n.ID, "err", err)
		}
	})
	return false
}

// undoneBuilder builds the list of one split.
type undoneBuilder struct {
	manager   *Manager
	store     *store.Store
	namespace uint64
	split     uint64
	children  []*undoneChild // A child that was split again precedes its own children, which have the newer values.
	writer    *Writer
	valueless int // The number of keys whose value a list can't hold.
}

// undoneChild is this group's copy of a child.
type undoneChild struct {
	id         uint64
	copy       placement.Copy
	changes    []undoneChange
	positions  map[keyID]int // Indexes into changes.
	isComplete bool          // Whether changes has every key that was written since the split.
}

// undoneChange is the last change of a key.
type undoneChange struct {
	edit   store.Edit
	index  uint64
	timeMS int64
}

func newUndoneBuilder(m *Manager, s *store.Store, n *tenant.Namespace, split uint64) *undoneBuilder {
	b := &undoneBuilder{manager: m, store: s, namespace: n.ID, split: split}
	for _, shard := range n.AllShards() {
		c := s.CopyState(uint64(shard.ID))
		if placement.UndoneSplit(shard.Placement, c) == split {
			b.children = append(b.children, &undoneChild{id: uint64(shard.ID), copy: c, positions: map[keyID]int{}})
		}
	}
	return b
}

// preserve builds the list, unless an earlier process has done so.
func (b *undoneBuilder) preserve(ctx context.Context, name string) error {
	cfg := b.manager.cfg
	path := cfg.Saves.Path(name)
	if _, err := cfg.FS.Stat(path); err == nil {
		return diskfile.SyncDir(cfg.FS, cfg.FS.PathDir(path))
	}
	b.readChanges(ctx)
	about, err := b.writeList(ctx, path)
	if err != nil || about.Keys == 0 {
		return err
	}
	b.manager.Recount()
	cfg.Logger.Warn("this node has writes that the cluster lost; they are preserved: see atoll lost list", "keys", about.Keys,
		"without_value", b.valueless, "namespaces", b.manager.formatKeyCounts(about), "dir", path, "reason", undoneReason)
	return diskfile.SyncDir(cfg.FS, cfg.FS.PathDir(path))
}

// readChanges collects the children's changed keys from the log.
func (b *undoneBuilder) readChanges(ctx context.Context) {
	children := map[uint64]*undoneChild{}
	for _, child := range b.children {
		children[child.id] = child
	}
	size := 0
	log := b.store.Log().State()
	err := eachEdit(ctx, b.store, max(log.First, 1)-1, log.Last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		if child := children[e.Subject]; child != nil && child.copy.Move == b.split {
			c, isSet, _ := store.CopySetBy(e) // After an error, all keys are listed.
			if isSet && c.Phase == placement.Incoming {
				child.isComplete = true
			}
		}
		if child := children[edit.Namespace]; child != nil {
			size += child.record(e, edit)
		}
		return size < undoneBytesMax
	})
	if err != nil || size >= undoneBytesMax { // Retention may have overtaken the reader.
		for _, child := range b.children {
			child.isComplete = false
		}
	}
}

// record notes a change, and returns the memory that this takes.
func (c *undoneChild) record(e *replog.Entry, edit store.Edit) (size int) {
	edit.Key = bytes.Clone(edit.Key)
	change := undoneChange{edit: edit, index: e.Index, timeMS: e.TimeMS}
	id := keyIDOf(edit)
	if i, ok := c.positions[id]; ok {
		c.changes[i] = change
		return 0
	}
	c.positions[id] = len(c.changes)
	c.changes = append(c.changes, change)
	return undoneEntryBytes + len(edit.Key)
}

// writeList creates the list at path, unless it would be empty.
func (b *undoneBuilder) writeList(ctx context.Context, path string) (about Summary, err error) {
	cfg := b.manager.cfg
	if err := cfg.Saves.ClaimDir(); err != nil {
		return about, err
	}
	defer cfg.Saves.ReleaseDir()
	temp := cfg.Saves.TempPath()
	b.writer, err = Create(cfg.FS, temp)
	if err != nil {
		return about, err
	}
	about = Summary{NodeID: cfg.NodeID, MadeMs: cfg.Now().UnixMilli(), Reason: undoneReason, AbandonedShards: map[uint64]uint64{}}
	for _, child := range b.children {
		about.AbandonedShards[child.id] = b.namespace
		if err := b.addChild(ctx, child); err != nil {
			return about, errors.Join(err, b.writer.Abort())
		}
	}
	if b.writer.Len() == 0 {
		return about, b.writer.Abort()
	}
	about, err = b.writer.Close(about)
	if err == nil {
		err = cfg.FS.Rename(temp, path)
	}
	if err != nil {
		return about, errors.Join(err, cfg.FS.RemoveAll(temp))
	}
	return about, nil
}

func (b *undoneBuilder) addChild(ctx context.Context, child *undoneChild) error {
	for _, change := range child.changes {
		if err := b.addChange(ctx, change); err != nil {
			return err
		}
	}
	for db := 0; db < store.Databases && !child.isComplete; db++ {
		if err := b.addOtherKeys(ctx, child, db); err != nil {
			return err
		}
	}
	if b.store.CopyState(child.id) != child.copy { // Its keys would be listed as removed.
		return fmt.Errorf("shard %d was dropped meanwhile", child.id)
	}
	return nil
}

func (b *undoneBuilder) addChange(ctx context.Context, change undoneChange) error {
	in := b.store.Enter()
	if in == nil {
		return store.ErrClosed
	}
	defer in.Leave()
	if b.store.DiskFull() { // The rest of the disk is the store's reserve.
		return store.ErrDiskFull
	}
	hasValue, err := b.manager.addKey(b.writer, b.store, &replog.Entry{Index: change.index, TimeMS: change.timeMS}, change.edit)
	if !hasValue {
		b.valueless++
	}
	return errors.Join(err, ctx.Err())
}

// addOtherKeys adds the keys of a database that the log doesn't name. The time of their last change is unknown.
func (b *undoneBuilder) addOtherKeys(ctx context.Context, child *undoneChild, db int) error {
	for from := []byte{}; from != nil; {
		keys, next, err := b.scanKeys(child.id, db, from)
		if err != nil {
			return err
		}
		for _, key := range keys {
			edit := store.Edit{Namespace: child.id, DB: db, Key: key}
			if _, isListed := child.positions[keyIDOf(edit)]; isListed {
				continue
			}
			if err := b.addChange(ctx, undoneChange{edit: edit}); err != nil {
				return err
			}
		}
		from = next
	}
	return ctx.Err()
}

// scanKeys returns a page of a database's keys, and the key to continue from, or nil at the end.
func (b *undoneBuilder) scanKeys(shard uint64, db int, from []byte) (keys [][]byte, next []byte, err error) {
	in := b.store.Enter()
	if in == nil {
		return nil, nil, store.ErrClosed
	}
	defer in.Leave()
	defer func() {
		if r := recover(); r != nil { // The store panics when it reads damaged rows.
			err = fmt.Errorf("read the keys of shard %d: %w: %v", shard, store.ErrDamage, r)
		}
	}()
	var tx store.Tx
	b.store.Namespace(shard).Begin(&tx, store.TxOptions{})
	defer tx.End()
	for key := range tx.Keys(tx.DB(db), store.KeyBounds{From: from}) {
		if len(keys) == undonePageKeys {
			return keys, bytes.Clone(key), nil
		}
		keys = append(keys, bytes.Clone(key))
	}
	return keys, nil, nil
}
