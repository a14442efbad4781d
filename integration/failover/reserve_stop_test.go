package failover

import (
	"context"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestOnlyOneNodeMayStop asks all three nodes of a kind at once whether they may stop, as when their pods are deleted
// together. One must pass, and the next one only after the first is back.
func TestOnlyOneNodeMayStop(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 3, 3)
		d.StartAll()
		for _, kind := range []struct {
			nodes   []*cluster.Process
			refusal string
		}{{d.Data, "in-sync members would be 1"}, {d.Metas, "1 of 3 metadata nodes would be left"}} {
			for _, p := range kind.nodes {
				p.WaitProbe("/safe-to-stop", "ok")
			}
			ctx, cancel := context.WithCancel(t.Context())
			passed := make(chan *cluster.Process, len(kind.nodes))
			for _, p := range kind.nodes {
				go func() {
					if got, _ := p.Probe(ctx, "/safe-to-stop?wait=2m"); got != "ok" {
						p = nil
					}
					passed <- p
				}()
			}
			first := <-passed
			if first == nil {
				t.Fatal("no node may stop")
			}
			for _, p := range kind.nodes {
				if p == first {
					continue
				}
				if got, err := p.Probe(ctx, "/safe-to-stop?wait=0s"); err != nil || got == "ok" {
					t.Fatalf("a second %s node may stop: %q, %v", p.Kind, got, err)
				}
				p.WaitProbe("/safe-to-stop", kind.refusal)
			}
			first.Stop()
			if len(passed) > 0 {
				t.Fatal("another wait has ended")
			}
			d.StartAll()
			if second := <-passed; second == nil {
				t.Error("no other node may stop after the first is back")
			}
			cancel()
			<-passed
		}
	})
}

func TestReserveStopCommand(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "server", 3, 0)
		d.StartAll()
		first, second := d.Metas[0], d.Metas[1]
		first.WaitProbe("/safe-to-stop", "ok")
		if out := first.MustCLI("node", "reserve-stop", "--probe-addr", cluster.FlagValue(first.Args, "--probe-addr")); !strings.Contains(out, "reserved for 30s") {
			t.Errorf("the command prints %q", out)
		}
		refuses := func(reason string) {
			_, stderr, err := second.CLI("node", "reserve-stop", "--within", "0s", "--probe-addr", cluster.FlagValue(second.Args, "--probe-addr"))
			if err == nil || !strings.Contains(stderr, "not safe to stop: without this node, "+reason) {
				t.Errorf("a second reservation: %v, %s", err, stderr)
			}
		}
		// A replica learns of the reservation from the primary's next message. Until then, its metadata node gives the reason.
		refuses("")
		const tooFewInSync = "the number of in-sync members would be 1"
		second.WaitProbe("/safe-to-stop", tooFewInSync)
		refuses(tooFewInSync)
	})
}
