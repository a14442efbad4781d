package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// switchBed is two simulated regions with a round trip of 80 ms.
type switchBed struct {
	*cluster.Regions
	t *testing.T
}

func startSwitchBed(t *testing.T, shape cluster.Shape) switchBed {
	b := switchBed{cluster.StartRegions(t, shape), t}
	b.Delay(80 * time.Millisecond)
	return b
}

// countUp increments a key of a new namespace through one node. stop checks that no acknowledged increment was lost, and returns the
// longest time without one.
func (b switchBed) countUp(through *cluster.Process, group uint32, durability string) (stop func() time.Duration) {
	name := fmt.Sprint(durability, group)
	client := through.Redis(b.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: group, Durability: durability}))
	ctx, cancel := context.WithCancel(b.t.Context())
	var last atomic.Int64
	var pause time.Duration
	var writer sync.WaitGroup
	writer.Go(func() {
		var unknown int64
		for lastAt := time.Now(); ctx.Err() == nil; cluster.Pace() {
			value, err := client.Incr(ctx, "counter").Result()
			if err != nil {
				cluster.Logf("%s: %v", name, err)
				unknown++
				continue
			}
			before := last.Swap(value)
			if value <= before || value > before+1+unknown {
				b.t.Errorf("%s went from %d to %d, with %d errors between", name, before, value, unknown)
			}
			unknown = 0
			pause = max(pause, time.Since(lastAt))
			lastAt = time.Now()
		}
	})
	b.t.Cleanup(writer.Wait)
	cluster.WaitFor(b.t, func() bool { return last.Load() > 0 })
	return func() time.Duration {
		before := last.Load()
		cluster.WaitFor(b.t, func() bool { return last.Load() > before+1 })
		cancel()
		writer.Wait()
		return pause
	}
}

// requireActive checks that a region has all its votes, and that no other has a vote or an in-sync member.
func (b switchBed) requireActive(active *cluster.Region) {
	b.t.Helper()
	isElsewhere := func(id string) bool { return strings.HasPrefix(id, "west-") != (active == b.West) }
	admin := active.Metas[0].Admin()
	groups, err := admin.Groups(b.t.Context())
	cluster.Must(b.t, err)
	for _, g := range groups.Groups {
		if slices.ContainsFunc(g.InSync, isElsewhere) {
			b.t.Fatalf("%s is active, and group %d has %v in sync", active.Name, g.ID, g.InSync)
		}
	}
	cluster.WaitFor(b.t, func() bool {
		c, err := admin.Cluster(b.t.Context())
		cluster.Must(b.t, err)
		if c.ActiveRegion != active.Name || slices.ContainsFunc(c.Voters, func(v adminapi.Voter) bool { return isElsewhere(v.ID) }) {
			b.t.Fatalf("%s should be active: %+v", active.Name, c)
		}
		return len(c.Voters) == len(active.Metas)
	})
}

// awaitLine returns the first metadata node that logs a text.
func (b switchBed) awaitLine(text string) *cluster.Process {
	b.t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		for _, p := range slices.Concat(b.East.Metas, b.West.Metas) {
			if strings.Contains(p.Log(), text) {
				return p
			}
		}
	}
	b.t.Fatalf("no metadata node has logged %q", text)
	return nil
}

func (b switchBed) fullSyncCounts() (counts []string) {
	for _, p := range slices.Concat(b.East.Data(), b.West.Data()) {
		info, err := p.Do(b.t.Context(), p.AdminToken(), "INFO", "stats")
		cluster.Must(b.t, err)
		_, rest, found := strings.Cut(fmt.Sprint(info), "sync_full:")
		if !found {
			b.t.Fatalf("INFO has no sync_full: %v", info)
		}
		counts = append(counts, strings.Fields(rest)[0])
	}
	return counts
}

// requireRefusal runs atoll region switch, which must fail and leave the regions' roles alone.
func (b switchBed) requireRefusal(want string, args ...string) {
	b.t.Helper()
	roles := func() (roles []string) {
		list, err := b.Metas[0].Admin().Regions(b.t.Context())
		cluster.Must(b.t, err)
		for _, r := range list.Regions {
			roles = append(roles, r.Role)
		}
		return roles
	}
	before := roles()
	_, stderr, err := b.Metas[0].CLI(append([]string{"region", "switch"}, args...)...)
	b.t.Log(stderr)
	if cluster.ExitCode(err) != 1 || !strings.Contains(stderr, want) {
		b.t.Fatalf("%v ended with %v, want an error with %q", args, err, want)
	}
	if after := roles(); !slices.Equal(before, after) {
		b.t.Fatalf("%v changed the roles from %v to %v", args, before, after)
	}
}

// mustSwitch runs atoll region switch. Unlike MustCLI, it allows progress and warnings on stderr.
func mustSwitch(p *cluster.Process, args ...string) {
	p.T.Helper()
	_, stderr, err := p.CLI(append([]string{"region", "switch"}, args...)...)
	if err != nil {
		p.T.Fatalf("atoll region switch %v: %v\n%s", args, err, stderr)
	}
}
