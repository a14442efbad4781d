package backupjob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// errNoMetaSnapshot is wrapped by the reason why a backup lacks the metadata snapshot that the schedule asks for.
var errNoMetaSnapshot = errors.New("the backup lacks the metadata service's state")

// backupPlan says what the next backup is for.
type backupPlan struct {
	metaKeyID string // The key of the metadata snapshot to include, or "".
	dataIsDue bool   // The backup is needed even if the snapshot can't be had.
}

// knownSnapshot caches Manifest.MetaKeyID of one backup.
type knownSnapshot struct{ backup, keyID string }

// lacksMetaSnapshot reports whether a snapshot with this key is wanted, and the backup has none. It asks the storage, so that a
// failure is retried after a restart, or by another node.
func (b *Scheduler) lacksMetaSnapshot(ctx context.Context, repo *backup.Repo, last backup.Backup, keyID string) bool {
	if keyID == "" {
		return false
	}
	if b.lastSnapshot.backup != last.Name {
		manifest, err := repo.Manifest(ctx, last)
		if err != nil { // The next backup either replaces this one, or reports what is wrong with the storage.
			return true
		}
		b.lastSnapshot = knownSnapshot{backup: last.Name, keyID: manifest.MetaKeyID()}
	}
	return b.lastSnapshot.keyID != keyID
}

// addMetaSnapshot downloads an encrypted snapshot of the metadata into a temporary save, unless keyID is empty. After an error that
// wraps errNoMetaSnapshot, the save is unchanged.
func (b *Scheduler) addMetaSnapshot(ctx context.Context, repo *backup.Repo, dir, keyID string) error {
	switch {
	case keyID == "":
		return nil
	case repo.Key == nil:
		return fmt.Errorf("%w, because this node has no backup-key", errNoMetaSnapshot)
	case repo.Key.ID() == keyID:
		return fmt.Errorf("%w, because this node's backup-key is the metadata key: schedule a new metadata key", errNoMetaSnapshot)
	}
	path := filepath.Join(dir, backup.MetaSnapshotFile(keyID))
	failure := b.node.ReadMetaSnapshot(ctx, repo.Cluster, func(stream atollpb.MetaSnapshot_ReadEncryptedClient) error {
		file, err := b.cfg.Machine.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		return errors.Join(copyMetaSnapshot(file, stream, keyID), file.Close())
	})
	if failure == nil {
		return nil
	}
	if err := b.cfg.Machine.RemoveAll(path); err != nil {
		return errors.Join(failure, err)
	}
	return fmt.Errorf("%w: %w", errNoMetaSnapshot, failure)
}

func copyMetaSnapshot(w io.Writer, stream atollpb.MetaSnapshot_ReadEncryptedClient, keyID string) error {
	for {
		chunk, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case chunk.KeyId != keyID:
			return errors.New("the schedule's metadata key changed during the backup")
		}
		if _, err := w.Write(chunk.Data); err != nil {
			return err
		}
	}
}
