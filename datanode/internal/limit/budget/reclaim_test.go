package budget_test

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// items retains memory of one class in units of 1 MiB.
type items struct {
	account *budget.Account
	class   budget.Class
}

func (it items) Evictable(class budget.Class) int {
	if class != it.class {
		return 0
	}
	return it.account.Used()
}

func (it items) Evict(budget.Class) { it.account.ReleaseRetained(mib) }

// retainAll returns a new account that has asked for more than the whole pool.
func retainAll(node *budget.Node, class budget.Class) *budget.Account {
	a := node.NewAccount()
	a.Retainers = []budget.Retainer{items{a, class}}
	for range 20 {
		for retry := true; retry; {
			retry = a.Reclaim(mib, class, a.ChargeRetained(mib))
		}
	}
	return a
}

func TestReclaim(t *testing.T) {
	for _, c := range []struct {
		first, second budget.Class
		wantMiB       [2]int
	}{
		{budget.Pinned, budget.Pinned, [2]int{7, 7}},
		{budget.Pinned, budget.Cached, [2]int{12, 2}},
		{budget.Cached, budget.Pinned, [2]int{2, 12}},
		{budget.Cached, budget.Cached, [2]int{7, 7}},
	} {
		node := budget.New(64 * mib)
		first := retainAll(node, c.first)
		second := retainAll(node, c.second)
		if got := [2]int{first.Used() / mib, second.Used() / mib}; got != c.wantMiB {
			t.Errorf("%+v: the namespaces retain %v MiB", c, got)
		}
	}
}

func TestRunningCommandsYield(t *testing.T) {
	for name, c := range map[string]struct {
		wantedMiB       int
		checks, granted bool
		leftMiB         int
		waitMax         time.Duration
	}{
		"to a small namespace":    {wantedMiB: 15, checks: true, granted: true, leftMiB: 40, waitMax: 10 * time.Millisecond},
		"not to a large one":      {wantedMiB: 24, checks: true, leftMiB: 48},
		"the wait isn't repeated": {wantedMiB: 15, leftMiB: 48, waitMax: time.Second},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			node := budget.New(64 * mib)
			large, small := node.NewAccount(), node.NewAccount()
			// The first command holds almost nothing, and always checks first. Together they hold 48 MiB.
			commands := make([]budget.Meter, 13)
			for i := range commands {
				size := 4 * mib
				switch i {
				case 0:
					size = budget.Free
				case len(commands) - 1:
					size -= budget.Free
				}
				commands[i].Reset(large)
				if err := commands[i].Grow(budget.Free + size); err != nil {
					t.Fatal(err)
				}
			}
			go func() {
				for c.checks {
					select {
					case <-t.Context().Done():
						return
					case <-time.After(700 * time.Microsecond):
					}
					for i := range commands {
						if commands[i].CheckYield() != nil {
							commands[i].Reset(nil)
						}
					}
				}
			}()
			began := time.Now()
			err := small.Charge(c.wantedMiB * mib)
			if err != nil {
				err = small.Charge(c.wantedMiB * mib)
			}
			if (err == nil) != c.granted || large.Used() != c.leftMiB*mib || time.Since(began) > c.waitMax {
				t.Errorf("%s: %v after %v, and the large namespace holds %d bytes", name, err, time.Since(began), large.Used())
			}
		})
	}
}

func TestChargesDoNotWaitUnannounced(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		node := budget.New(64 * mib)
		large, small := node.NewAccount(), node.NewAccount()
		held := take(large.Charge)
		began := time.Now()
		if small.TryCharge(15*mib) == nil {
			t.Error("a full node has accepted a charge")
		}
		var meter budget.Meter
		meter.Reset(small)
		err := meter.GrowToNotifying(15*mib, func() { large.Release(held) })
		if err != nil || time.Since(began) != 0 {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
