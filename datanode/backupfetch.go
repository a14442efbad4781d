package datanode

import (
	"context"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// FetchedBackup is a backup that FetchBackup has brought.
type FetchedBackup struct {
	Name  string
	Made  time.Time
	Index uint64 // of the last entry in it
	Files int
	Bytes int64
	Until time.Time // of the last entry that a later moment has added; zero: there was none
}

// FetchBackup writes a backup into a directory, which OpenSave then takes; an empty name is the newest. With a moment that isn't zero it is the newest before
// that, and is brought up to the moment by the entries that are stored beside it; a call that was cut short there needs another directory. The directory exists, and is empty or was left by
// a call that was cut short. It needs no cluster: the place and the keys are the caller's.
func FetchBackup(ctx context.Context, c BackupConfig, place, name, dir string, at time.Time) (f FetchedBackup, err error) {
	repo, err := openRepo(c, place)
	if err != nil {
		return f, err
	}
	var b backup.Backup
	if at.IsZero() {
		b, err = repo.Find(ctx, name)
	} else {
		var ok bool
		if b, ok, err = newestBefore(ctx, repo, at); err == nil && !ok {
			err = fmt.Errorf("%w: no backup was made by %s", backup.ErrNotFound, at.UTC().Format(time.RFC3339))
		}
	}
	if err != nil {
		return f, fmt.Errorf("%s: %w", place, err)
	}
	m, err := repo.Fetch(ctx, b, dir, new(backup.Progress))
	if err != nil {
		return f, err
	}
	f = FetchedBackup{Name: b.Name, Made: b.Made, Index: b.Index, Files: len(m.Files), Bytes: m.Bytes}
	if at.IsZero() {
		return f, nil
	}
	cache := pebble.NewCache(verifyCacheBytes)
	defer cache.Unref()
	f.Until, err = replication.AdvanceSave(ctx, vfs.Default, dir, checkOptions(cache)(dir), repo.Read, at)
	return f, err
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
