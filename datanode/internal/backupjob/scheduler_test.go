package backupjob

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newScheduler returns the Scheduler of a running primary that is alone in its group.
func newScheduler(t *testing.T) *Scheduler {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	id, err := membership.OpenIdentity(dir, "n1")
	must(err)
	must(id.RecordJoined(&atollpb.JoinResponse{ClusterId: "c", Revision: 3}))
	views, err := tenant.OpenViews(vfs.Default, dir)
	must(err)
	tenanttest.Install(t, views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 3, Nodes: []*atollpb.Node{{Id: "n1", Incarnation: id.Incarnation()}},
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Groups: []*atollpb.Group{{
			Id: 1, Primary: "n1", PrimaryIncarnation: id.Incarnation(), Epoch: 3, HistoryId: "h",
			Epochs: []*atollpb.EpochStart{{Epoch: 3, StartIndex: 1}},
		}},
	})
	options, release := OfflineOptions(machine.Machine{})
	member := replication.NewMember(replication.Config{
		FS: vfs.Default, Dir: dir, GroupID: 1, NodeID: "n1", Incarnation: id.Incarnation(), ClusterID: id.ClusterID,
		Views: views, Options: options, NoteData: id.RecordHasData, Now: time.Now, Logger: log,
		Peers: func() replication.Placement { return replication.Placement{} },
	})
	must(member.Open())
	b := NewScheduler(Config{}, Node{ID: "n1", Identity: id, Views: views, Member: member, Log: log})
	done := make(chan error, 1)
	go func() { done <- member.Run(t.Context()) }()
	t.Cleanup(func() {
		b.Close()
		must(errors.Join(<-done, member.Close(), views.Close()))
		release()
	})
	for member.Status().State != atollpb.NodeState_NODE_STATE_SERVING {
		time.Sleep(time.Millisecond)
	}
	return b
}

// watchedStorage calls a function before it stores each manifest.
type watchedStorage struct {
	backup.Storage
	manifest func()
}

func (s watchedStorage) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if strings.HasPrefix(name, "backups/") {
		s.manifest()
	}
	return s.Storage.Put(ctx, name, r, size)
}

// A request during a backup causes a second backup, and the state says "running" until that one is done.
func TestBackupRequestedDuringBackup(t *testing.T) {
	t.Parallel()
	b := newScheduler(t)
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 10}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	repo, err := b.openRepo(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := repo.Claim(t.Context(), repo.Cluster); err != nil {
		t.Fatal(err)
	}
	repo.Storage = watchedStorage{repo.Storage, sync.OnceFunc(func() {
		if err := b.handleBackupRequest(t.Context(), &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_RUN}, new(atollpb.BackupsResponse)); err != nil {
			t.Error(err)
		}
	})}
	b.assignedUntil, b.logSchedule = time.Now().Add(time.Hour), s
	var work sync.WaitGroup
	work.Go(func() { b.makeBackups(t.Context()) })
	t.Cleanup(work.Wait)
	for s := b.State(); s.Running || s.LastMs == 0; s = b.State() { // Poll as `atoll backup run` does.
		if s.Error != "" {
			t.Fatal(s.Error)
		}
		time.Sleep(time.Millisecond)
	}
	if list, err := repo.List(t.Context()); err != nil || len(list) != 2 {
		t.Errorf("there is %v, %v", list, err)
	}
}

// A verification runs in the background, and its result stays in the state.
func TestVerify(t *testing.T) {
	b := newScheduler(t)
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 10, SetMs: time.Now().UnixMilli()}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	if _, err := b.backupIfDue(t.Context(), s, true); err != nil {
		t.Fatal(err)
	}
	var out atollpb.BackupsResponse
	if err := b.handleBackupRequest(t.Context(), &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_VERIFY}, &out); err != nil {
		t.Fatal(err)
	}
	for b.State().Verifying != "" {
		time.Sleep(time.Millisecond)
	}
	if got := b.State(); got.Verified != out.Backups[0].Name || got.VerifyError != "" || len(got.Damaged) > 0 {
		t.Errorf("the state is %v", got)
	}
}

// An error in archiving the log is reported until archiving succeeds again. A successful backup doesn't clear it.
func TestLogErrorOutlastsBackup(t *testing.T) {
	b := newScheduler(t)
	b.recordLogUploadError("", io.ErrShortWrite)
	b.updateState(func(s *atollpb.BackupState) { s.LastMs, s.Error = time.Now().UnixMilli(), "" })
	if got := b.State().GetError(); !strings.Contains(got, "store the log: short write") {
		t.Errorf("after a backup the error is %q", got)
	}
	b.updateState(func(s *atollpb.BackupState) { s.LogMs = b.logErrorMs + 1 })
	if got := b.State().GetError(); got != "" {
		t.Errorf("after the log was stored the error is %q", got)
	}
}

// The destination is checked every minute. A failed check must not be reported until the next backup, which may be a day away.
func TestFailedCheckEndsWithTheNextGoodOne(t *testing.T) {
	for name, requested := range map[string]bool{"a check": false, "a requested backup": true} {
		t.Run(name, func(t *testing.T) {
			b := newScheduler(t)
			s, _ := scheduleBackups(t, b)
			b.assignedUntil = time.Now().Add(time.Hour)
			b.logSchedule = s
			loop := new(backupLoop)
			poll := func() (failure string) {
				loop.next = time.Time{}
				b.pollBackups(t.Context(), loop)
				return b.State().GetError()
			}
			if failure := poll(); failure != "" {
				t.Fatal(failure)
			}

			away := s.Place + "-away"
			must(t, os.Rename(s.Place, away))
			if requested {
				b.requests++
			}
			for range 2 {
				if poll() == "" {
					t.Fatal("a missing destination is not reported")
				}
			}
			must(t, os.RemoveAll(s.Place))
			must(t, os.Rename(away, s.Place))
			if failure := poll(); requested != (failure != "") {
				t.Errorf("with the destination back, the error is %q", failure)
			}
		})
	}
}

// Backups are turned off and on again at the same destination, and the scheduler never sees them off. The log upload
// must start anew before the next backup, and its earlier error must not be reported with that backup.
func TestRescheduleAtSameDestination(t *testing.T) {
	t.Parallel()
	b := newScheduler(t)
	b.cfg.LogEvery = time.Hour
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 10, SetMs: 1}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.FormatVersion, cluster.Backups = 3, s })
	b.assignedUntil = time.Now().Add(time.Hour)
	var work sync.WaitGroup
	work.Go(func() { b.Run(t.Context()) })
	t.Cleanup(work.Wait)
	// The destination isn't claimed. Wait until the first backup has failed too, or it could succeed under the former schedule.
	for text := ""; text == "" || strings.HasPrefix(text, "store the log"); text = b.State().GetError() {
		time.Sleep(time.Millisecond)
	}

	if _, err := b.handleDestinationRequest(t.Context(), &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_CLAIM, Place: s.Place}); err != nil {
		t.Fatal(err)
	}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups.SetMs = 2 })
	if err := b.handleBackupRequest(t.Context(), &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_RUN}, new(atollpb.BackupsResponse)); err != nil {
		t.Fatal(err)
	}
	for b.State().LastMs == 0 {
		time.Sleep(time.Millisecond)
	}
	if got := b.State(); got.Error != "" || got.LogMs == 0 {
		t.Errorf("after the backup the state is %v", got)
	}
}

// A node that no longer makes the backups never opens the new destination.
func TestFormerDestinationIsNotReported(t *testing.T) {
	b := newScheduler(t)
	s := &atollpb.BackupSchedule{Place: t.TempDir()}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	if _, err := b.openRepo(s); err != nil {
		t.Fatal(err)
	}
	b.updateState(func(s *atollpb.BackupState) { s.LastMs, s.LogMs = 1, 1 })
	if got := b.State(); got.GetLastMs() != 1 {
		t.Errorf("at the same destination the state is %v", got)
	}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = &atollpb.BackupSchedule{Place: t.TempDir()} })
	if got := b.State(); got.GetLastMs() != 0 || got.GetLogMs() != 0 {
		t.Errorf("at another destination the state is %v", got)
	}
}

// The log upload opens a new destination while a backup to the former one is still running.
func TestDestinationChangesDuringBackup(t *testing.T) {
	b := newScheduler(t)
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 10}
	setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	repo, err := b.openRepo(s)
	if err == nil {
		err = repo.Claim(t.Context(), repo.Cluster)
	}
	if err != nil {
		t.Fatal(err)
	}
	repo.Storage = watchedStorage{repo.Storage, sync.OnceFunc(func() {
		next := &atollpb.BackupSchedule{Place: t.TempDir()}
		setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.Backups = next })
		if _, err := b.openRepo(next); err != nil {
			t.Error(err)
		}
	})}
	if _, err := b.backupIfDue(t.Context(), s, true); err != nil || b.State().GetLastMs() != 0 {
		t.Errorf("the state is %v: %v", b.State(), err)
	}
}

// A node claims an unclaimed destination itself only if the schedule is recent and the cluster's format version is below 3.
func TestLateClaim(t *testing.T) {
	b := newScheduler(t)
	for _, c := range []struct {
		format uint64
		age    time.Duration
		want   error
	}{{2, 0, nil}, {2, time.Hour, backup.ErrUnclaimed}, {3, 0, backup.ErrUnclaimed}} {
		s := &atollpb.BackupSchedule{Place: t.TempDir(), SetMs: time.Now().Add(-c.age).UnixMilli()}
		setCluster(t, b.node.Views, func(cluster *atollpb.ClusterInfo) { cluster.FormatVersion, cluster.Backups = c.format, s })
		repo, err := b.openRepo(s)
		if err == nil {
			err = b.checkDestinationOwner(t.Context(), repo, s)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// setCluster installs a view with changed settings.
func setCluster(t *testing.T, views *tenant.Views, edit func(*atollpb.ClusterInfo)) {
	t.Helper()
	cluster, revision := proto.CloneOf(views.Current().Cluster()), views.Current().Revision()
	edit(cluster)
	tenanttest.Install(t, views, &atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true, Cluster: cluster})
}
