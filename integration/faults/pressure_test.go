package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/base/retry"
)

// The tenants' requests are too few to fill a slow link, their data fits in memory, and a healthy node logs almost nothing. Such faults
// get a client of their own, which uses no tenant's namespace and whose replies are not checked.
const (
	needsBulkWrites pattern = "*,primary|replica|leading-primary,to-*primary|to-all|from-all|*-links,slow,lasting"
	needsColdReads  pattern = "*,*,disk-read"
	needsLogLines   pattern = "*,*,log,*,lasting"
)

// needsIdleAdminLoad are the faults that changes of the metadata would hide. A replica that can't fsync a new view stops acknowledging,
// and so leaves the in-sync set like a dead one.
const needsIdleAdminLoad pattern = "nodes,replica,fsync,hangs,lasting"

const (
	bulkValueBytes = 100_000
	bulkWriteEvery = 100 * time.Millisecond // A slow link carries 30% of this rate.
	coldKeys       = 40
)

func incompressible() []byte {
	value := make([]byte, bulkValueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // It never fails.
	return value
}

// writeBulk writes to the first group's primary until ctx ends.
func (b *testbed) writeBulk(ctx context.Context) {
	value := incompressible()
	for retry.Sleep(ctx, bulkWriteEvery) {
		primary, _ := b.primaryAndLeader(1)
		_, _ = primary.Do(ctx, cluster.DeclaredAdminToken, "SET", "bulk", value)
	}
}

// writeColdKeys writes more than the write buffers and the row cache hold, which also pushes the tenants' rows out to the disk.
func (b *testbed) writeColdKeys() {
	primary, _ := b.primaryAndLeader(1)
	client := primary.Redis(cluster.DeclaredAdminToken)
	value := incompressible()
	for i := range coldKeys {
		cluster.Must(b.t, client.Set(b.t.Context(), fmt.Sprint("cold:", i), value, 0).Err())
	}
}

// readCold makes the victim read its disk. A metadata node does that mainly when it starts.
func (in *injection) readCold(ctx context.Context) {
	if in.victim.group == 0 {
		restart := kill(in)
		restart()
		return
	}
	for i := 0; ctx.Err() == nil; i++ {
		_, _ = in.victim.Do(ctx, cluster.DeclaredAdminToken, "GET", fmt.Sprint("cold:", i%coldKeys))
		retry.Sleep(ctx, time.Second)
	}
}

// causeLogLines makes the victim log. A connection to the cluster port that ends before its handshake is logged at the debug level.
func (in *injection) causeLogLines(ctx context.Context) {
	for retry.Sleep(ctx, briefTime) {
		connection, err := cluster.Dial(ctx, "tcp", in.victim.ClusterAddr)
		if err == nil {
			_ = connection.Close()
		}
	}
}

// writeChurn flushes and deletes keys of the tenant that moves.
func (r *episodeRun) writeChurn() error {
	return r.bed.load.Tenants[r.tenant].Churn(directEndpoints(r.bed.nodes)[0], requestBound)
}
