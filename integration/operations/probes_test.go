package operations

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// probedPrimary waits until a data node answers that it is the primary, and returns it with the others.
func probedPrimary(nodes []*cluster.Process) (primary *cluster.Process, replicas []*cluster.Process) {
	nodes[0].RetryUntil("having a primary", func(ctx context.Context) error {
		for i, p := range nodes {
			if got, _ := p.Probe(ctx, "/readyz/primary"); got == "ok" {
				primary, replicas = p, slices.Delete(slices.Clone(nodes), i, i+1)
				return nil
			}
		}
		return errors.New("no node says so")
	})
	return primary, replicas
}

func TestProbesOfDataNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 1, 3)
		meta := d.Metas[0]
		d.StartAll()
		primary, replicas := probedPrimary(d.Data)
		replicas[0].WaitProbe("/readyz/primary", "not a primary")
		meta.WaitProbe("/safe-to-stop", "0 of 1 metadata nodes would be left")

		replicas[0].Kill()
		primary.WaitProbe("/safe-to-stop", "in-sync members would be 1, and min-insync is 2")
		replicas[1].WaitProbe("/safe-to-stop", "in-sync members would be 1, and min-insync is 2")
		waited := make(chan string)
		go func() {
			got, _ := primary.Probe(t.Context(), "/safe-to-stop?wait=1m")
			waited <- got
		}()
		d.StartAll()
		if got := <-waited; got != "ok" {
			t.Errorf("the waiting probe got %q", got)
		}
		if got := cluster.HTTPStatus(t, "http://"+cluster.FlagValue(primary.Args, "--probe-addr")+"/safe-to-stop?wait=1h"); got != http.StatusBadRequest {
			t.Errorf("a wait out of bounds has status %d", got)
		}

		meta.AwaitOutput("", "node", "drain", cluster.FlagValue(replicas[0].Args, "--node-id"))
		replicas[0].WaitProbe("/readyz", "draining")
		replicas[0].WaitProbe("/safe-to-stop", "ok")
		primary.WaitProbe("/safe-to-stop", "min-insync is 2")

		// Without the metadata service the nodes stay ready, until they lose each other too.
		meta.Kill()
		replicas[1].WaitProbe("/safe-to-stop", "the metadata service doesn't answer")
		replicas[1].WaitProbe("/readyz", "ok")
		primary.Kill()
		replicas[1].WaitProbe("/readyz", "cut off")
		replicas[1].WaitProbe("/healthz", "ok")
	})
}

func TestProbesOfMetadataNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 3, 0)
		d.StartAll()
		for _, p := range d.Metas {
			p.WaitProbe("/safe-to-stop", "ok")
		}
		d.Metas[0].Kill()
		for _, p := range d.Metas[1:] {
			p.WaitProbe("/safe-to-stop", "1 of 3 metadata nodes would be left")
			p.WaitProbe("/readyz", "ok")
		}
		d.Metas[1].Kill()
		d.Metas[2].WaitProbe("/readyz", "no metadata leader")
	})
}

// TestShutdownDelay checks that a stopping primary hands over and is not ready, but still serves its clients.
func TestShutdownDelay(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Start(t, cluster.Shape{Groups: []int{2}, Args: []string{"--shutdown-delay", "10m"}})
		token := d.Metas[0].CreateNamespace("acme")
		primary, replicas := probedPrimary(d.Data)
		primary.Signal(syscall.SIGTERM)
		primary.WaitProbe("/readyz", "draining: the process is stopping")
		replicas[0].WaitProbe("/readyz/primary", "ok")
		primary.RequireReplies(token, "SET k v", "OK")
	})
}

// TestStoppingNodesDontCount checks that no node is safe to stop while another of its kind waits out its shutdown-delay.
func TestStoppingNodesDontCount(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		for kind, want := range map[string]string{"server": "in-sync members would be 1", "meta": "1 of 3 metadata nodes would be left"} {
			c := cluster.Declare(t, kind, 3, 0)
			stopping := c.Metas[2]
			stopping.Args = append(stopping.Args, "--shutdown-delay", "10m")
			c.StartAll()
			for _, p := range c.Metas {
				p.WaitProbe("/safe-to-stop", "ok")
			}
			stopping.Signal(syscall.SIGTERM)
			for _, p := range c.Metas[:2] {
				p.WaitProbe("/safe-to-stop", want)
			}
			stopping.Signal(syscall.SIGHUP)
			stopping.WaitLog("SIGHUP")
		}
	})
}

// TestProbesWhileOpening holds a node in the opening of its directory, by making one of its files a named pipe.
func TestProbesWhileOpening(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	d := cluster.Declare(t, "meta", 1, 1)
	d.StartAll()
	p := d.Data[0]
	p.Stop()
	file := filepath.Join(p.Dir, "data", "identity.json")
	cluster.Must(t, errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)))
	p.Start()
	p.WaitProbe("/healthz", "ok")
	p.WaitProbe("/readyz", "loading")
}

func TestStoppingLeaderTransfersLeadership(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 3, 0)
		d.StartAll()
		founder := d.Metas[0] // It is still the leader.
		founder.WaitProbe("/safe-to-stop", "ok")
		before := len(founder.Log())
		founder.Stop()
		if log := founder.Log()[before:]; !strings.Contains(log, "transferred the leadership") {
			t.Errorf("the leader has stopped with:\n%s", log)
		}
	})
}
