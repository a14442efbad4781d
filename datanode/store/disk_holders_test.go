package store_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/diskuse"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The tenants of a sharedDisk. The filler's shards have the ids from fillerID on.
const (
	neighbourID = 1
	holderID    = 2
	fillerID    = 100

	sharedReserve = smallDiskBytes / 8
	itemBytes     = 2000
)

// sharedDisk is a store on a small disk, with a tenant that fills it.
type sharedDisk struct {
	t     *testing.T
	disk  *smallDisk
	s     *store.Store
	rng   *rand.Rand
	way   fillWay
	items int // The number of the filler's items.
	saved int // The number of items that a save has.
}

// fillWay is a way to fill a disk: the filler adds items until it is refused, and then makes its other writes, if it has any.
type fillWay struct {
	name      string
	shards    int
	nameBytes int
	ordered   bool
	sets      bool // An item is a set of long members, and not a string.
	// then is tried for every item, as often as passes says.
	then   func(d *sharedDisk, item int) error
	passes int
}

func fillWays() []fillWay {
	expire := func(after time.Duration) func(d *sharedDisk, item int) error {
		return func(d *sharedDisk, item int) error {
			return d.change(item, true, func(tx *store.Tx, key []byte) {
				if row, found := tx.Get(tx.DB(0), key); found {
					row.ExpireMS = time.Now().Add(after).UnixMilli()
					tx.Put(tx.DB(0), key, row)
				}
			})
		}
	}
	shrink := func(d *sharedDisk, item int) error {
		return d.change(item, false, func(tx *store.Tx, key []byte) {
			row, _ := tx.Get(tx.DB(0), key)
			tx.Put(tx.DB(0), key, str(noise(d.rng, len(row.Data)-1)))
		})
	}
	return []fillWay{
		{name: "scattered"},
		{name: "ordered", ordered: true},
		{name: "shards", shards: 64},
		// With longer names, the MANIFEST of these tiny sstables would be a third of the reserve. TestDiskHolders has names of 1 KB.
		{name: "expiry", nameBytes: 250, then: expire(24 * time.Hour), passes: 1},
		{name: "overwrites", then: (*sharedDisk).put, passes: 1},
		{name: "shrinking", then: shrink, passes: 1},
		{name: "sets", sets: true, then: (*sharedDisk).deleteIfSaved, passes: 1},
	}
}

// spaceHolder keeps space from being freed. begin is called once the filler has a quarter of the disk. It returns a check for
// the time at which the filler has finished.
type spaceHolder struct {
	name  string
	begin func(d *sharedDisk) (check func())
}

func spaceHolders() []spaceHolder {
	return []spaceHolder{
		{"keys", func(*sharedDisk) func() { return func() {} }},
		{"undo", (*sharedDisk).holdUndoData},
		{"early-save", (*sharedDisk).holdEarlySave},
		{"late-save", (*sharedDisk).holdLateSave},
		{"snapshot", (*sharedDisk).holdSnapshot},
		{"log", (*sharedDisk).holdLog},
	}
}

// Whatever fills the disk and whatever holds it, the small neighbour is never refused and keeps its undo data. Once a tenth can be
// freed, the filler writes again.
func TestFillsAndHolders(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, way := range fillWays() {
		for _, holder := range spaceHolders() {
			t.Run(way.name+","+holder.name, func(t *testing.T) {
				isSlow := way.passes > 0
				if isSlow || way.name != "ordered" && holder.name != "late-save" {
					sizetest.LongOnly(t)
				}
				bubbletest.Run(t, func(t *testing.T) { newSharedDisk(t, way).run(holder) })
			})
		}
	}
}

// processStart is a reading of the real clock.
var processStart = time.Now()

func newSharedDisk(t *testing.T, way fillWay) *sharedDisk {
	// Pebble counts from the start of the process how long it avoids a failed compaction. With a fake clock that is earlier, it
	// would retry at once, unlike in a server.
	time.Sleep(time.Until(processStart))
	d := &sharedDisk{t: t, disk: &smallDisk{FS: vfs.NewMem()}, rng: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), way: way}
	o := storetest.Options(t, d.disk, "data")
	o.ReserveBytes = sharedReserve
	o.WriteBufferBytes = 256 << 10
	o.SegmentBytes = 64 << 10
	o.FlushGrace = func() time.Duration { return 24 * time.Hour }
	o.TenantOf = func(shard uint64) uint64 { return min(shard, fillerID) }
	d.s = storetest.OpenWith(t, o)
	return d
}

func (d *sharedDisk) run(holder spaceHolder) {
	t := d.t
	write(t, d.s, neighbourID, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("flushed")) })
	write(t, d.s, neighbourID, (*store.Tx).FlushAll)
	defer d.startNeighbour()()
	d.addItems(smallDiskBytes / 4 / itemBytes)
	check := holder.begin(d)

	d.addItems(smallDiskBytes / itemBytes)
	if outlook := d.s.DiskOutlook(); outlook.Shard != fillerID || outlook.ShardPercent < 60 {
		t.Errorf("the outlook doesn't blame the filler: %+v", outlook)
	}
	for item := range d.way.passes * d.items {
		d.accepted(d.way.then(d, item%d.items))
	}
	time.Sleep(time.Minute)
	check()
	if len(d.s.Namespace(neighbourID).UndoableFlushDBs()) != 1 {
		t.Error("the neighbour's undo data is gone")
	}

	d.removeTenth()
	removed := time.Now()
	for want := d.items + d.items/20; d.items < want; d.addItems(want - d.items) {
		if time.Since(removed) > time.Minute {
			t.Errorf("a minute after a tenth was removed, %d items are missing to half of that", want-d.items)
			break
		}
	}
	if d.disk.overflowed.Load() {
		t.Error("the store has run out of space")
	}
}

// startNeighbour writes small keys, of which none may be refused.
func (d *sharedDisk) startNeighbour() (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if err := put(d.s, neighbourID, fmt.Sprint(i%100), []byte("value")); err != nil {
				d.t.Errorf("the neighbour's write %d: %v", i, err)
				return
			}
			time.Sleep(time.Second / 2)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// change runs a transaction on one of the filler's items.
func (d *sharedDisk) change(item int, frees bool, f func(tx *store.Tx, key []byte)) error {
	name := fmt.Sprintf("%08x", uint32(item)*2654435761)
	if d.way.ordered {
		name = fmt.Sprintf("%08d", item)
	}
	key := []byte(name + noise(rand.New(rand.NewPCG(uint64(item), 0)), d.way.nameBytes))
	var tx store.Tx
	shard := d.s.Namespace(fillerID + uint64(item%max(d.way.shards, 1)))
	shard.Begin(&tx, store.TxOptions{Write: true, Frees: frees, Hashes: []uint64{store.HashKey(0, key)}})
	defer tx.End()
	f(&tx, key)
	return tx.Commit(store.Async)
}

func (d *sharedDisk) put(item int) error {
	return d.change(item, false, func(tx *store.Tx, key []byte) {
		if !d.way.sets {
			tx.Put(tx.DB(0), key, str(noise(d.rng, itemBytes-len(key))))
			return
		}
		const members = 10
		row := store.Row{Type: store.TypeSet, Spread: true, Version: tx.NewCollectionVersion(), Count: members, Bytes: itemBytes}
		tx.Put(tx.DB(0), key, row)
		for range members {
			tx.PutSubRow(tx.DB(0), key, row.Version, store.SubMember, []byte(noise(d.rng, itemBytes/members)), nil)
		}
	})
}

func (d *sharedDisk) delete(item int) error {
	return d.change(item, true, func(tx *store.Tx, key []byte) { tx.Delete(tx.DB(0), key) })
}

// deleteIfSaved deletes the older items while a save has them, which frees nothing.
func (d *sharedDisk) deleteIfSaved(item int) error {
	if item >= d.items/2 || !d.holds(diskuse.HolderSaves) {
		return nil
	}
	err := d.delete(item)
	if err == nil {
		d.saved = max(d.saved, item+1)
	}
	return err
}

// accepted lets some time pass after a write, and reports whether the disk had room for it.
func (d *sharedDisk) accepted(err error) bool {
	if err != nil && !errors.Is(err, store.ErrDiskFull) {
		d.t.Fatal(err)
	}
	time.Sleep(5 * time.Millisecond)
	return err == nil
}

// addItems adds up to count items, and stops once the filler has been refused for some seconds.
func (d *sharedDisk) addItems(count int) {
	for end, refused := d.items+count, 0; d.items < end && refused < 5; {
		if d.accepted(d.put(d.items)) {
			d.items++
			refused = 0
		} else {
			refused++
			time.Sleep(time.Second)
		}
	}
}

// removeTenth deletes a tenth of the items. It takes them from those that no save has.
func (d *sharedDisk) removeTenth() {
	step := (d.items - d.saved) / (d.items / 10)
	for item := d.saved; item < d.items; item += step {
		if !d.accepted(d.delete(item)) {
			d.t.Fatalf("the deletion of item %d was refused", item)
		}
	}
}

func (d *sharedDisk) holds(kind diskuse.HolderKind) bool {
	return slices.ContainsFunc(d.s.DiskHolders(), func(h diskuse.Holder) bool { return h.Kind == kind && h.Bytes > sharedReserve/4 })
}

// holdUndoData has a tenant write and flush its data again and again.
func (d *sharedDisk) holdUndoData() (check func()) {
	for range 20 {
		write(d.t, d.s, holderID, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str(noise(d.rng, 100<<10))) })
		write(d.t, d.s, holderID, (*store.Tx).FlushAll)
	}
	if !d.holds(diskuse.HolderUndoData) {
		d.t.Errorf("the undo data isn't listed: %+v", d.s.DiskHolders())
	}
	return func() {
		if left := len(d.s.Namespace(holderID).UndoableFlushDBs()); left > 0 {
			d.t.Errorf("%d flushes can still be undone on a full disk", left)
		}
	}
}

func (d *sharedDisk) save() {
	save, err := d.s.Checkpoint(d.t.Context(), saveDir)
	if err != nil {
		d.t.Fatal(err)
	}
	save.Pin.Release()
}

// holdEarlySave makes a save that stays. Enough items follow it for a tenth to be freed.
func (d *sharedDisk) holdEarlySave() (check func()) {
	d.save()
	d.saved = d.items
	return func() {}
}

// holdLateSave makes a save when there is no room left for a second copy of the items. Nothing can be freed until it is removed.
func (d *sharedDisk) holdLateSave() (check func()) {
	d.addItems((smallDiskBytes-3*sharedReserve)/itemBytes - d.items)
	d.save()
	return func() {
		if !d.holds(diskuse.HolderSaves) {
			d.t.Errorf("the save isn't listed: %+v", d.s.DiskHolders())
		}
		if err := d.disk.RemoveAll(saveDir); err != nil {
			d.t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
	}
}

func (d *sharedDisk) holdSnapshot() (check func()) {
	tx := new(store.Tx)
	if err := d.s.Namespace(holderID).BeginSnapshot(tx); err != nil {
		d.t.Fatal(err)
	}
	context.AfterFunc(tx.SnapshotContext(), tx.End)
	return func() {
		if d.holds(diskuse.HolderSnapshot) {
			d.t.Errorf("the snapshot still holds space on a full disk: %+v", d.s.DiskHolders())
		}
	}
}

// holdLog imitates a replica that is stuck.
func (d *sharedDisk) holdLog() (check func()) {
	pin, err := d.s.Log().Pin(d.s.Applied().Index)
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(pin.Release)
	return func() {
		if bytes := d.s.Log().Bytes(); d.s.DiskFull() && bytes > sharedReserve {
			d.t.Errorf("the disk is full, and the log still has %d bytes", bytes)
		}
	}
}

// A tenant that only overwrites its keys isn't refused because of another tenant's snapshot.
func TestSnapshotYieldsToOverwrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		d := newSharedDisk(t, fillWay{})
		d.addItems(smallDiskBytes * 4 / 9 / itemBytes)
		var tx store.Tx
		if err := d.s.Namespace(holderID).BeginSnapshot(&tx); err != nil {
			t.Fatal(err)
		}
		ended := tx.SnapshotContext()
		context.AfterFunc(ended, tx.End)
		for item := range 2 * d.items {
			if !d.accepted(d.put(item % d.items)) {
				t.Fatalf("overwrite %d was refused", item)
			}
		}
		if cause := context.Cause(ended); cause == nil || !strings.Contains(cause.Error(), "disk space is low") {
			t.Errorf("the snapshot's end: %v", cause)
		}
	})
}

// A tenant whose rows a save holds may overwrite a few hot keys for as long as it likes.
func TestHotKeysInASave(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		d := newSharedDisk(t, fillWay{ordered: true})
		for i := range 500 {
			write(t, d.s, holderID, func(tx *store.Tx) { tx.Put(tx.DB(0), fmt.Append(nil, i), str(noise(d.rng, itemBytes))) })
		}
		d.save()
		d.addItems(smallDiskBytes / itemBytes)
		for i := range 1000 {
			if err := put(d.s, holderID, fmt.Sprint(i%3), []byte(noise(d.rng, itemBytes))); !d.accepted(err) {
				t.Fatalf("overwrite %d was refused", i)
			}
		}
	})
}

// Some writes take space without adding to the counters. On a full disk, they must not use up the room of the small neighbour.
func TestHiddenGrowth(t *testing.T) {
	sizetest.MediumOrLong(t)
	const savedItems = 1000
	name := func(item int) []byte { return fmt.Appendf(nil, "%05d", item) }
	largeValue := func(d *sharedDisk, tx *store.Tx, item int) {
		const members = 500
		if item%100 != 0 {
			return
		}
		key := name(savedItems + item)
		row := store.Row{Type: store.TypeSet, Spread: true, Version: tx.NewCollectionVersion(), Count: members, Bytes: members * itemBytes}
		for range members {
			tx.PutSubRow(tx.DB(0), key, row.Version, store.SubMember, []byte(noise(d.rng, 20)), []byte(noise(d.rng, itemBytes)))
		}
		tx.Put(tx.DB(0), key, row)
	}
	for title, c := range map[string]struct {
		frees  bool
		change func(d *sharedDisk, tx *store.Tx, item int)
	}{
		"a queue of saved keys": {change: func(d *sharedDisk, tx *store.Tx, item int) {
			tx.Delete(tx.DB(0), name(item))
			tx.Put(tx.DB(0), name(savedItems+item), str(noise(d.rng, itemBytes)))
		}},
		"saved keys deleted in turn with new ones": {change: func(d *sharedDisk, tx *store.Tx, item int) {
			if item%2 == 0 {
				tx.Delete(tx.DB(0), name(item))
				tx.Delete(tx.DB(0), name(item+1))
			} else {
				tx.Put(tx.DB(0), name(savedItems+item), str(noise(d.rng, 2*itemBytes)))
			}
		}},
		"values that are committed in steps": {change: largeValue},
		"the same for RENAME":                {change: largeValue, frees: true},
	} {
		t.Run(title, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				d := newSharedDisk(t, fillWay{ordered: true})
				for item := range savedItems {
					write(t, d.s, holderID, func(tx *store.Tx) { tx.Put(tx.DB(0), name(item), str(noise(d.rng, itemBytes))) })
				}
				d.save()
				d.addItems(smallDiskBytes / itemBytes)
				defer d.startNeighbour()()
				for item := range savedItems {
					d.accepted(d.tryForHolder(c.frees, func(tx *store.Tx) { c.change(d, tx, item) }))
					time.Sleep(20 * time.Millisecond)
					if d.s.DiskOutlook().RefusesAll {
						t.Fatalf("after %d writes, no tenant can add data", item+1)
					}
				}
				if err := put(d.s, neighbourID, "large", []byte(noise(d.rng, sharedReserve/64))); err != nil {
					t.Errorf("no room is left for the neighbour: %v", err)
				}
			})
		})
	}
}

// tryForHolder runs a transaction that may be refused before its commit.
func (d *sharedDisk) tryForHolder(frees bool, change func(*store.Tx)) (err error) {
	var tx store.Tx
	d.s.Namespace(holderID).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Frees: frees})
	defer tx.End()
	defer func() {
		switch failure := recover().(type) {
		case nil:
		case store.Refusal:
			err = failure.Err
		default:
			panic(failure)
		}
	}()
	change(&tx)
	return tx.Commit(store.Async)
}

// While a save keeps L0 from being compacted, flushes neither wait for that nor pile up.
func TestFlushesBesideASave(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		d := newSharedDisk(t, fillWay{})
		d.holdLateSave()
		d.addItems(smallDiskBytes / itemBytes)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		for i := range 3 * store.SublevelsMax {
			d.accepted(put(d.s, neighbourID, "k", []byte("value")))
			if _, err := d.s.Flush(ctx); err != nil {
				t.Fatalf("flush %d: %v", i, err)
			}
			time.Sleep(time.Second)
		}
		if sublevels := d.s.Metrics().Levels[0].Sublevels; sublevels >= store.SublevelsMax {
			t.Errorf("L0 has %d sublevels", sublevels)
		}
	})
}

// Of the undo data, only that of the largest holder goes, oldest first, and only as much as is needed.
func TestLargestHolderYields(t *testing.T) {
	const small, medium, large, valueBytes = 1, 2, 100, 100 << 10
	bubbletest.Run(t, func(t *testing.T) {
		s, disk := onFakeDisk(t, func(o *store.Options) {
			o.FlushGrace = func() time.Duration { return time.Hour }
			o.TenantOf = func(shard uint64) uint64 { return min(shard, large) }
		})
		flush := func(shard uint64, bytes int) {
			write(t, s, shard, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str(string(make([]byte, bytes)))) })
			write(t, s, shard, (*store.Tx).FlushAll)
			time.Sleep(time.Second)
		}
		flush(small, 100)
		flush(medium, 3*valueBytes)
		for shard := range uint64(6) {
			flush(large+shard, valueBytes)
		}
		undoable := func() (shards []uint64) {
			for _, shard := range []uint64{small, medium, large, large + 1, large + 2, large + 3, large + 4, large + 5} {
				if len(s.Namespace(shard).UndoableFlushDBs()) > 0 {
					shards = append(shards, shard)
				}
			}
			return shards
		}

		disk.FreeBytes.Store(2<<20 - valueBytes*3/2 - s.Log().DroppableBytes(s.Applied().Index))
		time.Sleep(5 * time.Second / 2) // The store checks twice, and must count on the space of the first time.
		if got, want := undoable(), []uint64{small, medium, large + 2, large + 3, large + 4, large + 5}; !slices.Equal(got, want) {
			t.Errorf("with a small shortage, the shards %v have undo data, want %v", got, want)
		}
		disk.FreeBytes.Store(1 << 19)
		time.Sleep(time.Minute)
		if got := undoable(); !slices.Equal(got, []uint64{small}) {
			t.Errorf("on a full disk, the shards %v have undo data, want only the negligible one", got)
		}
	})
}
