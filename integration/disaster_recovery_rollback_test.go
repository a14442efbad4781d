package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
)

// After a rollback of the data directory, the archived log is ahead of the group's, and so lacks what the group writes. No restore may
// pass its abandoned end off as the group's data.
func TestArchivedLogAheadOfRollback(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, restarts := range map[string]int{"the same epoch": 0, "a higher epoch": 2} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				b := startBackedUp(t)
				b.backUp()
				b.Args = append(b.Args, "--auto-saves-every", "0")
				live := b.copyDirectory()
				live()
				for range restarts {
					b.copyDirectory()() // A copied directory begins a new epoch.
				}
				for i := range 10 {
					retryForReply(b.Process, b.acme, fmt.Sprint("SET abandoned ", i), "OK")
				}
				b.fetchAt(cluster.MomentBetween())
				b.Stop()
				live("kept")
				at := cluster.MomentBetween().Format(time.RFC3339Nano)
				b.WaitLog("the archived log is ahead")

				if _, stderr, _ := b.CLI("ns", "restore", "acme", "--at", at); !strings.Contains(stderr, "can't be restored") {
					t.Errorf("ns restore prints %q", stderr)
				}
				if f := b.fetch(); f.code != 5 {
					t.Errorf("the fetch of the newest data ends with %+v", f)
				}
				wantKeys(t, b.Process, b.acme, "before", "kept")
			})
		})
	}
}
