package backupjob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// FetchedBackup describes the backup that a Fetch downloaded.
type FetchedBackup struct {
	Name  string
	Made  time.Time
	Index uint64 // Log index of the backup's last entry.
	Files int
	Bytes int64
	Until time.Time // Time of the last entry replayed from the archived log, or zero if there was none.
}

// FetchResult describes a fetched backup, and how far it was rolled forward with the archived log and metadata.
type FetchResult struct {
	FetchedBackup
	// DataUntil is the time up to which no write is missing. MetadataUntil is the time up to which no change of
	// namespaces, tokens or settings is missing.
	DataUntil, MetadataUntil time.Time
	// Broken is the gap or damaged object that ended the replay of the log or of the metadata early, if any.
	Broken error
	// UnknownNamespaces lists the ids of namespaces that have data but no metadata record. A cluster that is restored
	// from this backup creates records for these namespaces (datanode.Save.MissingNamespaceRecords).
	UnknownNamespaces []uint64
	// PromotedAt is when a promoted region last took the destination over, which may have been a drill. It is zero if there was no
	// promotion, or if the cluster has failed back since.
	PromotedAt time.Time
	// CutOffAt is the time up to which that region had every write of the group, or zero if that is unknown.
	CutOffAt time.Time
	// ContinuedAt, if set, is the destination at which the cluster went on after a drill. The result then lacks the writes after CutOffAt.
	ContinuedAt string
}

// CompleteUntil returns the point in time up to which both the data and the metadata are complete.
func (f FetchResult) CompleteUntil() time.Time {
	if f.DataUntil.Before(f.MetadataUntil) {
		return f.DataUntil
	}
	return f.MetadataUntil
}

// Fetch downloads a backup into a directory, in the format that datanode.OpenSave reads. It needs no running cluster.
// If neither Name nor At is set, it downloads the newest backup and replays the whole archived log.
type Fetch struct {
	Config Config
	Place  string
	Group  uint32    // The group whose backup is downloaded; 0 means the first.
	Name   string    // Download the backup with this name, and replay no log.
	At     time.Time // Download the newest backup before this time, and replay the archived log up to this time.

	files              backup.Progress
	entries, entriesOf atomic.Int64
}

// Progress returns how many bytes of the backup have been downloaded or, once log is true, how many log entries have
// been replayed. It may be called concurrently with Run.
func (f *Fetch) Progress() (log bool, done, total int64) {
	if total := f.entriesOf.Load(); total > 0 {
		return true, f.entries.Load(), total
	}
	return false, f.files.Done.Load(), f.files.Total.Load()
}

// Run downloads into dir, which must exist and be either empty or left over from an interrupted Run. If the error is
// nil, dir holds a usable snapshot. The snapshot may be older than the requested time, so the caller must check the
// result.
func (f *Fetch) Run(ctx context.Context, dir string) (got FetchResult, err error) {
	if f.At.After(time.Now()) {
		return got, fmt.Errorf("%s is in the future", f.At.UTC().Format(time.RFC3339))
	}
	found, err := f.FindTakeover(ctx)
	if err != nil {
		return got, err
	}
	got, err = f.fetchNewest(ctx, dir)
	got.PromotedAt = found.PromotedAt
	got.CutOffAt = found.CutOffAt
	got.ContinuedAt = found.ContinuedAt
	if found.ContinuedAt != "" && got.DataUntil.Before(found.PromotedAt) { // The drill's log only seems idle after the cut-off.
		reached := slices.MaxFunc([]time.Time{found.CutOffAt, got.Made, got.Until}, time.Time.Compare)
		got.DataUntil = slices.MinFunc([]time.Time{got.DataUntil, reached}, time.Time.Compare)
	}
	return got, err
}

// fetchNewest downloads the newest backup that suits f, and rolls it forward.
func (f *Fetch) fetchNewest(ctx context.Context, dir string) (got FetchResult, err error) {
	latest, err := f.latestView(ctx)
	if err != nil {
		return got, err
	}
	archive, err := f.openArchive(ctx, f.Group, latest)
	if err != nil {
		return got, err
	}
	repo := archive.repo
	newest, err := f.findBackup(ctx, archive)
	if err != nil {
		return got, fmt.Errorf("%s: %w", f.Place, err)
	}
	if err := save.DiscardUnfinished(machinefs.New(f.Config.Machine), dir); err != nil {
		return got, err
	}
	if f.isByName() {
		return f.download(ctx, repo, newest, dir)
	}
	if newest.Name == archive.skipped {
		return f.downloadForked(ctx, repo, newest, dir)
	}
	// A data directory that was replaced by an older copy reuses epochs, so only the checksums in a downloaded backup show
	// that fork. Try older backups until the log continues one of them.
	for b := newest; ; {
		got, err = f.downloadAndRollForward(ctx, archive, b, dir)
		if !errors.Is(err, save.ErrForked) || !f.divergedBeforeTarget(ctx, repo, b) {
			return got, err
		}
		if err := save.Discard(machinefs.New(f.Config.Machine), dir); err != nil {
			return got, err
		}
		var ok bool
		if b, ok, err = archive.newestBefore(ctx, b.Made.Add(-time.Millisecond)); err != nil {
			return got, err
		}
		if !ok {
			return f.downloadForked(ctx, repo, newest, dir)
		}
	}
}

// downloadForked is the last resort if the log continues no backup. It reports the result as incomplete.
func (f *Fetch) downloadForked(ctx context.Context, repo *backup.Repo, b backup.Backup, dir string) (FetchResult, error) {
	got, err := f.download(ctx, repo, b, dir)
	got.Broken = fmt.Errorf("the log doesn't continue from the backup %s or from any earlier backup, so no log entries were replayed", b.Name)
	return got, err
}

// divergedBeforeTarget reports whether the archived log had already diverged from backup b at the requested time. If it
// diverged only later, b may contain writes that were valid at that time and that the log lacks.
func (f *Fetch) divergedBeforeTarget(ctx context.Context, repo *backup.Repo, b backup.Backup) bool {
	if f.At.IsZero() {
		return true
	}
	e, err := readEntry(ctx, repo, b.Index)
	return err == nil && e.TimeMS <= f.At.UnixMilli()
}

// readEntry returns one entry of the archived log, or replog.ErrGone.
func readEntry(ctx context.Context, repo *backup.Repo, index uint64) (e replog.Entry, err error) {
	errRead := errors.New("the entry is read")
	err = repo.ReadEntries(ctx, index-1, func(body []byte) error { return cmp.Or(e.Decode(slices.Clone(body)), errRead) })
	if errors.Is(err, errRead) {
		return e, nil
	}
	return replog.Entry{}, cmp.Or(err, replog.ErrGone)
}

// download writes a backup into dir without replaying any log.
func (f *Fetch) download(ctx context.Context, repo *backup.Repo, b backup.Backup, dir string) (FetchResult, error) {
	f.entriesOf.Store(0) // Progress restarts with each backup that is tried.
	f.files.Done.Store(0)
	m, err := repo.Fetch(ctx, b, dir, &f.files)
	if err != nil {
		return FetchResult{}, err
	}
	fetched := FetchedBackup{Name: b.Name, Made: b.Made, Index: b.Index, Files: len(m.Files), Bytes: m.Bytes}
	return FetchResult{FetchedBackup: fetched, DataUntil: b.Made, MetadataUntil: b.Made}, nil
}

func (f *Fetch) isByName() bool { return f.Name != "" && f.At.IsZero() }

// openArchive returns what the destination has of a group. latest is the result of latestView.
func (f *Fetch) openArchive(ctx context.Context, group uint32, latest *tenant.View) (*keptArchive, error) {
	repo, err := openRepo(f.Config, f.Place, group)
	if err != nil {
		return nil, err
	}
	archive := &keptArchive{repo: repo, latest: latest}
	return archive, archive.useArchivedViews(ctx)
}

func (f *Fetch) findBackup(ctx context.Context, archive *keptArchive) (backup.Backup, error) {
	if f.At.IsZero() {
		b, err := archive.find(ctx, f.Name)
		if err == nil && b.Name == archive.skipped && archive.latest.Claim().GetPromotionId() != "" {
			err = fmt.Errorf("%w: all backups are of a region that another has replaced: fetch one by its name, such as %s", backup.ErrNotFound, b.Name)
		}
		return b, err
	}
	b, ok, err := archive.newestBefore(ctx, f.At)
	if err == nil && !ok {
		err = fmt.Errorf("%w: no backup was made at or before %s", backup.ErrNotFound, f.At.UTC().Format(time.RFC3339))
		if archive.skipped != "" {
			err = fmt.Errorf("%w, except with changes that the cluster has since lost: fetch one by its name, such as %s", err, archive.skipped)
		}
	}
	return b, err
}

// downloadAndRollForward downloads a backup into dir, and rolls it forward with the archived log and the archived metadata.
func (f *Fetch) downloadAndRollForward(ctx context.Context, archive *keptArchive, b backup.Backup, dir string) (got FetchResult, err error) {
	repo := archive.repo
	toMS := int64(math.MaxInt64)
	if !f.At.IsZero() {
		toMS = f.At.UnixMilli()
	}
	// The cluster may still be uploading, so the metadata is listed twice. The listing before the log is read only
	// describes entries that the read will find. The listing afterwards has all views that those entries need.
	before, err := repo.ListMetadataSeries(ctx, b.Made.UnixMilli())
	if err != nil {
		return got, err
	}
	spans, err := repo.LogSpans(ctx)
	if err != nil {
		return got, err
	}
	doubt := archive.checkForcedFailover(ctx, b, f.At)
	if doubt != nil && !errors.Is(doubt, errMayBeLost) {
		return got, doubt
	}
	// Nothing may fail between the download and Advance, or dir would look complete although the log was never
	// replayed.
	if got, err = f.download(ctx, repo, b, dir); err != nil {
		return got, err
	}
	f.entriesOf.Store(entriesUpTo(spans, b, toMS))
	log := &tolerantReader{fetch: f, read: archive.logAfter(b, toMS), first: b.Index}
	options, release := OfflineOptions(f.Config.Machine)
	defer release()
	err = save.Advance(ctx, machinefs.New(f.Config.Machine), dir, options(dir), log.readEntries, toMS, func(r save.Replayed) (*tenant.View, time.Time, error) {
		series, err := repo.ListMetadataSeries(ctx, got.Made.UnixMilli())
		if err != nil {
			return nil, time.Time{}, err
		}
		search := viewSearch{repo: repo, latest: archive.latest, view: r.View, knownMS: r.Made.UnixMilli(), need: r.MinRevision, atMS: dataUntil(r, slices.Concat(before, series), toMS)}
		if err := search.run(ctx, series); err != nil {
			return nil, time.Time{}, err
		}
		if err := f.checkOtherGroupArchives(ctx, &search, toMS); err != nil {
			return nil, time.Time{}, err
		}
		later, err := archive.viewAfterReplay(ctx, r, series)
		if err != nil {
			return nil, time.Time{}, err
		}
		// A replaced primary may report an idle log while its successor writes, so the epoch must be that of the target time.
		wasIdle := search.atMS == toMS && search.hadEpoch(archive.groupID, r.Epoch)
		if r.Beyond || wasIdle {
			log.broken = nil
		}
		got.Until, got.DataUntil, got.MetadataUntil = r.Last, time.UnixMilli(search.atMS), time.UnixMilli(search.knownMS)
		got.Broken = cmp.Or(doubt, log.broken, search.broken, missingTail(r.Index, before, search.atMS, toMS), archive.rolledBackTail(r, series), archive.rolledBackView(search.view),
			archive.checkMoves(r, later, toMS))
		got.UnknownNamespaces = slices.DeleteFunc(r.Namespaces, func(id uint64) bool {
			_, n := search.view.Shard(placement.ShardID(id))
			return n != nil
		})
		view, err := withoutPurged(search.view, r.Purged)
		return view, got.CompleteUntil(), err
	})
	if errors.Is(err, save.ErrForked) && len(spans) > 0 && spans[len(spans)-1].ToMS < got.Made.UnixMilli() {
		return got, nil // The backup is newer than the whole archived log.
	}
	return got, err
}

// tolerantReader treats a gap or an unreadable object as the end of the archived log, and reports a Fetch's progress.
type tolerantReader struct {
	fetch  *Fetch
	read   save.LogReader
	first  uint64 // The index from which progress is counted.
	broken error  // Why the last read ended early.
}

func (r *tolerantReader) readEntries(ctx context.Context, after uint64, take func(body []byte) error) error {
	r.broken = nil
	err := r.read(ctx, after, func(body []byte) error {
		done := &r.fetch.entries
		done.Store(max(done.Load(), int64(replog.BodyIndex(body)-r.first)))
		return take(body)
	})
	if unreadable(err) {
		r.broken = err
		return nil
	}
	return err
}

// unreadable reports whether err is a permanent error about one stored object. The objects before it are still usable.
func unreadable(err error) bool {
	_, damaged := errors.AsType[*backup.Damaged](err)
	return damaged || errors.Is(err, replog.ErrGone) || errors.Is(err, backup.ErrNotFound) || errors.Is(err, backup.ErrKey)
}

// entriesUpTo estimates the number of archived log entries between a backup and toMS, assuming a steady write rate.
func entriesUpTo(spans []replog.Span, from backup.Backup, toMS int64) int64 {
	for _, s := range spans {
		if s.First > from.Index+1 || s.Last <= from.Index {
			continue
		}
		n, madeMS := int64(s.Last-from.Index), from.Made.UnixMilli()
		if toMS < s.ToMS {
			return int64(float64(n) * float64(toMS-madeMS) / float64(s.ToMS-madeMS))
		}
		return n
	}
	return 0
}

// dataUntil returns the time, at most toMS, up to which a replay contains every write. The cluster may have been idle
// after the last entry. The archived metadata says for how long, because it records where the log ended at each upload.
func dataUntil(r save.Replayed, series []backup.Series, toMS int64) int64 {
	if r.Beyond {
		return toMS
	}
	ms := max(r.Made.UnixMilli(), r.Last.UnixMilli())
	for _, s := range series {
		for _, end := range s.LogEnds {
			if end.Index == r.Index && end.Epoch == r.Epoch {
				ms = max(ms, end.AtMS)
			}
		}
	}
	return min(ms, toMS)
}

// missingTail returns an error if the archived metadata shows that the cluster kept writing long after endMS, where the
// archived log ends with the entry last. Then its last objects were deleted, or their upload kept failing. The metadata is
// normally a little ahead, because each upload stores the metadata before the log.
func missingTail(last uint64, series []backup.Series, endMS, toMS int64) error {
	const leadMax = 10 * time.Minute
	if endMS >= toMS {
		return nil
	}
	for _, s := range series {
		for _, end := range s.LogEnds {
			if end.Index > last && end.AtMS-endMS > leadMax.Milliseconds() {
				return fmt.Errorf("entries %d to %d, written at or before %s, are missing from the archived log", last+1, end.Index, time.UnixMilli(end.AtMS).UTC().Format(time.RFC3339))
			}
		}
	}
	return nil
}

// openRepo opens a group's backup repository at destination with the credentials and the encryption key of c.
func openRepo(c Config, destination string, group uint32) (*backup.Repo, error) {
	key, err := backup.ParseKey(c.Key)
	if err != nil {
		return nil, err
	}
	storage, err := openStorage(c, destination)
	if err != nil {
		return nil, err
	}
	return &backup.Repo{
		Machine: c.Machine, Storage: backup.ForGroup(storage, group), Key: key, Rate: c.RateBytes, Pause: backup.Pause, Stall: backup.Stall, Now: time.Now,
	}, nil
}

func openStorage(c Config, destination string) (backup.Storage, error) {
	if c.Role != nil {
		return backup.OpenWithRole(c.Machine, destination, c.Role)
	}
	return backup.OpenOn(c.Machine, destination, backup.Credentials{AccessKey: c.AccessKey, SecretKey: c.SecretKey})
}
