package backupjob

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/metakey"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// snapshotStream sends one chunk, and then ends with an error or io.EOF.
type snapshotStream struct {
	grpc.ClientStream
	chunk *atollpb.MetaSnapshotChunk
	end   error
}

func (s *snapshotStream) Recv() (*atollpb.MetaSnapshotChunk, error) {
	chunk := s.chunk
	if chunk == nil {
		return nil, s.end
	}
	s.chunk = nil
	return chunk, nil
}

// A snapshot that fails is an error, but costs neither the data's backup nor the last good snapshot, and is retried.
func TestMetaSnapshot(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, b := t.Context(), newScheduler(t)
	var err error
	b.cfg.Key, err = backup.NewKey()
	must(err)
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 1, SetMs: time.Now().UnixMilli(), MetaRecipient: "age1"}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	keyID := metakey.ID(s.MetaRecipient)
	fetch := &Fetch{Config: b.cfg, Place: s.Place}
	for _, step := range []struct {
		name, keyID  string
		end          error
		asked, fails bool
		backups      int
		restored     string
	}{
		{name: "first", keyID: keyID, end: io.EOF, backups: 1, restored: "first"},
		{name: "not due", keyID: keyID, end: io.EOF, backups: 1, restored: "first"},
		{name: "cut off", keyID: keyID, end: io.ErrUnexpectedEOF, asked: true, fails: true, backups: 2, restored: "first"},
		{name: "failed retry", keyID: keyID, end: syscall.ENOSPC, fails: true, backups: 2, restored: "first"},
		{name: "other key", keyID: "other", end: io.EOF, fails: true, backups: 2, restored: "first"},
		{name: "retry", keyID: keyID, end: io.EOF, backups: 1, restored: "retry"},
	} {
		b.node.ReadMetaSnapshot = func(_ context.Context, _ string, receive func(atollpb.MetaSnapshot_ReadEncryptedClient) error) error {
			return receive(&snapshotStream{chunk: &atollpb.MetaSnapshotChunk{Data: []byte(step.name), KeyId: step.keyID}, end: step.end})
		}
		if _, err := b.backupIfDue(ctx, s, step.asked); (err != nil) != step.fails {
			t.Fatalf("%s: %v", step.name, err)
		}
		list, err := b.repo.List(ctx)
		must(err)
		got, err := fetch.MetaSnapshot(ctx)
		must(err)
		if len(list) != step.backups || string(got.Encrypted) != step.restored || got.Skipped != step.backups-1 {
			t.Fatalf("%s: of %d backups, a restore skips %d and gets %q", step.name, len(list), got.Skipped, got.Encrypted)
		}
	}

	for _, repo := range []*backup.Repo{{}, b.repo} {
		b.node.ReadMetaSnapshot = nil // A node without a backup key, or with the metadata key, must not even ask.
		if err := b.addMetaSnapshot(ctx, repo, t.TempDir(), b.repo.Key.ID()); !errors.Is(err, errNoMetaSnapshot) {
			t.Errorf("with the backup key %q: %v", repo.Key.ID(), err)
		}
	}

	objects, err := filepath.Glob(filepath.Join(s.Place, "saves", "*", "*"+backup.MetaSnapshotFile(keyID)+"*"))
	must(err)
	for _, object := range objects {
		must(os.Truncate(object, 10))
	}
	newest, err := b.repo.Find(ctx, "")
	must(err)
	if damaged, err := b.repo.Verify(ctx, newest, new(backup.Progress)); err != nil || len(damaged) != 1 {
		t.Errorf("verifying a damaged snapshot: %v, %v", damaged, err)
	}
	if _, err := fetch.MetaSnapshot(ctx); err == nil {
		t.Error("a damaged snapshot was downloaded")
	}
	_, err = b.repo.Fetch(ctx, newest, t.TempDir(), new(backup.Progress)) // The data doesn't depend on the snapshot.
	must(err)
}

// While snapshots fail, the data is backed up on schedule. Removing the metadata key ends the failure.
func TestScheduleWhileSnapshotsFail(t *testing.T) {
	const week = 7 * 24 * time.Hour
	b, place := newScheduler(t), t.TempDir() // It has no backup key, so each snapshot fails.
	b.assignedUntil = time.Now().Add(week)
	loop := &backupLoop{backoff: retry.Backoff{Min: week, Max: week}}
	poll := func(recipient string) {
		b.logSchedule = &atollpb.BackupSchedule{Place: place, EveryMs: 3_600_000, KeepLast: 1, SetMs: time.Now().UnixMilli(), MetaRecipient: recipient}
		setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = b.logSchedule })
		b.pollBackups(t.Context(), loop)
	}
	for _, attempt := range []string{"the backup", "the retry"} {
		loop.next = time.Time{}
		poll("age1")
		if wait := time.Until(loop.next).Round(time.Hour); wait != time.Hour || b.State().GetError() == "" {
			t.Errorf("after %s, the next is in %v, and the state is %v", attempt, wait, b.State())
		}
	}
	poll("")
	if failure := b.State().GetError(); failure != "" {
		t.Errorf("without a metadata key, the state has the error %q", failure)
	}
}
