package store

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/storage/diskuse"
	"github.com/atolldb/atoll/datanode/store/internal/disk/diskshare"
	"github.com/cockroachdb/pebble/v2"
)

// The store reacts to a filling disk in stages, which are multiples of the reserve:
//
//	2     Space is low. Optional data is deleted (disk_holders.go), and compactions free the space of deleted rows.
//	1     The disk is full. The tenants that have grown most can't add data (disk_admission.go), and heavy writers are slowed down.
//	1/2   No tenant can add data.
//	3/8   No expiry can be added, since that takes a row in an index.
//	1/4   Deletions and a replica's entries stop too, because they also grow the log, and Pebble needs room to compact.
//
// Beside a save, the first two stages may begin earlier (lowBytes, owedBytes).
const (
	shortFactor       = 4 // Below this, the store tracks which sstables are held (disk_held.go).
	lowSpaceFactor    = 2
	sharedFloorShare  = 2
	newExpiryFloor    = 3.0 / 8
	reserveFloorShare = 4
)

const (
	// spaceFactor is the number of copies of an entry's data that may be on disk at once: in the log, in an sstable,
	// and in the output of a compaction of that sstable.
	spaceFactor = 3
	// On a full disk, a tenant is refused once its growth reaches 1/growthShare of the space that is left for all.
	growthShare = 8
	// A larger store has larger compactions. Its reserve is therefore at least 1/tablesShare of its sstables, up to grownReserveMax.
	tablesShare     = 64
	grownReserveMax = 2 << 30
	// A write buffer is flushed at 1/bufferFreeShare of the free space or of the reserve, but not before bufferBytesMin.
	bufferFreeShare = 8
	bufferBytesMin  = 1 << 20
	// So that the state doesn't flap, a disk stays full for settleTime, unless 1/settleShare more than the reserve is free.
	settleTime  = 2 * time.Second
	settleShare = 16
	// A replica, move or backup that is far behind has pinGrace to catch up on a full disk. Then the log is no longer kept for it.
	pinGrace = 30 * time.Second
	// A tenant is named as a cause once it has grown by 1/namedShare of the reserve.
	namedShare = 32
	// measureBytes is the amount of applied data after which the free space is measured ahead of time.
	measureBytes = 4 << 20
)

// diskSpace holds the results of the last call of measureSpace.
type diskSpace struct {
	mu   sync.Mutex // Serializes the measurements.
	wake signal     // Requests one.

	reserveBytes atomic.Uint64
	free         atomic.Uint64 // Free space in bytes.
	// expected is the free space once the running compactions have ended and unneeded log segments are deleted.
	expected  atomic.Uint64
	low       atomic.Bool  // free is below lowBytes.
	full      atomic.Bool  // expected, less owedBytes, is below the reserve.
	allowance atomic.Int64 // While full is set: the log bytes that may still be written before the next measurement.
	growthMax atomic.Int64 // While full is set: the growth at which a tenant can't add data.

	fullAt  time.Time // When expected was last below the reserve. Guarded by mu.
	roomAt  time.Time // When full was last unset. Guarded by mu.
	growth  diskshare.Growth
	trend   diskshare.Trend // Guarded by mu.
	outlook atomic.Pointer[diskuse.Outlook]

	held     heldTables
	readers  snapshotReaders
	optional optionalHolders

	stepTurn       chan struct{} // A semaphore for the one step that may count on the free space.
	noStepLoggedAt time.Time     // Guarded by stepTurn.
}

// spaceLoop watches the disk. It is separate from syncLoop, because writes go on during a slow fsync.
func (s *Store) spaceLoop(ctx context.Context) {
	tick := time.NewTicker(spaceCheckTime)
	defer tick.Stop()
	var holdersCheckedAt time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.checkSpace()
		case <-s.disk.wake:
			s.measureSpace()
			// What a snapshot holds grows by a whole compaction at once.
			if snapshots, _ := s.snapshotParts(); len(snapshots) > 0 || time.Since(holdersCheckedAt) >= holderCheckTime {
				holdersCheckedAt = time.Now()
				s.endOptionalHoldersIfLow()
			}
		}
	}
}

// checkSpace measures the free space, and does the related work that is only needed once a second.
func (s *Store) checkSpace() {
	if s.checkDirs() != nil {
		return
	}
	if s.disk.isShort() {
		s.refreshHeldTables()
	} else {
		s.disk.held.tree.Store(nil)
	}
	s.measureSpace()
	s.endOptionalHoldersIfLow()
	d := &s.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.full.Load() { // Otherwise a refused tenant would get more and more of the reserve.
		d.growth.Fade(time.Now())
	}
	pinnedMax := uint64(0)
	if d.full.Load() && time.Since(d.roomAt) > pinGrace {
		pinnedMax = d.reserveBytes.Load() / reserveFloorShare
	}
	s.log.LimitPins(pinnedMax)
}

// measureSpace makes the store reject writes before the disk is completely full, and accept them again once there is room.
func (s *Store) measureSpace() {
	d := &s.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	metrics := s.db.Metrics()
	reserve := s.opts.ReserveBytes
	if reserve > 0 {
		reserve = max(reserve, min(metrics.Table.Local.LiveSize/tablesShare, grownReserveMax))
	}
	// If the free space is unknown, as on an in-memory filesystem, assume that there is room. A store that a failed
	// append has marked as full then tries to write again.
	free := uint64(math.MaxInt64)
	if usage, err := diskfile.Usage(s.opts.FS, s.opts.Dir); err == nil {
		free = usage.AvailBytes
		s.log.SetFreeBytes(free, free < d.lowBytes(reserve))
	}
	expected := free
	if free > reserve/reserveFloorShare { // With less, the space might come back too late.
		expected += s.log.DroppableBytes(s.flusher.position.Load().Index)
		expected += uint64(max(metrics.Compact.InProgressBytes, 0)) + metrics.Table.Local.ObsoleteSize
		// The inputs of a finished compaction count only in part, because a long read may still need them.
		expected += min(metrics.Table.Local.ZombieSize, reserve/reserveFloorShare)
	}
	d.reserveBytes.Store(reserve)
	d.free.Store(free)
	d.expected.Store(expected)
	d.growth.ObserveFree(int64(min(expected, math.MaxInt64)))
	d.readers.zombieBytes.Store(metrics.Table.Local.ZombieSize)
	d.low.Store(free < d.lowBytes(reserve))
	d.allowance.Store(int64(excess(free, reserve/reserveFloorShare) / spaceFactor))
	d.growthMax.Store(int64(excess(expected, reserve/sharedFloorShare) / growthShare))
	s.updateOutlook(metrics)

	full := d.isFull(excess(expected, d.owedBytes()), reserve)
	if !d.full.Load() {
		d.roomAt = time.Now()
		if full {
			d.growth.BeginShortage()
		}
	}
	if d.full.Swap(full) != full {
		s.opts.Logger.Warn("free disk space changed", "writes_refused", full, "available_bytes", free, "reserve_bytes", reserve,
			"about_to_be_freed_bytes", expected-free, "set_aside_for_saves_bytes", d.owedBytes(), "growing_namespace_id", d.outlook.Load().Shard)
	}
	if d.low.Load() {
		s.retention.wake.notify()
	}
	// Writers must also leave room for a large compaction to finish.
	s.pace.observeSpace(min(expected, free+reserve/reserveFloorShare), reserve)
	s.pace.observeTables(metrics, d.outlook.Load().NearlyFull)
	s.updateCompactionLimits(int(metrics.Levels[0].Sublevels))
}

// lowBytes returns the free space below which space is low. That stage also precedes a disk that counts as full early.
func (d *diskSpace) lowBytes(reserve uint64) uint64 {
	return max(lowSpaceFactor*reserve, uint64(heldFloor*float64(reserve))+d.owedBytes())
}

// isShort reports whether less than shortFactor times the reserve is free.
func (d *diskSpace) isShort() bool { return d.free.Load() < shortFactor*d.reserveBytes.Load() }

// isFull decides the next value of d.full. The caller holds d.mu.
func (d *diskSpace) isFull(free, reserve uint64) bool {
	if free < reserve {
		d.fullAt = time.Now()
		return true
	}
	return free < reserve+reserve/settleShare && time.Since(d.fullAt) < settleTime
}

// excess returns by how much a exceeds b, or 0.
func excess(a, b uint64) uint64 { return a - min(a, b) }

// updateOutlook computes the result of DiskOutlook. The caller holds s.disk.mu.
func (s *Store) updateOutlook(metrics *pebble.Metrics) {
	d := &s.disk
	sample := diskshare.Sample{At: time.Now(), DataBytes: d.growth.Net(), DiskBytes: int64(metrics.Table.Local.LiveSize)}
	for _, buffer := range s.buffers.load() {
		sample.DiskBytes += int64(buffer.Size())
	}
	reserve := d.reserveBytes.Load()
	outlook := diskuse.Outlook{
		RoomBytes:  excess(d.free.Load()+s.log.Bytes(), reserve),
		NearlyFull: d.expected.Load() < lowSpaceFactor*reserve,
	}
	outlook.FullEarly = d.owedBytes() > 0 && d.expected.Load() >= reserve
	outlook.BytesPerSecond, outlook.Lasted = d.trend.Observe(sample)
	tenant, grown, all := d.growth.Fastest()
	if grown > int64(reserve/namedShare) {
		outlook.Shard = tenant
		outlook.ShardPercent = uint32(100 * grown / all)
	}
	d.outlook.Store(&outlook)
}

// DiskOutlook returns how fast the disk fills, and because of which tenant.
func (s *Store) DiskOutlook() diskuse.Outlook {
	outlook := *s.disk.outlook.Load()
	outlook.RefusesAll = s.disk.growthMax.Load() == 0
	return outlook
}

// bufferBytes returns the size at which a write buffer is flushed. Near the reserve it is less than the configured size,
// because a flush needs its space before the log can give any back.
func (d *diskSpace) bufferBytes(configured int) int {
	return int(min(uint64(configured), max(d.free.Load()/bufferFreeShare, d.reserveBytes.Load()/bufferFreeShare, bufferBytesMin)))
}

// takeAllowance reports whether the given number of bytes may be appended to the log. While the disk is full, it deducts them from
// d.allowance.
func (d *diskSpace) takeAllowance(bytes int) bool {
	n := int64(bytes)
	return !d.full.Load() || d.allowance.Load() >= n && d.allowance.Add(-n) >= 0
}

// markFull rejects all writes until the next measurement. It is called after a log append has failed for lack of space.
func (d *diskSpace) markFull() {
	d.allowance.Store(0)
	d.growthMax.Store(0)
	d.full.Store(true)
}
