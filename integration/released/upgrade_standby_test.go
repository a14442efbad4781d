package released

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestUpgradeAcrossRegions switches and promotes in both directions between a region of the last release and an upgraded one. Without a
// hold, the older region alone keeps the format version, whether it is active, a standby or down.
func TestUpgradeAcrossRegions(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	old := lastRelease().build(t)
	east, west := startRegions(t, old, t.TempDir())
	createNamespace(east, "acme")
	var written []string
	check := func() {
		t.Helper()
		for _, p := range []*cluster.Process{east, west} {
			key := fmt.Sprint("key:", len(written))
			mustDo(p, "acme", "EVAL", "return redis.call('SET', KEYS[1], KEYS[1])", 1, key)
			written = append(written, key)
		}
		for _, key := range written {
			awaitValue(east, "acme", key, key)
			awaitValue(west, "acme", key, key)
		}
	}
	replace := func(p *cluster.Process, program string) {
		t.Helper()
		p.Kill()
		verifyWithBoth(p, old)
		p.Program = program
		p.Restart()
		check()
	}

	replace(west, "")
	for _, p := range []*cluster.Process{west, east} {
		switchTo(p)
		check()
		requireRefusal(p, "upgrade finish", 3, "can't be finished")
	}
	for _, step := range []struct{ lost, promoted *cluster.Process }{{east, west}, {west, east}} {
		step.promoted.Stop()
		mustDo(step.lost, "acme", "SET", "k", "lost")
		step.lost.Kill()
		step.promoted.Start()
		awaitValue(step.promoted, "acme", written[0], written[0])
		runUntilAccepted(step.promoted, "region promote --accept-loss")
		mustDo(step.promoted, "acme", "SET", "k", regionOf(step.promoted))
		step.lost.Restart()
		awaitValue(step.lost, "acme", "k", regionOf(step.promoted))
		awaitStandby(step.promoted)
		check()
	}

	replace(west, old)
	switchTo(west)
	replace(west, "")
	replace(east, "")
	awaitNewestFormat(east)
	switchTo(east)
	check()
}
