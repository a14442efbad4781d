package failover

import (
	"context"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

var logFaults = map[string]machinetest.Manner{
	"hangs": machinetest.Hangs, "slow": machinetest.Slow, "fails": machinetest.Fails, "closed": machinetest.Refuses,
}

// The primary restarts while no node's log output works.
func TestBrokenLogOutputStopsNothing(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for layout, shape := range map[string]cluster.Shape{
		"nodes":   {Metas: 1, Groups: []int{2}},
		"servers": {Metas: 3, Groups: []int{3}, Servers: true},
	} {
		for fault, manner := range logFaults {
			t.Run(layout+","+fault, func(t *testing.T) {
				cluster.LongOnlyExcept(t, "nodes,hangs")
				simulation.Run(t, func(t *testing.T) {
					c := cluster.Start(t, shape)
					token := c.Metas[0].CreateReplicated("shop")
					primary := c.Groups[0].Nodes[c.Groups[0].AwaitInSync()]
					for _, p := range c.All() {
						p.Computer.Log.Set(manner)
					}
					primary.Kill()
					began := time.Now()
					primary.Start()
					primary.RetryUntil("taking writes", func(ctx context.Context) error {
						_, err := primary.Do(ctx, token, "SET", "key", "value")
						return err
					})
					if took := time.Since(began); took > 5*time.Second {
						t.Errorf("writes have paused for %v", took)
					}
					if primary.Computer.Log.Hits() == 0 {
						t.Error("the fault has met no line")
					}
				})
			})
		}
	}
}

// A gap in the log is counted, and reported in the log's format. A breakpoint still gets every line.
func TestDroppedLogLinesAreReported(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		p := cluster.NewProcess(t, "server", "--metrics-addr", metrics, "--log-format", "json")
		var traced atomic.Int64
		p.OnLog = func(line string) {
			if strings.Contains(line, "SIGHUP") {
				traced.Add(1)
			}
		}
		p.Restart()
		p.WaitLog("made a scheduled save") // This is the last line of a new cluster, so no other is dropped below.
		p.WantMetric(metrics, "atoll_logging_dropped_lines_total 0")
		p.Computer.Log.Set(machinetest.Fails)
		for range 3 {
			p.Signal(syscall.SIGHUP)
			time.Sleep(time.Millisecond)
		}
		p.WantMetric(metrics, "atoll_logging_dropped_lines_total 3")
		p.Computer.Log.Set(machinetest.Works)
		p.WaitLog(`"msg":"log lines were dropped, because stderr was too slow or failed","lines":3}`)
		if traced.Load() != 3 {
			t.Errorf("the breakpoint got %d of 3 lines", traced.Load())
		}
	})
}

func TestLogBreakpointHoldsTheNode(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.NewProcess(t, "meta")
		p.Computer.Log.Set(machinetest.Hangs)
		const hold = 20 * time.Second
		p.OnLog = func(line string) {
			if strings.Contains(line, "atoll runs") {
				time.Sleep(hold)
			}
		}
		began := time.Now()
		p.Restart()
		if took := time.Since(began); took < hold {
			t.Errorf("the node was ready after %v, while it was held for %v", took, hold)
		}
	})
}

// Each way to exit writes its last line to a slow output, and doesn't wait long for a broken one.
func TestLogAtExit(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	exits := map[string]struct {
		cause    func(*cluster.Process)
		lastLine string
		bound    time.Duration
	}{
		"stop": {func(p *cluster.Process) { p.Signal(syscall.SIGTERM) }, "msg=stopped", 5 * time.Second},
		"error": {func(p *cluster.Process) {
			p.Kill()
			p.Args = append(p.Args, "--node-id", "another")
			p.Start()
		}, "atoll: ", 3 * time.Second},
		"fatal": {func(p *cluster.Process) {
			token := p.CreateNamespace("shop")
			time.Sleep(5 * time.Second) // A slow output catches up.
			p.Computer.Disk.Syncs.Set(machinetest.Fails)
			_, _ = p.Do(p.T.Context(), token, "SET", "key", "value")
		}, "the state of the disk is unknown", 2 * time.Second},
	}
	for name, exit := range exits {
		for fault, manner := range logFaults {
			t.Run(name+","+fault, func(t *testing.T) {
				cluster.LongOnlyExcept(t, "error,slow", "fatal,hangs")
				simulation.Run(t, func(t *testing.T) {
					p := cluster.StartServer(t)
					p.Computer.Log.Set(manner)
					exit.cause(p)
					select {
					case <-p.Exited:
					case <-time.After(exit.bound):
						t.Fatalf("the process still runs after %v", exit.bound)
					}
					if manner == machinetest.Slow && !regexp.MustCompile(exit.lastLine+".*\n$").MatchString(p.Log()) {
						t.Errorf("the log doesn't end with %q:\n%s", exit.lastLine, cluster.Tail(p.Log()))
					}
				})
			})
		}
	}
}
