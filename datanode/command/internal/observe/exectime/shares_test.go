package exectime

import (
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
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

func TestOverdueTurns(t *testing.T) {
	for previous, overdueAfter := range map[time.Duration]time.Duration{
		time.Millisecond: overdueMin,
		2 * time.Second:  4 * time.Second,
		time.Minute:      overdueMax,
	} {
		var now time.Duration
		m := &Meter{Counters: new(stats.Namespace), Clock: func() time.Duration { return now }, Processors: 2}
		m.share.turnsMax.Store(1)
		m.lastTurn = previous
		admit := func(at time.Duration, want Verdict) *Turn {
			now = at
			turn := new(Turn)
			if got := m.Admit(turn); got != want {
				t.Errorf("after a turn of %v: verdict %d at %v, want %d", previous, got, now, want)
			}
			return turn
		}
		first := admit(0, Admitted)
		admit(overdueAfter-1, NoTurn)
		admit(overdueAfter, Admitted)
		first.End()
		admit(time.Minute, Admitted)
		admit(2*time.Minute, NoTurn)
	}
}
