package pacer

import (
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

type tenant struct {
	connections int
	bytes       int     // Each connection tries to write this much in each millisecond.
	want        float64 // Bytes per second.
}

func TestShares(t *testing.T) {
	for name, tenants := range map[string][]tenant{
		"alone":            {{4, 5000, 1e6}},
		"many connections": {{16, 5000, 5e5}, {1, 5000, 5e5}},
		"long queue":       {{50, 50000, 5e5}, {1, 5000, 5e5}},
		"large writes":     {{1, 50000, 5e5}, {1, 1000, 5e5}},
		"light neighbours": {{4, 5000, 9.7e5}, {1, 10, 1e4}, {1, 10, 1e4}, {1, 10, 1e4}},
	} {
		t.Run(name, func(t *testing.T) { bubbletest.Run(t, func(t *testing.T) { testShares(t, tenants) }) })
	}
}

func testShares(t *testing.T, tenants []tenant) {
	const duration = 10 * time.Second
	p := New(10000)
	p.SetLimit(Flush, 5e6)
	p.SetLimit(Space, 1e6)
	began := time.Now()
	written := make([]atomic.Int64, len(tenants))
	var writers sync.WaitGroup
	for id, tenant := range tenants {
		for range tenant.connections {
			writers.Go(func() {
				for time.Since(began) < duration {
					ticket := p.Charge(uint64(id), tenant.bytes)
					for !p.Wait(ticket, time.Millisecond) {
						time.Sleep(time.Millisecond)
					}
					if time.Since(began) < duration {
						written[id].Add(int64(tenant.bytes))
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
	}
	writers.Wait()
	for id, tenant := range tenants {
		rate := float64(written[id].Load()) / duration.Seconds()
		if math.Abs(rate/tenant.want-1) > 0.1 {
			t.Errorf("tenant %d has written %.0f bytes a second, want %.0f", id, rate, tenant.want)
		}
	}
}

func TestDebtEndsWithTheLimit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := New(100)
		p.SetLimit(Flush, 1000)
		p.Charge(1, 1<<30)
		ticket := p.Charge(1, 1)
		if p.Wait(ticket, time.Second) || !p.MustWait(1) {
			t.Error("a namespace in debt needn't wait")
		}
		p.SetLimit(Flush, Unlimited)
		p.SetLimit(Compaction, 1)
		if !p.Wait(ticket, 0) || p.MustWait(1) {
			t.Error("the debt has outlasted its limit")
		}
	})
}
