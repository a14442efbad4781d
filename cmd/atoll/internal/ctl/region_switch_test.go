package ctl

import (
	"io"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// A primary that moves back and forth is no progress.
func TestSwitchAdvancesWithEachFurtherGroup(t *testing.T) {
	progress := switchProgress{out: io.Discard}
	for i, poll := range []struct {
		switched int
		advances bool
	}{{0, true}, {0, false}, {1, true}, {0, false}, {1, false}, {2, true}} {
		progress.advancedAt = time.Time{}
		progress.show(&adminapi.RegionSwitch{Step: adminapi.SwitchStepPrimaries, SwitchedGroups: poll.switched})
		if progress.advancedAt.IsZero() == poll.advances {
			t.Errorf("poll %d: want %+v", i, poll)
		}
	}
}
