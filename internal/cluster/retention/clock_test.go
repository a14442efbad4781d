package retention

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const day = 24 * time.Hour

// node has a wall clock that a test can set.
type node struct {
	*StoredClock
	t     *testing.T
	dir   string
	ahead time.Duration
}

func (n *node) now() time.Time { return time.Now().Add(n.ahead) }

func (n *node) start() {
	n.StoredClock = Open(machine.Machine{}, n.dir, n.now, slog.New(slog.DiscardHandler))
}

func (n *node) must(err error) {
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) isOver(end time.Time) bool { return !n.Trusted(n.now(), day).Before(end) }

func TestPeriodLastsItsRunningTime(t *testing.T) {
	jump := func(n *node) { n.ahead += 2 * day }
	back := func(n *node) { n.ahead -= 2 * day }
	save := func(n *node) { n.must(n.save()) }
	damage := func(n *node) { n.must(os.WriteFile(n.path, []byte(`{"running_ms":1}`), 0o600)) }
	wait := func(*node) { time.Sleep(3 * day) }
	start := (*node).start
	type steps []func(*node)
	for name, row := range map[string]struct {
		before, halfway steps
		byAnotherNode   bool
		left            time.Duration // After the steps halfway.
	}{
		"steady":                    {left: day / 2},
		"restart":                   {halfway: steps{save, start}, left: day / 2},
		"jump":                      {halfway: steps{jump}, left: day / 2},
		"jump that is corrected":    {halfway: steps{jump, save, back}, left: day / 2},
		"jump and restart":          {halfway: steps{jump, save, start}, left: day / 2},
		"jump while stopped":        {halfway: steps{save, jump, start}, left: day / 2},
		"jump before":               {before: steps{jump, save}, left: day / 2},
		"slow clock is corrected":   {before: steps{back, save}, halfway: steps{jump}, left: day / 2},
		"long ahead of another":     {before: steps{jump, save, wait}, byAnotherNode: true, left: day / 2},
		"crash or full disk":        {before: steps{save}, halfway: steps{jump, start}, left: day},
		"damaged file":              {halfway: steps{damage, jump, start}, left: day},
		"the wall clock is awaited": {halfway: steps{back}, left: 2*day + day/2},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				n := &node{t: t, dir: t.TempDir()}
				n.start()
				for _, step := range row.before {
					step(n)
				}
				end := n.now().Add(day)
				if row.byAnotherNode {
					end = time.Now().Add(day)
					n.Observe(time.Now())
				}
				time.Sleep(day / 2)
				for _, step := range row.halfway {
					step(n)
				}
				time.Sleep(row.left - time.Second)
				if n.isOver(end) {
					t.Error("the period has ended early")
				}
				time.Sleep(time.Second)
				if !n.isOver(end) {
					t.Error("the period has not ended")
				}
			})
		})
	}
}

func TestRandomStepsEndNoPeriodEarly(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	bubbletest.Run(t, func(t *testing.T) {
		n := &node{t: t, dir: t.TempDir()}
		n.start()
		ends := map[time.Time]time.Time{} // By the true time of the beginning.
		for range 500 {
			n.ahead += time.Duration(random.IntN(600)-100) * time.Minute
			n.Observe(n.now())
			ends[time.Now()] = n.now().Add(day)
			time.Sleep(time.Duration(1+random.IntN(20)) * time.Minute)
			for began, end := range ends {
				if time.Since(began) < day && n.isOver(end) {
					t.Fatalf("a period has ended after %v", time.Since(began))
				}
			}
		}
		time.Sleep(day)
		if !n.isOver(n.now()) || len(n.offsets) > offsetsMax {
			t.Errorf("a day after the last step, the offsets are %v", n.offsets)
		}
	})
}
