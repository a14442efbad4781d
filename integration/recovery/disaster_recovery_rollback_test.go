package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// After a rollback of the data directory, the archived log is ahead of the group's, and so lacks what the group writes. No restore may
// pass its abandoned end off as the group's data.
func TestArchivedLogAheadOfRollback(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for name, restarts := range map[string]int{"the same epoch": 0, "a higher epoch": 2} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				b := cluster.StartBackedUp(t)
				b.BackUp()
				b.Args = append(b.Args, "--auto-saves-every", "0")
				live := b.CopyDirectory()
				live()
				for range restarts {
					b.CopyDirectory()() // A copied directory begins a new epoch.
				}
				var moments []time.Time
				for i := range 10 {
					b.AwaitReply(b.Acme, fmt.Sprint("SET abandoned ", i), "OK")
					moments = append(moments, cluster.MomentBetween())
				}
				b.FetchAt(cluster.MomentBetween())
				b.Stop()
				live("kept")
				moments = append(moments, cluster.MomentBetween())
				b.WaitLog("the archived log is ahead")

				for i, at := range moments {
					_, stderr, err := b.CLI("ns", "restore", "acme", "--at", at.Format(time.RFC3339Nano))
					if !strings.Contains(stderr, "can't be restored") {
						t.Fatalf("the restore to moment %d ends with %v, and prints %q", i, err, stderr)
					}
				}
				if f := b.Fetch(); f.Code != 5 {
					t.Errorf("the fetch of the newest data ends with %+v", f)
				}
				wantKeys(t, b.Process, b.Acme, "before", "kept")
			})
		})
	}
}
