package datanode

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/diskuse"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
)

const (
	diskPauseMin = 3 * time.Second
	// The pause between measurements is this multiple of the time that the last one took, within diskPauseMin and
	// diskPauseMax. This keeps the cost low for a directory with many files.
	diskPauseFactor = 200
	diskPauseMax    = time.Minute
)

// diskReading is a measurement of the node's directory.
type diskReading struct {
	use *atollpb.DiskUse // Nil if the measurement failed.
	low bool
}

// report returns the measurement, together with the current outlook of the store, which may be nil.
func (d *diskReading) report(s *store.Store) *atollpb.DiskUse {
	if d.use == nil || s == nil {
		return d.use
	}
	outlook := s.DiskOutlook()
	use := proto.CloneOf(d.use)
	use.FullInMs = outlook.FullIn().Milliseconds()
	use.GrowingMs = outlook.Lasted.Milliseconds()
	use.GrowingShard = outlook.Shard
	use.GrowingPercent = outlook.ShardPercent
	use.AdmitsSmallGrowth = !outlook.RefusesAll
	return use
}

func (n *Node) startDiskChecks(start startFunc) {
	start("watch the disk", unfailing(n.watchDisk))
	start("measure disk use", unfailing(n.measureDisk))
}

// watchDisk tells the member how long the disk takes to answer, until ctx ends. When the member stops serving for that reason, it closes
// the clients' connections: their commands may never end, and their tokens may have been revoked.
func (n *Node) watchDisk(ctx context.Context) {
	var detector stall.Detector
	var probes sync.WaitGroup
	defer probes.Wait()
	probes.Go(func() { detector.ProbeDisk(ctx, n.cfg.Machine, n.cfg.Dir) })
	probes.Go(func() {
		detector.RunProbe(ctx, func() {
			if s := n.member.Store(); s != nil {
				s.Log().WaitForDisk()
			}
		})
	})
	detector.Run(ctx, func(longest time.Duration) {
		if stopped := n.member.RecordDiskWait(longest); stopped {
			n.sessions.server.CloseClients()
		}
	})
}

// measureDisk periodically updates Node.disk until ctx ends.
func (n *Node) measureDisk(ctx context.Context) {
	failing := false
	for {
		began := time.Now()
		low := n.member.LowOnSpace()
		use, err := n.readDiskUse(ctx, low)
		if err != nil && !failing && ctx.Err() == nil {
			n.cfg.Log.Warn("can't measure disk use", "err", err)
		}
		failing = err != nil
		n.disk.Store(&diskReading{use, low})
		n.views.ReserveDiskSpaceFor(use.GetDataBytes())
		pause := min(max(diskPauseFactor*time.Since(began), diskPauseMin), diskPauseMax)
		if !retry.Sleep(ctx, pause) {
			return
		}
	}
}

// readDiskUse measures the node's directory. If space is low, it also lists the largest holders.
func (n *Node) readDiskUse(ctx context.Context, low bool) (*atollpb.DiskUse, error) {
	used, err := diskuse.Measure(ctx, n.cfg.Machine, n.cfg.Dir)
	if err != nil {
		return nil, err
	}
	volume, err := machinefs.New(n.cfg.Machine).GetDiskUsage(n.cfg.Dir)
	if err != nil {
		return nil, err
	}
	use := &atollpb.DiskUse{
		DataBytes: used[diskuse.Data], LogBytes: used[diskuse.Log], LostWritesBytes: used[diskuse.LostWrites], SavesBytes: used[diskuse.Saves],
		OtherBytes: used[diskuse.Other], FreeBytes: volume.AvailBytes, CapacityBytes: volume.TotalBytes,
	}
	if s := n.member.Store(); s != nil && (low || s.DiskLow()) {
		for _, h := range diskuse.LargestHolders(s.DiskHolders(), used) {
			use.Holders = append(use.Holders, &atollpb.DiskHolder{Kind: string(h.Kind), NamespaceId: h.Tenant, Bytes: h.Bytes})
		}
	}
	return use, nil
}

// reportDisk adds the last measurement to a report, whose Health must be set.
func (n *Node) reportDisk(report *atollpb.NodeReport) {
	if reading := n.disk.Load(); reading != nil {
		report.Disk = reading.report(n.member.Store())
		report.Health.DiskLow = reading.low
	}
}

func (n *Node) diskMetrics() []prometheus.Collector {
	last := func() *atollpb.DiskUse {
		if d := n.disk.Load(); d != nil {
			return d.use
		}
		return nil
	}
	return []prometheus.Collector{
		metric.New([]string{"part"}, func(emit func(uint64, ...string)) {
			if u := last(); u != nil {
				emit(u.DataBytes, "data")
				emit(u.LogBytes, "log")
				emit(u.LostWritesBytes, "lost_writes")
				emit(u.SavesBytes, "saves")
				emit(u.OtherBytes, "other")
			}
		}, metric.Of("atoll_disk_used_bytes", "Disk space used by the data directory, by part: data, log, lost_writes, saves or other. A file shared by several parts counts toward the first.",
			func(bytes uint64) float64 { return float64(bytes) })),
		metric.New(nil, func(emit func(*atollpb.DiskUse, ...string)) {
			if u := last(); u.GetCapacityBytes() > 0 { // A file system that reports no size would look full.
				emit(u)
			}
		},
			metric.Of("atoll_disk_free_bytes", "Free space on the filesystem that holds the data directory.", func(u *atollpb.DiskUse) float64 { return float64(u.FreeBytes) }),
			metric.Of("atoll_disk_capacity_bytes", "Size of the filesystem that holds the data directory.", func(u *atollpb.DiskUse) float64 { return float64(u.CapacityBytes) })),
	}
}
