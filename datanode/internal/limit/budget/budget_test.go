package budget_test

import (
	"errors"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const mib = 1 << 20

// take calls charge with ever smaller sizes until none is accepted, and returns the sum.
func take(charge func(int) error) (sum int) {
	for n := 64 * mib; n > 0; {
		if charge(n) == nil {
			sum += n
		} else {
			n /= 2
		}
	}
	return sum
}

func TestShares(t *testing.T) { bubbletest.Run(t, testShares) }

func testShares(t *testing.T) {
	node := budget.New(64 * mib)
	first := node.NewAccount()
	if got := take(first.Charge); got != 48*mib {
		t.Errorf("a namespace alone gets %d bytes", got)
	}
	if refused, ok := errors.AsType[*budget.Error](first.Charge(1)); !ok || refused.Max != 48*mib {
		t.Errorf("beyond its share: %v", refused)
	}
	if got := take(node.NewAccount().Charge); got != 8*mib {
		t.Errorf("a second namespace gets %d bytes", got)
	}
	for i := range 8 {
		if got := take(node.NewAccount().Charge); got != mib {
			t.Errorf("small namespace %d gets %d bytes of the reserve", i, got)
		}
	}
	if refused, ok := errors.AsType[*budget.Error](node.NewAccount().Charge(1)); !ok || refused.Max != 0 || node.Used() != node.Limit() {
		t.Errorf("a full node holds %d bytes, and answers %v", node.Used(), refused)
	}
	if first.Release(48 * mib); first.Used() != 0 || node.Used() != 16*mib {
		t.Errorf("after the release the namespace holds %d bytes, and the node %d", first.Used(), node.Used())
	}
}

func TestCachesLeaveRoomForCommands(t *testing.T) {
	node := budget.New(64 * mib)
	first := node.NewAccount()
	retained := take(first.ChargeRetained)
	for range 100 {
		take(node.NewAccount().ChargeRetained)
	}
	if retained != 12*mib || node.Used() != 16*mib {
		t.Errorf("one namespace retains %d bytes, and all %d", retained, node.Used())
	}
	if got := take(first.Charge); got != 36*mib {
		t.Errorf("its commands get %d bytes", got)
	}
	if first.ReleaseRetained(retained); first.ChargeRetained(retained/2) != nil {
		t.Error("what was dropped can't be retained again")
	}
}

func TestMeter(t *testing.T) {
	account := budget.New(4 * mib).NewAccount()
	var m budget.Meter
	m.Reset(account)
	for m.Grow(1000) == nil {
		if uncharged := m.Used() - account.Used(); uncharged <= 0 || uncharged > budget.Free {
			t.Fatalf("%d bytes are counted, and %d charged", m.Used(), account.Used())
		}
	}
	if m.Used() <= 3*mib {
		t.Errorf("it is refused at %d bytes", m.Used())
	}
	var other budget.Meter
	if other.Reset(account); other.GrowTo(budget.Free) != nil || other.Grow(1) == nil {
		t.Error("a full account doesn't leave exactly the free bytes")
	}
	if m.Shrink(m.Used() - mib); account.Used() != mib {
		t.Errorf("after shrinking to 1 MiB, %d bytes are charged", account.Used())
	}
	if m.Reset(nil); account.Used() != 0 || m.Grow(1<<30) != nil {
		t.Errorf("after the reset %d bytes are charged", account.Used())
	}
}
