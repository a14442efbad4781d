package grouptest

import (
	"cmp"
	"flag"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var (
	depth  = flag.Int("depth", 0, "steps of each schedule that TestSearch takes; 0: as its table has it")
	heal   = flag.Bool("heal", false, "have TestSearch check that the group recovers from each state")
	states = flag.Int("states", 1e8, "at which TestSearch ends")
)

// searches are the cases of TestSearch. depth applies to the long test tier. The quick tier searches one step less.
var searches = []struct {
	name  string
	depth int
	setup Setup
}{
	{"faults", 6, Setup{Nodes: 3, MinInSync: 2, Writes: "r", Entries: 1, Epochs: 3, Faults: 2}},
	{"outside", 8, Setup{Nodes: 3, MinInSync: 2, Outside: 1, Writes: "r", Entries: 2, Epochs: 2, Faults: 1}},
	{"pair", 9, Setup{Nodes: 2, MinInSync: 1, Outside: 1, Writes: "d", Entries: 1, Epochs: 3, Faults: 2}},
	{"blackout", 8, Setup{Nodes: 2, MinInSync: 2, Writes: "d", Entries: 1, Epochs: 3, Faults: 2}},
	{"operator", 5, Setup{Nodes: 3, MinInSync: 2, Writes: "r", Entries: 1, Epochs: 3, Faults: 1, Operations: 2}},
	{"unheard", 7, Setup{Nodes: 3, MinInSync: 2, Outside: 1, Writes: "r", Entries: 2, Epochs: 3, Faults: 1, Unheard: true}},
	{"older", 9, Setup{Nodes: 2, MinInSync: 2, Writes: "r", Entries: 1, Epochs: 3, Faults: 1, OlderDisk: true}},
	{"lease", 8, Setup{Nodes: 2, MinInSync: 1, Epochs: 3, Faults: 2, FailoverAfter: time.Second, Drift: []time.Duration{-10, 10}}},
	// A primary that is alone in the in-sync set stays in its epoch.
	{"renewal", 10, Setup{Nodes: 2, MinInSync: 2, Epochs: 3, Faults: 1, FailoverAfter: time.Second, LeasesOnly: true}},
	{"leases", 10, Setup{Nodes: 3, MinInSync: 2, Epochs: 3, Faults: 1, FailoverAfter: time.Second, LeasesOnly: true}},
	// During an upgrade, some primaries still resume their epochs.
	{"upgrade-growth", 8, Setup{Nodes: 3, MinInSync: 2, Outside: 1, Writes: "r", Entries: 2, Epochs: 2, Faults: 1, EarlierRelease: true}},
	{"upgrade-expiry", 8, Setup{Nodes: 2, MinInSync: 1, Epochs: 3, Faults: 2, FailoverAfter: time.Second, Drift: []time.Duration{-10, 10}, EarlierRelease: true}},
	{"upgrade-reelection", 10, Setup{Nodes: 2, MinInSync: 2, Epochs: 3, Faults: 1, FailoverAfter: time.Second, LeasesOnly: true, EarlierRelease: true}},
}

func TestSearch(t *testing.T) {
	for _, tt := range searches {
		t.Run(tt.name, func(t *testing.T) {
			began := time.Now()
			found := Search(tt.setup, cmp.Or(*depth, sizetest.Pick(t, tt.depth-1, tt.depth)), *states, *heal)
			if found.Violation != nil {
				t.Fatalf("after %d schedules: %v", found.Steps, found.Violation)
			}
			t.Logf("%d states, %d steps, depth %d, complete: %v, in %v", found.States, found.Steps, found.Depth, found.Complete, time.Since(began).Round(time.Millisecond))
		})
	}
}
