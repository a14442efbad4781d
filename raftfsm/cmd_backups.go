package raftfsm

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The bounds of a schedule of backups.
const (
	BackupPlaceBytesMax = 1024
	BackupEveryMin      = time.Minute
	BackupEveryMax      = 366 * 24 * time.Hour
	BackupsKeptMax      = 10_000
)

// ScheduleBackups sets the destination, interval and retention of scheduled backups. An empty Place turns them off, and
// leaves existing backups alone.
type ScheduleBackups struct {
	Place      string
	EveryMs    int64
	KeepLast   uint64
	KeepDaily  uint64
	KeepWeekly uint64
	// MetaRecipient is the public key for the backups' metadata snapshots, or empty. Added in version 2 of the command.
	MetaRecipient string
}

func (c *ScheduleBackups) encodeOrDecode(f *fields) {
	f.str(&c.Place)
	f.i64(&c.EveryMs)
	f.u64(&c.KeepLast)
	f.u64(&c.KeepDaily)
	f.u64(&c.KeepWeekly)
	if f.version >= 2 {
		f.str(&c.MetaRecipient)
	}
}

func (c *ScheduleBackups) validate() *Error {
	if err := validateText("place", c.Place, BackupPlaceBytesMax); err != nil {
		return err
	}
	if every := time.Duration(c.EveryMs) * time.Millisecond; c.EveryMs < BackupEveryMin.Milliseconds() || c.EveryMs > BackupEveryMax.Milliseconds() {
		return refuse(CodeInvalid, "every", "every is %v: the interval must be between %v and %v", every, BackupEveryMin, BackupEveryMax)
	}
	if c.KeepLast == 0 {
		return refuse(CodeInvalid, "keep_last", "keep_last must be at least 1: the newest backup is always kept")
	}
	for _, k := range [...]struct {
		field string
		n     uint64
	}{{"keep_last", c.KeepLast}, {"keep_daily", c.KeepDaily}, {"keep_weekly", c.KeepWeekly}} {
		if k.n > BackupsKeptMax {
			return refuse(CodeInvalid, k.field, "%s is %d: the maximum is %d", k.field, k.n, BackupsKeptMax)
		}
	}
	return nil
}

func (c *ScheduleBackups) apply(t *txn) (Result, *Error) {
	old := t.Cluster()
	if old == nil {
		return Result{}, notInitialised()
	}
	cluster := clone(old)
	cluster.Backups = nil
	if c.Place != "" {
		if err := c.validate(); err != nil {
			return Result{}, err
		}
		cluster.Backups = &atollpb.BackupSchedule{
			Place: c.Place, EveryMs: c.EveryMs, KeepLast: uint32(c.KeepLast), KeepDaily: uint32(c.KeepDaily), KeepWeekly: uint32(c.KeepWeekly),
			SetMs: old.GetBackups().GetSetMs(), MetaRecipient: c.MetaRecipient,
		}
		if !proto.Equal(cluster.Backups, old.Backups) {
			cluster.Backups.SetMs = t.timeMs
		}
	}
	if !proto.Equal(cluster, old) {
		t.putCluster(cluster)
	}
	return t.result(), nil
}
