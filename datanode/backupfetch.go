package datanode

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
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// FetchedBackup is the backup that a fetch has taken.
type FetchedBackup struct {
	Name  string
	Made  time.Time
	Index uint64 // of the backup's last entry
	Files int
	Bytes int64
	Until time.Time // of the last entry that the stored log has added; zero: there was none
}

// FetchResult is a fetched backup, and how far the stored log and metadata have brought it.
type FetchResult struct {
	FetchedBackup
	// DataUntil and MetadataUntil are the times up to which no write, and no change of namespaces, tokens and settings, is missing.
	DataUntil, MetadataUntil time.Time
	// Broken is a gap or a damaged object that has ended the data or the metadata early.
	Broken error
	// UnknownNamespaces are the ids of namespaces that have data and no record. A cluster that begins from the save adopts them: see Save.Adopted.
	UnknownNamespaces []uint64
}

// Reached is the moment that the save stands for.
func (f FetchResult) Reached() time.Time {
	if f.DataUntil.Before(f.MetadataUntil) {
		return f.DataUntil
	}
	return f.MetadataUntil
}

// Fetch writes a backup into a directory as a save, which OpenSave takes. It needs no cluster. With neither Name nor At it takes the newest
// backup and applies the stored log to its end.
type Fetch struct {
	Config BackupConfig
	Place  string
	Name   string    // take this backup as it is
	At     time.Time // take the newest backup before this moment, and apply the stored log up to it

	files              backup.Progress
	entries, entriesOf atomic.Int64
}

// Progress returns the bytes of the backup that are fetched, or, once log is true, the entries that are applied. It may be called during Run.
func (f *Fetch) Progress() (log bool, done, total int64) {
	if total := f.entriesOf.Load(); total > 0 {
		return true, f.entries.Load(), total
	}
	return false, f.files.Done.Load(), f.files.Total.Load()
}

// FetchBackup is Fetch.Run, with FetchResult.Broken as an error.
//
// Deprecated: use Fetch, which also tells the moment reached and what is missing.
func FetchBackup(ctx context.Context, c BackupConfig, place, name, dir string, at time.Time) (FetchedBackup, error) {
	got, err := (&Fetch{Config: c, Place: place, Name: name, At: at}).Run(ctx, dir)
	return got.FetchedBackup, cmp.Or(err, got.Broken)
}

// Run fetches into dir, which exists, and is empty or was left by a Run that was cut short. Without an error dir holds a usable save, but it
// may be of an earlier moment than was asked for: the caller has to look at the result.
func (f *Fetch) Run(ctx context.Context, dir string) (got FetchResult, err error) {
	if f.At.After(time.Now()) {
		return got, fmt.Errorf("%s is in the future", f.At.UTC().Format(time.RFC3339))
	}
	repo, err := openRepo(f.Config, f.Place)
	if err != nil {
		return got, err
	}
	newest, err := f.find(ctx, repo)
	if err != nil {
		return got, fmt.Errorf("%s: %w", f.Place, err)
	}
	if err := replication.DiscardUnfinished(vfs.Default, dir); err != nil {
		return got, err
	}
	if f.Name != "" && f.At.IsZero() {
		return f.download(ctx, repo, newest, dir)
	}
	// A failover that loses entries, or a data directory that is put back, leaves backups that the stored log doesn't continue. The log
	// then goes on from an earlier backup.
	for b := newest; ; {
		got, err = f.advance(ctx, repo, b, dir)
		if !errors.Is(err, replication.ErrForked) || !f.forkedInTime(ctx, repo, b) {
			return got, err
		}
		if err := replication.DiscardSave(vfs.Default, dir); err != nil {
			return got, err
		}
		var ok bool
		if b, ok, err = newestBefore(ctx, repo, b.Made.Add(-time.Millisecond)); err != nil {
			return got, err
		}
		if !ok {
			got, err = f.download(ctx, repo, newest, dir)
			got.Broken = fmt.Errorf("it doesn't go on from the backup %s, or from an earlier one", newest.Name)
			return got, err
		}
	}
}

// forkedInTime reports whether the stored log had replaced a backup's last entry by the moment. If not, the backup may have writes of the
// moment that the log lacks.
func (f *Fetch) forkedInTime(ctx context.Context, repo *backup.Repo, b backup.Backup) bool {
	if f.At.IsZero() {
		return true
	}
	var e replog.Entry
	errRead := errors.New("the entry is read")
	err := repo.Read(ctx, b.Index-1, func(body []byte) error { return cmp.Or(e.Decode(body), errRead) })
	return errors.Is(err, errRead) && e.TimeMS <= f.At.UnixMilli()
}

// download writes a backup into dir as it is.
func (f *Fetch) download(ctx context.Context, repo *backup.Repo, b backup.Backup, dir string) (FetchResult, error) {
	f.entriesOf.Store(0) // the progress starts over with each backup
	f.files.Done.Store(0)
	m, err := repo.Fetch(ctx, b, dir, &f.files)
	if err != nil {
		return FetchResult{}, err
	}
	fetched := FetchedBackup{Name: b.Name, Made: b.Made, Index: b.Index, Files: len(m.Files), Bytes: m.Bytes}
	return FetchResult{FetchedBackup: fetched, DataUntil: b.Made, MetadataUntil: b.Made}, nil
}

func (f *Fetch) find(ctx context.Context, repo *backup.Repo) (backup.Backup, error) {
	if f.At.IsZero() {
		return repo.Find(ctx, f.Name)
	}
	b, ok, err := newestBefore(ctx, repo, f.At)
	if err == nil && !ok {
		err = fmt.Errorf("%w: no backup was made by %s", backup.ErrNotFound, f.At.UTC().Format(time.RFC3339))
	}
	return b, err
}

// advance writes a backup into dir, and applies the stored log and the stored metadata to it.
func (f *Fetch) advance(ctx context.Context, repo *backup.Repo, b backup.Backup, dir string) (got FetchResult, err error) {
	toMS := int64(math.MaxInt64)
	if !f.At.IsZero() {
		toMS = f.At.UnixMilli()
	}
	// The metadata is listed before and after the log is read, since the cluster may still run. The first list has a mark that fits the
	// log, and the second one has the views that the log needs.
	before, err := repo.Metadata(ctx, b.Made.UnixMilli())
	if err != nil {
		return got, err
	}
	spans, err := repo.Spans(ctx)
	if err != nil {
		return got, err
	}
	// Nothing may fail between the download and Advance: dir would be left as a valid save, without the log.
	if got, err = f.download(ctx, repo, b, dir); err != nil {
		return got, err
	}
	f.entriesOf.Store(entriesUpTo(spans, b, toMS))
	var broken error // why the last read of the log ended early
	read := func(ctx context.Context, after uint64, take func(body []byte) error) error {
		err := repo.Read(ctx, after, func(body []byte) error {
			f.entries.Store(max(f.entries.Load(), int64(replog.BodyIndex(body)-got.Index)))
			return take(body)
		})
		if broken = nil; unreadable(err) {
			broken, err = err, nil
		}
		return err
	}
	cache := pebble.NewCache(verifyCacheBytes)
	defer cache.Unref()
	err = replication.Advance(ctx, vfs.Default, dir, checkOptions(cache)(dir), read, toMS, func(r replication.Replayed) (*tenant.View, time.Time, error) {
		series, err := repo.Metadata(ctx, got.Made.UnixMilli())
		if err != nil {
			return nil, time.Time{}, err
		}
		if r.Beyond {
			broken = nil
		}
		search := viewSearch{repo: repo, view: r.View, knownMS: r.Made.UnixMilli(), need: r.MinRevision, atMS: dataUntil(r, slices.Concat(before, series), toMS)}
		if err := search.run(ctx, series); err != nil {
			return nil, time.Time{}, err
		}
		got.Until, got.DataUntil, got.MetadataUntil = r.Last, time.UnixMilli(search.atMS), time.UnixMilli(search.knownMS)
		got.Broken = cmp.Or(broken, search.broken, missingTail(r, before, search.atMS, toMS))
		got.UnknownNamespaces = slices.DeleteFunc(r.Namespaces, func(id uint64) bool { return search.view.Namespace(id) != nil })
		view, err := withoutPurged(search.view, r.Purged)
		return view, got.Reached(), err
	})
	if errors.Is(err, replication.ErrForked) && len(spans) > 0 && spans[len(spans)-1].ToMS < got.Made.UnixMilli() {
		return got, nil // the backup is newer than all of that log
	}
	return got, err
}

// unreadable reports whether an error is about one stored object, and would come again: what precedes the object can still be used.
func unreadable(err error) bool {
	_, damaged := errors.AsType[*backup.Damaged](err)
	return damaged || errors.Is(err, replog.ErrGone) || errors.Is(err, backup.ErrNotFound) || errors.Is(err, backup.ErrKey)
}

// entriesUpTo estimates how many stored entries lead from a backup to a moment, as if they had been written at a steady rate.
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

// dataUntil returns the time up to which a replay has all writes, at most toMS. The last entry alone doesn't tell how long the cluster
// was idle after it; the stored metadata does.
func dataUntil(r replication.Replayed, series []backup.Series, toMS int64) int64 {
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

// missingTail returns an error if the stored metadata shows that the cluster went on writing long after the stored log ends at endMS: the
// last parts are gone, or storing them kept failing. A short lead is normal, since each step stores the metadata first.
func missingTail(r replication.Replayed, series []backup.Series, endMS, toMS int64) error {
	const leadMax = 10 * time.Minute
	if endMS >= toMS {
		return nil
	}
	for _, s := range series {
		for _, end := range s.LogEnds {
			if end.Index > r.Index && end.AtMS-endMS > leadMax.Milliseconds() {
				return fmt.Errorf("entries %d to %d were written by %s, and aren't stored", r.Index+1, end.Index, time.UnixMilli(end.AtMS).UTC().Format(time.RFC3339))
			}
		}
	}
	return nil
}

// openRepo opens a place with the keys of a configuration.
func openRepo(c BackupConfig, place string) (*backup.Repo, error) {
	key, err := backup.ParseKey(c.Key)
	if err != nil {
		return nil, err
	}
	storage, err := backup.Open(place, backup.Credentials{AccessKey: c.AccessKey, SecretKey: c.SecretKey})
	if err != nil {
		return nil, err
	}
	return &backup.Repo{Storage: storage, Key: key, Rate: c.RateBytes, Pause: backup.Pause, Stall: backup.Stall, Now: time.Now}, nil
}
