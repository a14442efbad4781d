package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The default schedule of backups.
const (
	defaultBackupInterval = 6 * time.Hour
	defaultKeepLast       = 4
	defaultKeepDaily      = 7
	defaultKeepWeekly     = 4
)

// lifeBackups follows the backups of the default schedule.
type lifeBackups struct {
	t          *testing.T
	meta       *cluster.Process
	admin      *adminapi.Client
	place, key string
	made       []time.Time // The times of all backups that there have ever been, oldest first.
}

func newLifeBackups(t *testing.T, meta *cluster.Process, key string) *lifeBackups {
	b := &lifeBackups{t: t, meta: meta, admin: meta.Admin(), place: t.TempDir(), key: key}
	meta.MustCLI("backup", "schedule", "--to", b.place)
	return b
}

// awaitNew waits for one more backup, and until exactly those remain that the schedule promises.
func (b *lifeBackups) awaitNew() {
	count := len(b.made)
	awaitSlowly(b.meta, "holding a new backup and the retained ones", func(ctx context.Context) error {
		out, err := b.admin.Backups(ctx)
		if err != nil {
			return err
		}
		var listed []time.Time
		for _, backup := range slices.Backward(out.Backups) {
			listed = append(listed, backup.MadeAt)
			if len(b.made) == 0 || backup.MadeAt.After(b.made[len(b.made)-1]) {
				b.made = append(b.made, backup.MadeAt)
			}
		}
		if len(b.made) != count+1 {
			return fmt.Errorf("there are %d new backups, and the state is %+v", len(b.made)-count, out.State)
		}
		if want := b.promised(); !slices.EqualFunc(listed, want, time.Time.Equal) {
			return fmt.Errorf("the retained backups are those of %v, want %v", listed, want)
		}
		return nil
	})
}

// promised applies the retention policy to all backups that there have ever been.
func (b *lifeBackups) promised() []time.Time {
	newest := func(times []time.Time, count int) []time.Time { return times[max(0, len(times)-count):] }
	lastOfEach := func(period time.Duration) []time.Time {
		last := map[int64]time.Time{}
		for _, made := range b.made {
			last[made.Truncate(period).Unix()] = made // Truncate counts from midnight UTC of a Monday.
		}
		return slices.SortedFunc(maps.Values(last), time.Time.Compare)
	}
	times := slices.Concat(newest(b.made, defaultKeepLast), newest(lastOfEach(oneDay), defaultKeepDaily), newest(lastOfEach(7*oneDay), defaultKeepWeekly))
	slices.SortFunc(times, time.Time.Compare)
	return slices.CompactFunc(times, time.Time.Equal)
}

// checkRestores starts new clusters from the oldest and the newest backup, and from the log between the two oldest.
func (b *lifeBackups) checkRestores(tenant *lifeTenant) {
	retained := b.promised()
	oldest, newest := retained[0], retained[len(retained)-1]
	time.Sleep(time.Minute) // The default of backup-log-every.
	awaitSlowly(b.meta, "archiving the log", func(ctx context.Context) error {
		out, err := b.admin.Backups(ctx)
		if err == nil && out.State.LogAt.Before(newest) {
			return fmt.Errorf("the state is %+v", out.State)
		}
		return err
	})
	for _, at := range []time.Time{oldest, retained[1].Add(-time.Hour), newest} {
		restored := cluster.StartServer(b.t, "--from", b.place, "--from-at", at.Format(time.RFC3339Nano), "--backup-key", b.key)
		restored.AwaitReply(tenant.token, "LRANGE rounds 0 -1", fmt.Sprint(roundNames(tenant.roundsBefore(at))))
		restored.Stop()
	}
}
