package backupjob

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// scheduleBackups gives the cluster a schedule, and returns it with its claimed destination.
func scheduleBackups(t *testing.T, b *Scheduler) (*atollpb.BackupSchedule, *backup.Repo) {
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 10}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	repo, err := b.openRepo(s)
	must(t, err)
	must(t, repo.Claim(t.Context(), repo.Cluster))
	return s, repo
}

// writeEntry commits one write, and returns the index of its entry.
func writeEntry(t *testing.T, rows *store.Store) uint64 {
	defer rows.Enter().Leave()
	var tx store.Tx
	rows.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	tx.Put(tx.DB(0), []byte("k"), store.Row{Type: store.TypeString, Data: []byte("v")})
	must(t, tx.Commit(store.Async))
	return rows.Applied().Index
}

// The next assigned node may lack the entries since the last upload.
func TestUploadAtTheEndOfAnAssignment(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newScheduler(t)
		b.cfg.LogEvery = time.Hour
		_, repo := scheduleBackups(t, b)
		b.assignedUntil = time.Now().Add(assignmentTTL)
		var work sync.WaitGroup
		work.Go(func() { b.shipLog(t.Context()) })
		t.Cleanup(work.Wait)
		isArchived := func(index uint64) bool {
			_, err := readEntry(t.Context(), repo, index)
			return err == nil
		}

		time.Sleep(assignmentTTL / 3)
		during := writeEntry(t, b.node.Member.Store())
		time.Sleep(assignmentTTL / 3)
		if isArchived(during) {
			t.Fatal("an entry was uploaded before its time")
		}
		time.Sleep(assignmentTTL)
		if !isArchived(during) {
			t.Error("an entry from before the end of the assignment is not archived")
		}
		after := writeEntry(t, b.node.Member.Store())
		time.Sleep(2 * b.cfg.LogEvery)
		if isArchived(after) {
			t.Error("the node still uploads without an assignment")
		}
	})
}

// The primary is cut off from the metadata service at second 1, and reports an idle log at second 8. At second 9 it has contact again.
// The entry after its last one is missing from the archive, and the restore is to second 5.
func TestGapAfterAnIdleLog(t *testing.T) {
	for name, c := range map[string]struct {
		laterEpoch uint64
		isComplete bool
	}{
		"the primary is still the same":             {3, true},
		"its successor may have written in the gap": {9, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := newScheduler(t)
				s, repo := scheduleBackups(t, b)
				_, err := b.backupIfDue(t.Context(), s, true)
				must(t, err)
				began := time.Now()
				second := func(n int64) int64 { return began.UnixMilli() + 1000*n }
				rows := b.node.Member.Store()
				idle := backup.LogEnd{Index: rows.Applied().Index, Epoch: 3, AtMS: second(8)}
				view := b.node.Views.Current()
				change, err := new(tenant.Assembler).Add(&atollpb.ViewFrame{
					FromRevision: view.Revision(), Revision: 9, Last: true,
					Groups: []*atollpb.Group{{Id: 1, Epoch: c.laterEpoch, HistoryId: "h", ModifiedRevision: 9}},
				})
				must(t, err)
				steps, err := tenant.EncodeSteps([]tenant.Step{
					{AtMS: second(0), Changes: []*tenant.Change{view.FullChange()}},
					{SinceMS: second(1), AtMS: second(9), Changes: []*tenant.Change{change}},
				})
				must(t, err)
				must(t, repo.NewMetadataSeries(second(0)).Append(t.Context(), steps, second(10), idle))

				time.Sleep(10 * time.Second)
				writeEntry(t, rows)
				w := newLogWriter(b.node, repo, rows)
				defer w.close()
				upload := func() {
					must(t, rows.SyncLog())
					_, err := w.uploadEntries(t.Context(), rows.Applied().Index)
					must(t, err)
				}
				upload()
				parts, err := filepath.Glob(filepath.Join(s.Place, "log", "*"))
				must(t, err)
				writeEntry(t, rows)
				upload()
				for _, part := range parts {
					must(t, os.Remove(part))
				}

				fetch := Fetch{Place: s.Place, At: time.UnixMilli(second(5))}
				got, err := fetch.Run(t.Context(), t.TempDir())
				must(t, err)
				isComplete := got.Broken == nil && got.CompleteUntil().Equal(fetch.At)
				if isComplete != c.isComplete || !isComplete && !errors.Is(got.Broken, replog.ErrGone) {
					t.Errorf("the restore is complete until %v of %v, with the error %v", got.CompleteUntil(), fetch.At, got.Broken)
				}
			})
		})
	}
}
