package recovery

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestMetadataInScheduledBackups loses the metadata service, and rebuilds it from the backup destination. The data node rejoins
// with its old certificate, so the certificate authority is back.
func TestMetadataInScheduledBackups(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.RunBoth(t, func(t *testing.T) {
		place, backupKey, metaKey := t.TempDir(), cluster.NewBackupKey(t), cluster.NewBackupKey(t)
		meta := cluster.NewProcess(t, "meta")
		meta.Restart()
		data := meta.StartDataNode()
		data.WaitReady()
		token := meta.CreateNamespace("shop")
		schedule := func(key string) []string {
			return []string{"backup", "schedule", "--to", place, "--meta-key-file", writeKeyFile(t, key)}
		}
		meta.CommandFails("has no backup-key", schedule(metaKey)...)
		data.Stop()
		data.Args = append(data.Args, "--backup-key", backupKey)
		data.Restart()
		data.AwaitReply(token, "SET k old", "OK")
		meta.RetryUntil("scheduling backups", func(ctx context.Context) error {
			_, err := meta.Admin().ScheduleBackups(ctx, adminapi.ScheduleBackups{Place: place})
			return err
		})
		meta.CommandFails("is the backup-key of data node", schedule(backupKey)...)
		meta.CommandFails("has no age key", schedule("nonsense")...)
		_, err := meta.Admin().ScheduleBackups(t.Context(), adminapi.ScheduleBackups{MetaRecipient: &metaKey})
		if err == nil || strings.Contains(err.Error(), metaKey) {
			t.Errorf("a secret key as the recipient: %v", err)
		}
		meta.MustCLI(schedule(metaKey)...)
		meta.MustCLI("backup", "schedule", "--keep", "2") // The key stays.
		if out := meta.MustCLI("backup", "run"); !strings.Contains(out, "metadata key") {
			t.Errorf("the backup is:\n%s", out)
		}
		meta.MustCLI("backup", "verify")
		requireSnapshotHiddenFrom(t, backupKey, place)
		data.Answers(token, "SET k new", "OK")
		meta.Kill()

		rebuilt := cluster.NewProcess(t, "meta")
		restore := func(more ...string) []string {
			return slices.Concat([]string{
				"meta", "restore", place, "--backup-key", backupKey, "--floor", "1000",
				"--data-dir", rebuilt.Dir, "--cluster-addr", rebuilt.ClusterAddr, "--http-addr", rebuilt.HTTPAddr,
			}, more)
		}
		rebuilt.CommandFails("--meta-key-file is missing", restore()...)
		rebuilt.CommandFails("the metadata is encrypted with the key", restore("--meta-key-file", writeKeyFile(t, backupKey))...)
		rebuilt.CommandFails("no backup up to", restore("--meta-key-file", writeKeyFile(t, metaKey), "--at", "1d")...)
		_, note, err := rebuilt.CLI(restore("--meta-key-file", writeKeyFile(t, metaKey))...)
		if err != nil || !strings.Contains(note, "using the backup") {
			t.Fatalf("restore: %v\n%s", err, note)
		}
		rebuilt.Restart()
		data.Stop()
		data.Args = []string{"--join", rebuilt.ClusterAddr, "--backup-key", backupKey}
		data.HTTPAddr, data.TokenDir = rebuilt.HTTPAddr, rebuilt.Dir
		data.Restart()
		data.AwaitReply(rebuilt.CreateNamespace("after"), "SET k v", "OK")
		data.RequireReplies(token, "GET k", "new")
		if out := rebuilt.MustCLI("backup", "schedule", "--meta-off"); strings.Contains(out, "METADATA KEY") {
			t.Errorf("after --meta-off the schedule is:\n%s", out)
		}
		requireRestoreReportsSkippedBackup(t, rebuilt, restore("--meta-key-file", writeKeyFile(t, metaKey)))
	})
}

// requireRestoreReportsSkippedBackup makes a backup without a snapshot, which the restore command must pass over.
func requireRestoreReportsSkippedBackup(t *testing.T, meta *cluster.Process, restore []string) {
	meta.MustCLI("backup", "run")
	other := cluster.NewProcess(t, "meta")
	other.CommandFails("the result is incomplete", append(restore, "--data-dir", other.Dir)...)
}

func writeKeyFile(t *testing.T, key string) string {
	path := filepath.Join(t.TempDir(), "key")
	cluster.Must(t, os.WriteFile(path, []byte("# a comment\n"+key+"\n"), 0o600))
	return path
}

// requireSnapshotHiddenFrom checks that the backup key only reveals an age file for another key.
func requireSnapshotHiddenFrom(t *testing.T, backupKey, place string) {
	fetch := datanode.Fetch{Config: datanode.BackupConfig{Key: backupKey, Machine: cluster.Machine()}, Place: place}
	snapshot, err := fetch.MetaSnapshot(t.Context())
	cluster.Must(t, err)
	identity, err := age.ParseX25519Identity(backupKey)
	cluster.Must(t, err)
	_, err = age.Decrypt(bytes.NewReader(snapshot.Encrypted), identity)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); !ok {
		t.Errorf("decrypting the snapshot with the backup key: %v", err)
	}
}
