package speed

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// testSpeedSplits measures splits of one shard over two groups, with the data and the flags of testSpeedMoves.
func testSpeedSplits(t *testing.T) {
	t.Run("pause", testSpeedSplitPause)
	t.Run("copy", testSpeedSplitCopy)
}

var splitChildren = []int{2, 4, 16}

// split splits acme, and returns the time from the accepted request until the reshard is reported as done.
func (m *mover) split(children int) (took time.Duration) {
	var began time.Time
	m.meta.RetryUntil("accepting the reshard", func(ctx context.Context) error {
		began = time.Now()
		_, err := m.admin.ReshardNamespace(ctx, "acme", adminapi.ReshardNamespace{Shards: uint32(children), BytesPerSecond: *speedMoveRate << 20, Confirm: true})
		return err
	})
	for ; ; time.Sleep(cluster.PollEvery) {
		switch r, err := m.admin.ReshardStatus(m.t.Context(), "acme"); {
		case err == nil && r.State == adminapi.MoveDone:
			m.retries += int(r.Attempts) - 1
			return time.Since(began)
		case err != nil || r.State != adminapi.MoveRunning:
			m.t.Fatalf("the reshard is %+v: %v", r, err)
		}
	}
}

// testSpeedSplitPause is testSpeedMovePause for splits into 2, 4 and 16 children in turn. Each split gets a new namespace.
func testSpeedSplitPause(t *testing.T) {
	measurePauses(t, "splits", "p99 500", func(m *mover, round int) (time.Duration, float64) {
		if round > 0 {
			m.requireKeys(m.token)
			m.meta.MustCLI("ns", "delete", "acme", "--wait", "60s")
			m.token = m.groups[0].CreateNamespace("acme")
			fillStrings(m.t, m.primaries[0], m.token, m.keys)
		}
		return m.writeDuring(func() { m.split(splitChildren[round%len(splitChildren)]) })
	})
}

// testSpeedSplitCopy compares splits with a move of the same keys. Each runs in a new, idle cluster of two groups of one,
// and their order is reversed in every second round. Peak memory is the higher VmHWM of the two primaries.
func testSpeedSplitCopy(t *testing.T) {
	targets := append([]int{1}, splitChildren...)
	order, seconds, processor, peakMiB, retries := slices.Clone(targets), map[int][]float64{}, map[int][]float64{}, map[int]float64{}, 0
	for range *speedRounds {
		for _, n := range order {
			t.Run(strconv.Itoa(n), func(t *testing.T) {
				m := startMover(t, 1, *speedMoveKeys)
				m.awaitCompactions()
				for _, p := range m.primaries {
					resetPeakMemory(p)
				}
				before, transfer := m.processorSeconds(), m.move
				if n > 1 {
					transfer = func() time.Duration { return m.split(n) }
				}
				seconds[n], processor[n] = append(seconds[n], transfer().Seconds()), append(processor[n], m.processorSeconds()-before)
				for _, p := range m.primaries {
					peakMiB[n] = max(peakMiB[n], memoryMiB(t, p, "VmHWM:"))
				}
				retries += m.retries
				m.requireKeys(m.token)
			})
		}
		slices.Reverse(order)
	}
	w := table(t, fmt.Sprintf("%d keys, %d aborted attempts: targets\tseconds (least-most)\tratio to the move, at most 1.5\t"+
		"processor seconds\tratio\tpeak MiB, at most %d", *speedMoveKeys, retries, moveMemoryMiB))
	for _, n := range targets {
		if len(seconds[n]) < *speedRounds {
			t.Fatalf("%d of %d rounds with %d targets have a result", len(seconds[n]), *speedRounds, n)
		}
		fmt.Fprintf(w, "%d\t%s\t%.2f\t%s\t%.2f\t%.0f\n", n, spread(seconds[n]), median(seconds[n])/median(seconds[1]),
			spread(processor[n]), median(processor[n])/median(processor[1]), peakMiB[n])
	}
}
