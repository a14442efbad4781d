package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// healthOf runs `atoll health` against a node without a token, as a supervisor would.
func healthOf(p *cluster.Process, args ...string) (stdout, stderr string, err error) {
	p.T.Helper()
	return p.CLI(append([]string{"health", p.Kind, "--resp-addr", p.RESPAddr, "--http-addr", p.HTTPAddr}, args...)...)
}

// refusesWrites waits until the node refuses writes for the given reason. `atoll health` must then succeed with the
// reason on stderr, and `atoll health --writes` must fail.
func refusesWrites(p *cluster.Process, reason string) {
	p.T.Helper()
	p.RetryUntil("refusing writes: "+reason, func(ctx context.Context) error {
		_, err := p.Do(ctx, "", "SET", "k", "v")
		if err == nil || !strings.Contains(err.Error(), reason) {
			return errors.New("SET: " + fmtError(err))
		}
		return nil
	})
	out, errs, err := healthOf(p)
	if err != nil || out != "ok\n" || !strings.Contains(errs, "writes are refused: ") || strings.Count(errs, "\n") != 1 {
		p.T.Errorf("health where writes get %q: %v, %q, %q", reason, err, out, errs)
	}
	out, errs, err = healthOf(p, "--writes")
	if err == nil || out != "" || !strings.Contains(errs, reason) {
		p.T.Errorf("health --writes where writes get %q: %v, %q, %q", reason, err, out, errs)
	}
}

func fmtError(err error) string {
	if err == nil {
		return "taken"
	}
	return err.Error()
}

// TestP8HealthOfWrites checks that `atoll health --writes` fails, with the reason, whenever a client's write would be
// refused. Without --writes the exit code only reports readiness.
func TestP8HealthOfWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t, "--node-id", "alpha", "--disk-reserve", "2GiB")
		server.DisableFailover()
		replica := server.StartDataNode("--node-id", "beta")
		replica.WaitReady()
		for _, p := range []*cluster.Process{server, replica} {
			// Unlike a write, the health check doesn't wait for a silent primary.
			p.RetryUntil("healthy for writes", func(context.Context) error {
				if out, errs, err := healthOf(p, "--writes"); err != nil || out != "ok\n" || errs != "" {
					return fmt.Errorf("%v, %q, %q", err, out, errs)
				}
				return nil
			})
		}
		server.Stop()
		refusesWrites(replica, "READONLY the primary")
		if _, errs, _ := healthOf(replica, "--writes"); !strings.Contains(errs, "atoll group set-primary 1 beta --accept-loss") {
			t.Errorf("it doesn't name the way out: %s", errs)
		}
		server.Computer.Disk.SetUsedPercent(99)
		server.Restart()
		refusesWrites(server, "MISCONF the disk is full")
		refusesWrites(replica, "MISCONF the disk is full")
		server.Computer.Disk.SetUsedPercent(0)

		replica.Stop()
		replica.Args = append(replica.Args, "--replica-writes", "refuse")
		replica.Restart()
		refusesWrites(replica, "READONLY You can't write against a read only replica")
	})
}
