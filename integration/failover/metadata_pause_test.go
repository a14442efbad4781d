package failover

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestPauseDuringAMetadataWrite uses real processes, because the timers of a simulated one run on during a pause. A signal can't be
// aimed at a write, so several servers are paused while each is busy writing.
func TestPauseDuringAMetadataWrite(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	var servers []*cluster.Process
	for range 8 {
		server := cluster.StartServer(t)
		pauseWhileChanging(t, server)
		servers = append(servers, server)
	}
	time.Sleep(22 * time.Second)
	for _, server := range servers {
		server.Signal(syscall.SIGCONT)
		server.WaitReady()
		server.AwaitReply(server.CreateNamespace("after"), "SET k v", "OK")
		server.Stop()
	}
}

func pauseWhileChanging(t *testing.T, server *cluster.Process) {
	t.Helper()
	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	admin := server.Admin()
	var changes atomic.Int64
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = admin.CreateNamespace(ctx, adminapi.CreateNamespace{Name: fmt.Sprint("n", changes.Add(1))})
			}
		})
	}
	cluster.WaitFor(t, func() bool { return changes.Load() > 50 })
	server.Signal(syscall.SIGSTOP)
}
