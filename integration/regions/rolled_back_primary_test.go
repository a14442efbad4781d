package regions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// The primary's disk is from when it was a standby. It learns of the switch from the other region, and has none of its later writes.
func TestRolledBackPrimaryServesNothing(t *testing.T) {
	for _, layout := range []string{"one server", "small"} {
		simulateOlderDisks(t, layout, layouts[layout], func(b *olderDisksBed) {
			b.copyDisks(b.West.All())
			mustSwitch(b.Metas[0], "west")
			b.change(b.West)
			group, err := b.West.Metas[0].Admin().Group(b.T.Context(), 1)
			cluster.Must(b.T, err)
			b.putBack(b.West)
			command := awaitAdvice(b.West.Metas[0], "metadata_outdated")
			time.Sleep(10 * time.Second)
			for _, p := range b.West.Data() {
				if cluster.FlagValue(p.Args, "--node-id") != group.Primary {
					continue
				}
				for _, line := range []string{"GET k", "SET k other"} {
					got := lastReply(b.T, p.RESPAddr, b.tokens[0], line)
					if !strings.Contains(got, "LOADING") || !strings.Contains(got, "atoll status") {
						b.T.Errorf("%s: %s", line, got)
					}
				}
			}
			if got := fmt.Sprint(b.East.Data()[0].Do(b.T.Context(), b.tokens[0], "GET", "k")); !strings.Contains(got, "newest") {
				b.T.Errorf("the standby answers %s", got)
			}
			b.run(b.West.Metas[0], command, 5)
			b.requireNewest(b.West)
		})
	}
}
