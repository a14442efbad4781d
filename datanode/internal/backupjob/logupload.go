package backupjob

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// destinationRetry is the longest delay before the log upload retries a backup destination that couldn't be opened, or
// that belongs to another cluster.
const destinationRetry = 5 * time.Second

// errLogAhead means that the primary can't append to the archived log, which has entries beyond the primary's last one.
var errLogAhead = errors.New("the archived log is ahead of the primary's, which happens when a data directory is replaced by an older copy: schedule the backups to another destination or prefix")

// shipLog periodically uploads new log entries and metadata changes while this node is assigned to make backups.
//
// The next assigned node may lack those entries, because its log begins at its last full sync. So an upload doesn't wait for its time if
// the primary has changed, after which this node may soon be stopped, and a last upload follows the end of the assignment.
func (b *Scheduler) shipLog(ctx context.Context) {
	var w *logWriter
	var next time.Time
	var schedule *atollpb.BackupSchedule // The schedule that w and next refer to.
	defer func() { w.close() }()
	for range retry.Ticks(ctx, pollInterval) {
		s, rows := b.assignedSchedule(), b.node.Member.Store()
		hasEnded := s == nil && w != nil && proto.Equal(b.schedule(), schedule)
		if hasEnded && w.rows == rows {
			b.uploadLog(ctx, w, schedule)
		}
		// A new schedule restarts the upload even at the same destination, which may have been emptied in between.
		if !proto.Equal(s, schedule) || w != nil && w.rows != rows {
			w.close()
			w, next, schedule = nil, time.Time{}, s
		}
		if s == nil || rows == nil {
			continue
		}
		if time.Now().Before(next) && !w.hasNewEpoch() {
			continue
		}
		if w == nil {
			repo, err := b.openRepo(s)
			if err == nil {
				err = b.checkDestinationOwner(ctx, repo, s)
			}
			if err != nil {
				b.recordLogUploadError(s.Place, err)
				// Full backups wait for the log upload to start. Let them run, so that they report the error too.
				b.updateState(func(*atollpb.BackupState) { b.logSchedule = s })
				next = time.Now().Add(min(b.cfg.LogEvery, destinationRetry))
				continue
			}
			w = newLogWriter(b.node, repo, rows)
		}
		takenOver := b.uploadLog(ctx, w, s)
		next = time.Now().Add(b.cfg.LogEvery)
		if takenOver { // A new writer checks the markers even if the other region has been removed by then.
			w.close()
			w = nil
		}
	}
}

// uploadLog makes one upload, and records its outcome. It reports whether another region has taken the destination over.
func (b *Scheduler) uploadLog(ctx context.Context, w *logWriter, s *atollpb.BackupSchedule) (takenOver bool) {
	w.epoch = w.rows.Applied().Epoch
	gap := false
	var err error
	if usesRegions(b.node.Views.Current()) {
		err = b.checkPromotions(ctx, w.repo)
	}
	if err == nil {
		gap, err = w.uploadViewsAndEntries(ctx)
	}
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		b.recordLogUploadError(s.Place, err)
	}
	b.updateState(func(state *atollpb.BackupState) {
		if gap { // Point-in-time restore can't cross a gap in the archived log, so request a new backup.
			b.requests++
		}
		b.logSchedule = s
		if err == nil && !w.entries.BehindArchive() {
			state.LogMs = time.Now().UnixMilli()
		}
	})
	return errors.Is(err, backup.ErrPromoted)
}

// logWriter uploads the log entries of one store, and the node's metadata views, to one backup destination.
type logWriter struct {
	node    Node
	repo    *backup.Repo
	rows    *store.Store
	entries *backup.Shipper
	limit   uint64 // Index of the last entry that the current step may upload.
	epoch   uint64 // Of the last applied entry when the last step began.

	series   *backup.SeriesWriter // Uploads the node's sequence of views. If nil, the next step starts a new sequence.
	revision uint64               // Revision of the last view in series.
}

func newLogWriter(node Node, repo *backup.Repo, rows *store.Store) *logWriter {
	w := &logWriter{node: node, repo: repo, rows: rows}
	w.entries = repo.NewShipper(rows.Log(), func() uint64 { return min(w.limit, rows.Applied().Index) })
	return w
}

func (w *logWriter) close() {
	if w != nil {
		w.entries.Close()
	}
}

// hasNewEpoch reports whether the primary has changed since the last step. w may be nil.
func (w *logWriter) hasNewEpoch() bool { return w != nil && w.rows.Applied().Epoch != w.epoch }

// uploadViewsAndEntries uploads the new views and log entries, and reports whether the archived log has a gap.
//
// It first picks the last entry to upload, then uploads the views, and then the entries. So whenever the node stops,
// the backup has the views that its entries need (guarantee P1). The entries are uploaded even if the views couldn't
// be, because a restore creates records for unknown namespaces.
func (w *logWriter) uploadViewsAndEntries(ctx context.Context) (gap bool, err error) {
	end := w.logEnd()
	if err := w.rows.SyncLog(); err != nil {
		return false, err
	}
	viewsErr := w.uploadViews(ctx, end)
	gap, err = w.uploadEntries(ctx, end.Index)
	if err == nil && w.entries.BehindArchive() && w.rows.Role() == store.Primary {
		err = errLogAhead
	}
	return gap, errors.Join(viewsErr, err)
}

// uploadEntries uploads the entries up to last. It ends a part with each epoch, because the next assigned node may have begun to upload at
// any entry, and readers join its first part only to one that ends in the epoch of the preceding entry.
func (w *logWriter) uploadEntries(ctx context.Context, last uint64) (gap bool, err error) {
	var limits []uint64
	for _, start := range w.rows.Log().EpochSummary().Epochs {
		if w.limit > 0 && w.limit < start.Index && start.Index <= last {
			limits = append(limits, start.Index-1)
		}
	}
	for _, limit := range append(limits, last) {
		w.limit = limit
		hasGap, err := w.entries.UploadNewEntries(ctx)
		gap = gap || hasGap
		if err != nil {
			return gap, err
		}
	}
	return gap, nil
}

// logEnd returns the last entry of this node's log, and the latest time at which that was also the group's last entry.
func (w *logWriter) logEnd() backup.LogEnd {
	at := w.node.Member.Status().CaughtUp
	if w.rows.Role() == store.Primary {
		at = time.Now()
	}
	log := w.rows.Log().State()
	return backup.LogEnd{Index: log.Last, Epoch: log.LastEpoch, AtMS: max(at.UnixMilli(), 0)}
}

func (w *logWriter) uploadViews(ctx context.Context, end backup.LogEnd) (err error) {
	if w.series == nil || w.series.Full() {
		w.revision = 0
	}
	h, ok := w.node.Views.History(w.revision)
	if !ok {
		return nil
	}
	var changes []byte
	if len(h.Steps) > 0 {
		if changes, err = tenant.EncodeSteps(h.Steps); err != nil {
			return err
		}
	}
	if h.Whole {
		w.series = w.repo.NewMetadataSeries(h.Steps[0].AtMS)
	}
	w.revision = h.Revision
	if err = w.series.Append(ctx, changes, h.UntilMS, end); err != nil {
		w.series = nil
	}
	return err
}
