package regions

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// awaitPrinted repeats a command until its output matches all patterns, whatever its exit code is.
func awaitPrinted(p *cluster.Process, command string, patterns ...string) {
	p.T.Helper()
	p.RetryUntil("printing the expected "+command, func(context.Context) error {
		stdout, stderr, _ := p.CLI(strings.Fields(command)...)
		output := stdout + stderr
		for _, pattern := range patterns {
			if !regexp.MustCompile("(?m)" + pattern).MatchString(output) {
				return fmt.Errorf("%q doesn't match:\n%s", pattern, output)
			}
		}
		return nil
	})
}

// wantExitZero runs a command that may print warnings and progress.
func wantExitZero(p *cluster.Process, command string) {
	p.T.Helper()
	if _, stderr, err := p.CLI(strings.Fields(command)...); err != nil {
		p.T.Errorf("atoll %s: %v\n%s", command, err, stderr)
	}
}

func TestStatusOfAStandby(t *testing.T) {
	for name, shape := range map[string]cluster.Shape{
		"separate": {Groups: []int{2, 1}},
		"servers":  {Groups: []int{3}, Metas: 3, Servers: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) { checkStatusOfAStandby(t, shape) })
		})
	}
}

func checkStatusOfAStandby(t *testing.T, shape cluster.Shape) {
	shape.Prepare = func(p *cluster.Process) { p.Args = append(p.Args, "--metrics-addr", porttest.Addr(t)) }
	r := cluster.StartRegions(t, shape)
	r.Delay(80 * time.Millisecond)
	east := r.East.Metas[0]
	west := r.West.Metas[0]
	for _, p := range []*cluster.Process{east, west} {
		awaitPrinted(p, "status", `^OK: no problems`, `^east +active `, `^west +standby .* 0\.\ds$`, `^west +1 .* following +0\.\ds$`)
	}
	awaitPrinted(east, "meta list", `^west-meta-1 +non-voter`)
	awaitPrinted(east, "group status", `standby in region west`)
	standby := east.AwaitNodeID(r.West.Groups[0][0])
	awaitPrinted(east, "node show "+standby, `^region +west \(standby\)`)
	awaitPrinted(east, "group set-primary "+standby, `is in a standby region`)
	wantExitZero(east, "node drain west-meta-1")
	wantExitZero(east, "node drain west-meta-1 --undo")

	r.Cut()
	awaitPrinted(east, "status", `^WARNING: 1 problem\n- standby_unreachable`, `^west +standby +0 of \d live +0 of 3 live +\d\d\.\ds$`, `disconnected`)
	awaitPrinted(west, "status", `^CRITICAL`, `is in a standby region`, `atoll region promote --dry-run`)
	west.Kill()
	west.Start()
	awaitPrinted(west, "region list", `is in a standby region.*atoll region promote --dry-run`)
	var metrics strings.Builder
	for _, p := range r.East.Metas {
		text, err := cluster.HTTPGet(t.Context(), "http://"+cluster.FlagValue(p.Args, "--metrics-addr")+"/metrics")
		cluster.Must(t, err)
		metrics.WriteString(text)
	}
	lags := regexp.MustCompile(`atoll_region_lag_seconds{group="\d",region="west"} \d\d`).FindAllString(metrics.String(), -1)
	if len(lags) != len(shape.Groups) {
		t.Errorf("the series with a lag of 10 s or more are %q", lags)
	}

	r.Heal()
	awaitPrinted(west, "status", `^OK: no problems`)
	wantExitZero(east, "region switch west")
	awaitPrinted(east, "status", `^OK: no problems`, `^west +active `, `^east +1 .* following`)
}

// The durations are simulated, so they don't depend on the machine.
func TestCutOffStandbyDelaysNoOperator(t *testing.T) {
	sizetest.LongOnly(t)
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{3, 1}, Metas: 3})
		east := r.East.Metas[0]
		home := r.Groups[0]
		home.CreateNamespace("acme")
		r.Cut()
		awaitPrinted(east, "status", `^west +standby +0 of 3 live +0 of 4 live`)
		within := func(limit time.Duration, what string, step func()) {
			began := time.Now()
			step()
			if took := time.Since(began); took > limit {
				t.Errorf("%s took %v, want at most %v", what, took, limit)
			}
		}
		for _, command := range []string{
			"status", "region list", "node list", "group status", "meta list", "lost list", "tls show", "ns create other", "ns list",
			"ns update acme --limit keys=100", "ns reshard acme --shards 2 --dry-run", "group set-primary 1",
		} {
			within(900*time.Millisecond, command, func() { wantExitZero(east, command) })
		}
		within(5*time.Second, "a move", func() { wantExitZero(east, "ns move acme --to 2 --force") })
		within(time.Second, "counting hot keys", func() {
			counted, err := east.Admin().HotKeys(t.Context(), "acme", 100*time.Millisecond)
			if len(counted.Missing) != 1 {
				t.Errorf("the count misses %v: %v", counted.Missing, err)
			}
		})
		primary := home.Await("seeing three members in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == 3 })
		within(5*time.Second, "a failover", func() { home.KillPrimary(primary) })
		within(time.Second, "a change of the metadata leader", func() { wantExitZero(east, "meta transfer") })
	})
}

func TestForcedStandbyPrimarySwitchesBack(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}})
		meta := r.East.Metas[0]
		active := r.East.Groups[0][0]
		token := meta.CreateNamespace("acme")
		awaitPrinted(meta, "status", `^OK`)
		active.Kill()
		awaitPrinted(meta, "group set-primary --accept-loss", `a standby \(west-data-1\) becomes the primary only if it is named`)
		wantExitZero(meta, "group set-primary west-data-1 --accept-loss")
		awaitPrinted(meta, "status", `^WARNING`, `primary_in_standby`)
		_, err := r.West.Groups[0][0].Do(t.Context(), token, "SET", "key", "from the standby")
		cluster.Must(t, err)

		active.Start()
		r.Groups[0].Await("having only the active node in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == 1 })
		if got, err := active.Do(t.Context(), token, "GET", "key"); got != "from the standby" {
			t.Errorf("the key is %v: %v", got, err)
		}
	})
}
