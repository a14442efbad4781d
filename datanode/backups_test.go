package datanode

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// watchedStorage tells of each manifest that is about to be stored.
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

// Who asks for a backup while one is under way gets another one, and is told to wait until that is made.
func TestBackupAskedDuringOne(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	s := &atollpb.BackupSchedule{Place: t.TempDir(), EveryMs: 3_600_000, KeepLast: 10}
	setCluster(t, n, func(cluster *atollpb.ClusterInfo) { cluster.Backups = s })
	b := n.backups
	repo, err := b.open(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := repo.Claim(t.Context(), repo.Cluster); err != nil {
		t.Fatal(err)
	}
	repo.Storage = watchedStorage{repo.Storage, sync.OnceFunc(func() {
		if err := b.answer(t.Context(), &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_RUN}, new(atollpb.BackupsResponse)); err != nil {
			t.Error(err)
		}
	})}
	b.until, b.begun = time.Now().Add(time.Hour), s.Place
	var work sync.WaitGroup
	work.Go(func() { b.makeBackups(t.Context()) })
	t.Cleanup(work.Wait)
	for s := b.State(); s.Running || s.LastMs == 0; s = b.State() { // as atoll backup run waits
		if s.Error != "" {
			t.Fatal(s.Error)
		}
		time.Sleep(time.Millisecond)
	}
	if list, err := repo.List(t.Context()); err != nil || len(list) != 2 {
		t.Errorf("there is %v, %v", list, err)
	}
}

// A failure of the log is reported until the log is stored again, whatever the backups do.
func TestLogErrorOutlastsBackup(t *testing.T) {
	b := open(t, config(t, t.TempDir())).backups
	b.logFailed("", io.ErrShortWrite)
	b.update(func(s *atollpb.BackupState) { s.LastMs, s.Error = time.Now().UnixMilli(), "" })
	if got := b.State().GetError(); !strings.Contains(got, "store the log: short write") {
		t.Errorf("after a backup the error is %q", got)
	}
	b.update(func(s *atollpb.BackupState) { s.LogMs = b.logErrorMs + 1 })
	if got := b.State().GetError(); got != "" {
		t.Errorf("after the log was stored the error is %q", got)
	}
}

// A node claims a place by itself only just after a cluster below format version 3 has scheduled it.
func TestLateClaim(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	for _, c := range []struct {
		format uint64
		age    time.Duration
		want   error
	}{{2, 0, nil}, {2, time.Hour, backup.ErrUnclaimed}, {3, 0, backup.ErrUnclaimed}} {
		s := &atollpb.BackupSchedule{Place: t.TempDir(), SetMs: time.Now().Add(-c.age).UnixMilli()}
		setCluster(t, n, func(cluster *atollpb.ClusterInfo) { cluster.FormatVersion, cluster.Backups = c.format, s })
		repo, err := n.backups.open(s)
		if err == nil {
			err = n.backups.checkPlace(t.Context(), repo, s)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// setCluster installs a view with changed settings.
func setCluster(t *testing.T, n *Node, edit func(*atollpb.ClusterInfo)) {
	t.Helper()
	cluster, revision := proto.CloneOf(n.views.Current().Cluster()), n.views.Current().Revision()
	edit(cluster)
	change, err := new(tenant.Assembler).Add(&atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true, Cluster: cluster})
	if err == nil {
		_, err = n.views.Install(change)
	}
	if err != nil {
		t.Fatal(err)
	}
}
