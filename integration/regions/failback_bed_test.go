package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const leakedSecret = "the-secret-that-has-leaked"

// failbackBed is a cluster whose region west gets promoted. Its namespace shop is in group 1.
type failbackBed struct {
	*cluster.Regions
	east, west *cluster.Process // A metadata node of each region.
	shop       string           // A token's secret.
	leakedID   string           // The id of the token with leakedSecret.
}

func startFailbackBed(t *testing.T, shape cluster.Shape) *failbackBed {
	r := cluster.StartRegions(t, shape)
	b := &failbackBed{Regions: r, east: r.East.Metas[0], west: r.West.Metas[0]}
	r.Delay(80 * time.Millisecond)
	b.shop = r.Groups[0].CreateNamespace("shop")
	b.leakedID = b.east.CreateToken("shop", leakedSecret)
	b.set(b.East, b.shop, "common")
	for _, p := range r.West.Groups[0] {
		b.awaitKey(p, leakedSecret, "common")
	}
	return b
}

// set gives keys their names as values.
func (b *failbackBed) set(region *cluster.Region, token string, keys ...string) {
	b.T.Helper()
	p := region.Data()[slices.IndexFunc(region.Data(), (*cluster.Process).Running)]
	for _, key := range keys {
		p.RetryUntil("writing "+key, func(ctx context.Context) error {
			_, err := p.Do(ctx, token, "SET", key, key)
			return err
		})
	}
}

func (b *failbackBed) awaitKey(p *cluster.Process, token, key string) {
	b.T.Helper()
	p.RetryUntil("having "+key, func(ctx context.Context) error {
		_, err := p.Do(ctx, token, "GET", key)
		return err
	})
}

// run runs a command that may warn of absent nodes.
func (b *failbackBed) run(p *cluster.Process, command string) {
	b.T.Helper()
	stdout, stderr, err := p.CLI(strings.Fields(command)...)
	if !slices.Contains([]int{0, 4, 5}, cluster.ExitCode(err)) {
		b.T.Fatalf("%s: %v\n%s%s", command, err, stdout, stderr)
	}
}

// awaitOutput repeats a command in the west until its output has all parts.
func (b *failbackBed) awaitOutput(command string, parts ...string) {
	b.T.Helper()
	b.west.RetryUntil(command, func(context.Context) error {
		stdout, stderr, _ := b.west.CLI(strings.Fields(command)...)
		for _, part := range parts {
			if !strings.Contains(stdout, part) {
				return fmt.Errorf("%q is missing in:\n%s%s", part, stdout, stderr)
			}
		}
		b.T.Logf("atoll %s\n%s", command, stdout)
		return nil
	})
}

func (b *failbackBed) promote() {
	b.T.Helper()
	b.west.RetryUntil("being promoted", func(context.Context) error {
		_, stderr, err := b.west.CLI("region", "promote", "--accept-loss")
		if err != nil && cluster.ExitCode(err) != 5 {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
	b.set(b.West, b.shop, "western")
}

// awaitReturn waits until the east has the west's data.
func (b *failbackBed) awaitReturn() {
	b.T.Helper()
	for _, p := range b.East.Data() {
		b.awaitKey(p, b.shop, "western")
	}
	b.East.WaitReady()
}

// switchBack requires that the east can take over again.
func (b *failbackBed) switchBack() {
	b.T.Helper()
	b.west.RetryUntil("switching back", func(context.Context) error {
		if _, stderr, err := b.west.CLI("region", "switch", "east"); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
	b.West.Kill()
	b.set(b.East, b.shop, "back")
	b.awaitKey(b.East.Data()[0], b.shop, "western")
}

func (b *failbackBed) lostWrites(p *cluster.Process) adminapi.LostWrites {
	b.T.Helper()
	lost, err := b.west.Admin().LostWrites(b.T.Context(), cluster.FlagValue(p.Args, "--node-id"), "", "", 100)
	cluster.Must(b.T, err)
	return lost
}

// requireLost requires that the east lists each of shop's keys as lost, and that no node serves it.
func (b *failbackBed) requireLost(keys ...string) {
	b.T.Helper()
	var listed []adminapi.LostKey
	for _, p := range b.East.Data() {
		listed = append(listed, b.lostWrites(p).Keys...)
	}
	for _, key := range keys {
		if !slices.ContainsFunc(listed, func(k adminapi.LostKey) bool { return k.Namespace == "shop" && k.Key == key }) {
			b.T.Errorf("%s is not among the lost writes %+v", key, listed)
		}
		for _, p := range b.East.Data() {
			if count, err := p.Do(b.T.Context(), b.shop, "EXISTS", key); count != int64(0) {
				b.T.Errorf("EXISTS %s on %s returns %v, %v", key, p.Computer.Name, count, err)
			}
		}
	}
}

// never checks a condition again and again, until the returned function is called.
func (b *failbackBed) never(what string, nodes []*cluster.Process, happens func(context.Context, *cluster.Process) bool) (stop func()) {
	ctx, cancel := context.WithCancel(b.T.Context())
	var checks sync.WaitGroup
	for _, p := range nodes {
		checks.Go(func() {
			for range retry.Ticks(ctx, 20*time.Millisecond) {
				if happens(ctx, p) {
					b.T.Errorf("%s %s", p.Computer.Name, what)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		checks.Wait()
	}
}

func (b *failbackBed) neverServes(nodes []*cluster.Process, token, key string) (stop func()) {
	return b.never("serves "+key+" to "+token, nodes, func(ctx context.Context, p *cluster.Process) bool {
		_, err := p.Do(ctx, token, "GET", key)
		return err == nil
	})
}
