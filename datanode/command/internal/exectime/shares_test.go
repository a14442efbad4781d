package exectime

import (
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/stats"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// Each connection executes for 10 ms, and is then idle for 15 ms. That slows the larger tenant only if large replies explain it.
func TestPauseForLargeReplies(t *testing.T) {
	for replyBytes, want := range map[int]float64{10: 2.5, 4 << 20: 1} {
		bubbletest.Run(t, func(t *testing.T) {
			began := time.Now()
			clock := func() time.Duration { return time.Since(began) }
			var shares Shares
			var clients sync.WaitGroup
			var mu sync.Mutex
			var rounds [2]float64
			for tenant, connections := range []int{16, 1} {
				m := &Meter{Counters: new(stats.Namespace), Clock: clock, Processors: 2, Shares: &shares}
				for range connections {
					clients.Go(func() {
						for clock() < 30*time.Second {
							var turn Turn
							m.Wait(t.Context(), nil, &turn)
							m.Begin(clock())
							time.Sleep(10 * time.Millisecond)
							m.End(clock())
							turn.EndWithReplies(replyBytes)
							time.Sleep(15 * time.Millisecond)
							mu.Lock()
							rounds[tenant]++
							mu.Unlock()
						}
					})
				}
			}
			clients.Wait()
			if ratio := rounds[0] / rounds[1]; ratio < 0.9*want || ratio > 1.1*want {
				t.Errorf("replies of %d bytes: %v requests, want a ratio of %v", replyBytes, rounds, want)
			}
			shares.divideIfDue(clock()+time.Hour, 2)
			if len(shares.tracked) != 0 {
				t.Errorf("%d idle namespaces are tracked", len(shares.tracked))
			}
		})
	}
}
