package speed

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// testSpeedNamespaces creates many namespaces through the admin API, and restarts both kinds of node with
// them.
func testSpeedNamespaces(t *testing.T) {
	const callers = 64
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	data := meta.StartDataNode()
	data.WaitReady()
	last := fmt.Sprintf("the-secret-of-%08d", *speedNamespaces)
	before := residentMiB(t, data)
	admin := meta.Admin()

	began := time.Now()
	createTenants(t, admin, callers, 1, *speedNamespaces)
	took := time.Since(began)
	awaitToken(data, last)
	seen := time.Since(began) - took
	after := residentMiB(t, data)

	var metaTook, dataTook []float64
	for range *speedRounds {
		meta.Stop()
		began := time.Now()
		meta.Start()
		meta.WaitReady()
		metaTook = append(metaTook, time.Since(began).Seconds())
		data.Stop()
		began = time.Now()
		data.Start()
		awaitToken(data, last)
		dataTook = append(dataTook, time.Since(began).Seconds())
	}
	w := table(t, "namespaces\tmeasured\ttarget")
	fmt.Fprintf(w, "creation of %d by %d callers\t%.0f/s\tat least 1000/s\n", *speedNamespaces, callers,
		float64(*speedNamespaces)/took.Seconds())
	fmt.Fprintf(w, "then until the data node knows the last\t%.3f s\t\n", seen.Seconds())
	fmt.Fprintf(w, "metadata node's restart until ready, s\t%s\tbelow 2\n", spread(metaTook))
	fmt.Fprintf(w, "data node's restart until the last token works, s\t%s\tbelow 2\n", spread(dataTook))
	fmt.Fprintf(w, "data node's resident memory, empty, after creation, after a restart, MiB\t%.0f, %.0f, %.0f\tview below 100\n",
		before, after, residentMiB(t, data))
}

// createTenants creates the namespaces numbered first to last, with the given number of concurrent callers.
func createTenants(t *testing.T, admin *adminapi.Client, callers, first, last int) {
	t.Helper()
	next := atomic.Int64{}
	next.Store(int64(first) - 1)
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(last); i = next.Add(1) {
				_, err := admin.CreateNamespace(t.Context(), adminapi.CreateNamespace{
					Name: fmt.Sprintf("tenant-%d", i), Token: &adminapi.CreateToken{Secret: fmt.Sprintf("the-secret-of-%08d", i)},
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// awaitToken waits until a node serves the token.
func awaitToken(p *cluster.Process, token string) {
	p.T.Helper()
	p.RetryUntil("serving the token", func(ctx context.Context) error {
		_, err := p.Do(ctx, token, "DBSIZE")
		return err
	})
}

// residentMiB reads a running process's resident memory.
func residentMiB(t *testing.T, p *cluster.Process) float64 { return memoryMiB(t, p, "VmRSS:") }

// memoryMiB reads a memory field of /proc/PID/status, in MiB.
func memoryMiB(t *testing.T, p *cluster.Process, field string) float64 {
	t.Helper()
	return float64(kernelCount(p.T, fmt.Sprint(p.PID()), "status", field)) / 1024
}
