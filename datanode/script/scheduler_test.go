package script

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// waitUntil polls until a condition holds. The test's timeout is its only deadline.
func waitUntil(done func() bool) {
	for !done() {
		time.Sleep(100 * time.Microsecond)
	}
}

// countingHost counts the time slices of a namespace's scripts, and stops the scripts on request.
type countingHost struct {
	Host
	slices          *atomic.Int64
	stop            *atomic.Bool
	blocked         chan struct{} // if not nil, commands wait until it is closed
	started, called atomic.Bool
}

func (h *countingHost) Call(_ [][]byte, out *family.Reply) error {
	h.called.Store(true)
	if h.blocked != nil && h.started.Load() {
		<-h.blocked
	}
	out.OK()
	return nil
}

func (h *countingHost) Goes(time.Duration) error {
	h.started.Store(true)
	if h.slices.Add(1); h.stop.Load() {
		return errStopped
	}
	return nil
}

// contest runs endless scripts on an engine that has only one slot for long-running scripts.
type contest struct {
	t      *testing.T
	engine *Engine
	stop   atomic.Bool
	wg     sync.WaitGroup
}

func newContest(t *testing.T) *contest {
	c := &contest{t: t, engine: NewEngine(memoryTest, runtime.Gosched)}
	c.engine.slots.Resize(1)
	t.Cleanup(func() {
		c.stop.Store(true)
		c.wg.Wait()
	})
	return c
}

// start runs n scripts of a new namespace, and waits until all of them count as long-running. It returns their time slice counter.
func (c *contest) start(n int, source string, blocked chan struct{}) *atomic.Int64 {
	slices, turns, s := new(atomic.Int64), new(Turns), compile(c.t, source)
	for range n {
		h := &countingHost{slices: slices, stop: &c.stop, blocked: blocked}
		c.wg.Go(func() { _ = c.engine.Run(&Execution{Script: s, Host: h, Turns: turns, Out: family.NewReply(0)}) })
		waitUntil(h.started.Load)
	}
	return slices
}

// A namespace with twelve endless scripts gets about as many time slices as a namespace with one. If slices were shared per
// script, it would get twelve times as many.
func TestSlicesAreSharedByNamespace(t *testing.T) {
	for name, source := range map[string]string{"computing": "while true do end", "calling": "while true do redis.call('ping') end"} {
		t.Run(name, func(t *testing.T) {
			c := newContest(t)
			many, one := c.start(12, source, nil), c.start(1, "while true do end", nil)
			// A stalled thread can miss any number of slices, so the test passes if any one round is fair.
			var got, other int64
			for range 20 {
				many0, one0 := many.Load(), one.Load()
				waitUntil(func() bool { return one.Load() >= one0+20 })
				if got, other = many.Load()-many0, one.Load()-one0; got <= 2*other {
					return
				}
			}
			t.Errorf("twelve scripts had %d slices while another namespace's script had %d", got, other)
		})
	}
}

// A script whose command blocks releases its slot, because the command may be waiting for another script that needs the slot to finish.
func TestBlockedScriptLosesItsPlace(t *testing.T) {
	c, blocked := newContest(t), make(chan struct{})
	defer close(blocked)
	c.start(1, "while true do redis.call('ping') end", blocked)
	other := c.start(1, "while true do end", nil)
	waitUntil(func() bool { return other.Load() >= 10 })
}
