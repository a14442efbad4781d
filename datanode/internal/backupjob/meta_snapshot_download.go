package backupjob

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/internal/cluster/lineage"
)

// MetaSnapshot is the snapshot of the metadata in a backup.
type MetaSnapshot struct {
	Backup    string
	Made      time.Time
	KeyID     string // Identifies the metadata key.
	Encrypted []byte
	Skipped   int // The number of newer backups that have no snapshot.

	PromotedAt, CutOffAt time.Time // As in FetchResult.
}

// groupBackup is a backup together with its group's repository.
type groupBackup struct {
	backup.Backup
	repo *backup.Repo
}

// MetaSnapshot downloads the newest metadata snapshot of any group's backups, up to the time At if that is set. It fails if a backup
// can't be read, because an older snapshot would lose more changes. It passes over branches of the metadata that the cluster has abandoned.
func (f *Fetch) MetaSnapshot(ctx context.Context) (MetaSnapshot, error) {
	found, err := f.FindTakeover(ctx)
	if err != nil {
		return MetaSnapshot{}, err
	}
	if found.ContinuedAt != "" {
		return MetaSnapshot{}, fmt.Errorf("a drill took this destination over at %s: restore from %s, or give a time before its region was cut off",
			found.PromotedAt.UTC().Format(time.RFC3339), found.ContinuedAt)
	}
	candidates, err := f.backupsOfAllGroups(ctx)
	if err != nil {
		return MetaSnapshot{}, err
	}
	latest, err := f.latestView(ctx)
	if err != nil {
		return MetaSnapshot{}, err
	}
	skipped := 0
	for _, b := range candidates {
		abandoned, err := hasAbandonedView(ctx, b.repo, b.Backup, latest, lineage.Promotion, lineage.Recovery, lineage.PartialRecovery)
		if err != nil {
			return MetaSnapshot{}, fmt.Errorf("backup %s: %w", b.Name, err)
		}
		if abandoned {
			continue
		}
		snapshot, err := b.readMetaSnapshot(ctx)
		if err != nil {
			return MetaSnapshot{}, fmt.Errorf("backup %s: %w", b.Name, err)
		}
		if snapshot.KeyID != "" {
			snapshot.Skipped = skipped
			snapshot.PromotedAt = found.PromotedAt
			snapshot.CutOffAt = found.CutOffAt
			return snapshot, nil
		}
		skipped++
	}
	if skipped < len(candidates) {
		return MetaSnapshot{}, errors.New("the backups either lack the metadata service's state, or have one that a promotion or a recovery has abandoned")
	}
	if !f.At.IsZero() {
		return MetaSnapshot{}, fmt.Errorf("no backup up to %s includes the metadata service's state", f.At.UTC().Format(time.RFC3339))
	}
	return MetaSnapshot{}, errors.New("no backup includes the metadata service's state, which takes a schedule with --meta-key-file")
}

// readMetaSnapshot returns the zero value if the backup has no snapshot.
func (b groupBackup) readMetaSnapshot(ctx context.Context) (MetaSnapshot, error) {
	if b.KeyID == "" { // Atoll puts none into a plain backup, which anyone with access to the storage could have written.
		return MetaSnapshot{}, nil
	}
	manifest, err := b.repo.Manifest(ctx, b.Backup)
	if err != nil || manifest.MetaKeyID() == "" {
		return MetaSnapshot{}, err
	}
	snapshot := MetaSnapshot{Backup: b.Name, Made: b.Made, KeyID: manifest.MetaKeyID()}
	snapshot.Encrypted, err = b.repo.ReadFile(ctx, b.Backup, backup.MetaSnapshotFile(snapshot.KeyID))
	return snapshot, err
}

// backupsOfAllGroups lists the backups up to the time At, newest first.
func (f *Fetch) backupsOfAllGroups(ctx context.Context) ([]groupBackup, error) {
	repos, err := f.reposOfAllGroups(ctx)
	if err != nil {
		return nil, err
	}
	var all []groupBackup
	for _, repo := range repos {
		list, err := repo.List(ctx)
		if err != nil {
			return nil, err
		}
		for _, b := range list {
			if f.At.IsZero() || !b.Made.After(f.At) {
				all = append(all, groupBackup{b, repo})
			}
		}
	}
	slices.SortFunc(all, func(a, b groupBackup) int { return b.Made.Compare(a.Made) })
	return all, nil
}
