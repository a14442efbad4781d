package datanode

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// One node makes the cluster's backups. The metadata leader names it every few seconds, and what it has to do is in the view. It needs no memory of
// before: the storage says which backups there are, and how far the log is stored. So another node goes on where this one has ended, and two that both
// think they were named do no harm.
const (
	tendFor        = 30 * time.Second // after the leader's last word
	tendTick       = time.Second
	backupRetry    = 30 * time.Second // after a failure; it doubles
	backupRetryMax = time.Hour
	backupErrMax   = 512
	damagedMax     = 20
)

// BackupConfig is what a node needs for backups beside the schedule. The cluster's metadata has none of it.
type BackupConfig struct {
	AccessKey, SecretKey string        // of S3-compatible storage
	Key                  string        // that encrypts them; empty: they aren't encrypted
	RateBytes            int64         // per second, that are sent or read back; 0: no bound
	LogEvery             time.Duration // how often the log's new entries are stored
}

// NewBackupKey makes a BackupConfig.Key.
func NewBackupKey() (string, error) { return backup.NewKey() }

// backups makes them, when it is told to.
type backups struct {
	n *Node

	mu         sync.Mutex
	until      time.Time // it was named until then
	asks       uint64    // how often somebody has wanted a backup now
	answered   uint64    // how many of these came before the start of a backup that has ended
	begun      string    // the place where the log's storing has begun
	verify     *backup.Backup
	state      *atollpb.BackupState
	logError   string // why the log wasn't stored at logErrorMs; it is reported until the log is stored again
	logErrorMs int64
	progress   *backup.Progress // of what is running
	checking   *backup.Progress
	repo       *backup.Repo
	place      string // of repo
}

func newBackups(n *Node) (*backups, error) {
	_, err := backup.ParseKey(n.cfg.Backup.Key) // now, and not when the first backup is due
	return &backups{n: n, state: &atollpb.BackupState{}}, err
}

// run works until the context ends: the log is stored beside a backup under way, which may take long.
func (b *backups) run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { b.shipLog(ctx) })
	all.Go(func() { b.verifyAsked(ctx) })
	b.makeBackups(ctx)
}

// schedule returns what this node is to do now; nil: nothing.
func (b *backups) schedule() *atollpb.BackupSchedule {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Now().After(b.until) {
		return nil
	}
	return b.plan()
}

func (b *backups) plan() *atollpb.BackupSchedule {
	if v := b.n.views.Current(); v != nil {
		return v.Cluster().GetBackups()
	}
	return nil
}

// open returns the storage of a schedule.
func (b *backups) open(s *atollpb.BackupSchedule) (*backup.Repo, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.repo != nil && b.place == s.Place {
		return b.repo, nil
	}
	repo, err := openRepo(b.n.cfg.Backup, s.Place)
	if err != nil {
		return nil, err
	}
	repo.Cluster = b.n.identity.ClusterID()
	b.repo, b.place = repo, s.Place
	b.state.LastMs, b.state.LogMs, b.state.Error, b.state.ErrorMs, b.logError = 0, 0, "", 0, ""
	b.state.PruneError = ""
	return b.repo, nil
}

func (b *backups) update(f func(s *atollpb.BackupState)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b.state)
}

// failed logs why something failed at a place, and notes it for the reports unless the schedule names another place by now.
func (b *backups) failed(place, what string, err error) {
	b.n.cfg.Log.Error(what, "err", err)
	b.update(func(s *atollpb.BackupState) {
		if place == b.plan().GetPlace() {
			s.Error, s.ErrorMs = backupErrorText(err), time.Now().UnixMilli()
		}
	})
}

// logFailed is failed for the log, whose failure a successful backup doesn't end.
func (b *backups) logFailed(place string, err error) {
	b.n.cfg.Log.Error("can't store the log", "err", err)
	b.mu.Lock()
	defer b.mu.Unlock()
	if place == b.plan().GetPlace() {
		b.logError, b.logErrorMs = backupErrorText(fmt.Errorf("store the log: %w", err)), time.Now().UnixMilli()
	}
}

func backupErrorText(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), backupErrMax)], "")
}

// State is what the reports tell; nil: this node has never had to do with backups.
func (b *backups) State() *atollpb.BackupState {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := proto.CloneOf(b.state)
	if s.Tends = time.Now().Before(b.until); b.progress != nil {
		s.Running, s.Files, s.FilesDone, s.Bytes = true, uint64(b.progress.Files.Load()), uint64(b.progress.FilesDone.Load()), uint64(b.progress.Bytes.Load())
	}
	s.Running = s.Running || s.Tends && b.asks > b.answered // who has asked waits for a backup that begins afterwards
	if s.Error == "" && b.logError != "" && b.logErrorMs >= s.LogMs {
		s.Error, s.ErrorMs = b.logError, b.logErrorMs
	}
	if b.checking != nil {
		s.Verifying, s.VerifyFiles, s.VerifyFilesDone = b.verify.Name, uint64(b.checking.Files.Load()), uint64(b.checking.FilesDone.Load())
	}
	if proto.Equal(s, &atollpb.BackupState{}) {
		return nil
	}
	return s
}

// makeBackups makes one whenever it is due.
func (b *backups) makeBackups(ctx context.Context) {
	tick := time.NewTicker(tendTick)
	defer tick.Stop()
	pause, next := backupRetry, time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s := b.schedule()
		if s == nil {
			next = time.Time{}
			continue
		}
		b.mu.Lock()
		asks, asked, begun := b.asks, b.asks > b.answered, b.begun == s.Place
		b.mu.Unlock()
		if !begun || !asked && time.Now().Before(next) { // a moment behind the backup is to be had back, so the log comes first
			continue
		}
		made, err := b.backupIfDue(ctx, s, asked)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && wantsAgain(err):
			next = time.Now().Add(tendTick)
			continue
		case err != nil:
			b.failed(s.Place, "the backup failed", err)
			next = time.Now().Add(pause)
			pause = min(2*pause, backupRetryMax)
		default:
			pause, next = backupRetry, time.Now().Add(min(time.Until(made.Add(time.Duration(s.EveryMs)*time.Millisecond)), time.Minute))
		}
		b.update(func(*atollpb.BackupState) { b.answered = asks })
	}
}

// wantsAgain says that a save gave way to another one.
func wantsAgain(err error) bool {
	return errors.Is(err, replication.ErrSaving) || errors.Is(err, context.Canceled) || errors.Is(err, store.ErrFrozen)
}

// newest checks the place, and returns and reports its newest backup, if any. A backup dated in the future doesn't count: after a clock was set back, none
// would be due until then.
func (b *backups) newest(ctx context.Context, repo *backup.Repo, s *atollpb.BackupSchedule) (backup.Backup, error) {
	if err := b.checkPlace(ctx, repo, s); err != nil {
		return backup.Backup{}, err
	}
	last, ok, err := newestBefore(ctx, repo, time.Now())
	if err != nil {
		return last, err
	}
	b.update(func(state *atollpb.BackupState) {
		if state.LastMs = 0; ok {
			state.LastMs = last.Made.UnixMilli()
		}
	})
	return last, nil
}

// backupIfDue makes a backup if the newest is old enough, has another key, or somebody has asked, and returns when the newest was made.
func (b *backups) backupIfDue(ctx context.Context, s *atollpb.BackupSchedule, asked bool) (made time.Time, err error) {
	repo, err := b.open(s)
	if err != nil {
		return made, err
	}
	last, err := b.newest(ctx, repo, s)
	if err != nil {
		return made, err
	}
	newKey := last.KeyID != "" && last.KeyID != repo.Key.ID() // no single key reads both that backup and the log from now on
	if !asked && !newKey && time.Since(last.Made) < time.Duration(s.EveryMs)*time.Millisecond {
		return last.Made, nil
	}
	p := new(backup.Progress)
	b.mu.Lock()
	b.progress = p
	b.mu.Unlock()
	defer func() {
		b.mu.Lock()
		b.progress = nil
		b.mu.Unlock()
	}()
	if last, err = b.backup(ctx, repo, p); err != nil {
		return made, err
	}
	b.update(func(state *atollpb.BackupState) {
		state.LastMs, state.Error, state.ErrorMs = last.Made.UnixMilli(), "", 0
	})
	repo.Incarnations = nil
	for node := range b.n.views.Current().Nodes() {
		repo.Incarnations = append(repo.Incarnations, node.Incarnation)
	}
	gone, err := repo.Tidy(ctx, backup.Keep{Last: int(s.KeepLast), Daily: int(s.KeepDaily), Weekly: int(s.KeepWeekly)})
	if len(gone) > 0 {
		b.n.cfg.Log.Info("removed old backups", "names", gone)
	}
	pruneError := ""
	if err != nil && ctx.Err() == nil {
		pruneError = backupErrorText(err)
	}
	b.update(func(state *atollpb.BackupState) { state.PruneError = pruneError })
	if pruneError != "" {
		b.failed(s.Place, "can't remove what no backup needs", err)
	}
	return last.Made, nil
}

// backup makes a save and copies it away.
func (b *backups) backup(ctx context.Context, repo *backup.Repo, p *backup.Progress) (made backup.Backup, err error) {
	began := time.Now()
	save, err := b.n.member.SaveAside(ctx)
	if err != nil {
		return made, err
	}
	defer func() { err = errors.Join(err, save.Release()) }()
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() { b.watchRoom(ctx, cancel) })
	m, made, err := repo.Run(ctx, save.Dir, backup.Store{NodeID: b.n.cfg.NodeID, Incarnation: b.n.identity.Incarnation(), Generation: save.Generation}, backup.At{
		MadeMs: save.Made.UnixMilli(), ClusterID: save.ClusterID, History: save.History, Epoch: save.Epoch, Index: save.Index,
	}, p)
	if errors.Is(context.Cause(ctx), store.ErrDiskFull) {
		return made, fmt.Errorf("%w: the save that the backup is made from had to go", store.ErrDiskFull)
	}
	if err != nil {
		return made, err
	}
	made.Made = save.Made
	b.n.cfg.Log.Info("made a backup", "name", made.Name, "index", made.Index, "files", len(m.Files), "bytes", m.Bytes, "new_bytes", m.NewBytes, "took", time.Since(began))
	return made, nil
}

// watchRoom ends a backup on a disk that gets short: its save keeps files that are to be removed.
func (b *backups) watchRoom(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(tendTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if b.n.member.ShortOfRoom() {
				cancel(store.ErrDiskFull)
				return
			}
		}
	}
}

// verifyAsked reads a backup back when somebody asks for it.
func (b *backups) verifyAsked(ctx context.Context) {
	tick := time.NewTicker(tendTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		b.mu.Lock()
		of, repo, place, p := b.verify, b.repo, b.place, b.checking
		b.mu.Unlock()
		if of == nil {
			continue
		}
		damaged, err := repo.Verify(ctx, *of, p)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			b.failed(place, "can't read a backup back", err)
		}
		for _, d := range damaged {
			b.n.cfg.Log.Error("a backup is damaged", "name", of.Name, "object", d.Object, "what", d.What)
		}
		b.update(func(s *atollpb.BackupState) {
			b.verify, b.checking = nil, nil
			s.Verified, s.VerifiedMs, s.Damaged, s.VerifyError = of.Name, time.Now().UnixMilli(), nil, ""
			if err != nil {
				s.VerifyError = backupErrorText(err)
			}
			for _, d := range damaged[:min(len(damaged), damagedMax)] {
				s.Damaged = append(s.Damaged, d.Object+" "+d.What)
			}
		})
	}
}
