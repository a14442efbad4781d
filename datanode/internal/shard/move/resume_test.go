package move

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errCut = status.Error(codes.Unavailable, "cut cable")

// runResumable is runCluster at a format version that resumes moves.
func runResumable(t *testing.T, f func(*testing.T, *testCluster)) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		c.format = feature.MoveResume.Format()
		f(t, c)
	})
}

// wantMoved checks that the open attempt succeeds, with exact counters.
func (c *testCluster) wantMoved() {
	c.t.Helper()
	c.awaitEnd()
	if got, want := c.nodes[2].store.Usage(acme), c.nodes[1].store.Usage(acme); placement.Owner(c.record()) != 2 || got != want {
		c.t.Fatalf("the target has %+v of %+v: %v", got, want, c.record())
	}
}

// Streams break at random frames and at the first sync, while a client writes. The source has not read the last
// acknowledgements then, and its later batches are lost.
func TestBrokenStreamsAreResumed(t *testing.T) {
	seed := seedtest.Seed(t)
	runResumable(t, func(t *testing.T, c *testCluster) {
		random, syncs := rand.New(rand.NewPCG(seed, 0)), 0
		c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
			if f.GetSync() {
				syncs++
			}
			first := f.GetHello() != nil && !f.GetHello().Resume
			if !first && c.nodes[1].store.CopyState(acme).SealedBy == 0 && (random.IntN(4) == 0 || f.GetSync() && syncs == 1) {
				return errCut
			}
			return nil
		}
		c.open(100 << 10)
		for i := 0; c.record().Move != nil; i++ {
			_ = c.nodes[1].put(fmt.Sprint("during", i), 10) // It is refused after the seal.
			time.Sleep(20 * time.Millisecond)
		}
		c.wantMoved()
	})
}

// The source has given up a stream whose frames still reach the target, after it has sent them again on the next one.
func TestReplacedStreamWritesNothing(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		var held, late atomic.Bool
		resent := make(chan struct{})
		c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
			switch {
			case f.BatchNumber == 1 && held.CompareAndSwap(false, true): // This batch has the counters.
				c.nodes[2].disconnect()
				<-resent
				late.Store(true)
			case f.BatchNumber == 5:
				close(resent)
			}
			return nil
		}
		c.open(100 << 10)
		if c.wantMoved(); !late.Load() {
			t.Error("no frame was late")
		}
	})
}

func TestWindowIsBounded(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		for i := range 1000 {
			must(t, c.nodes[1].put(fmt.Sprint("more", i), 4000))
		}
		c.dropAcks.Store(true)
		c.open(0)
		time.Sleep(10 * time.Second)
		moves, _, _ := c.nodes[1].worker.Load().Report()
		if sent := moves[0].BytesCopied; sent < windowBytesMax || sent > windowBytesMax+64<<10 {
			t.Errorf("sent %d bytes without an acknowledgement", sent)
		}
		c.dropAcks.Store(false)
		c.nodes[2].disconnect()
		c.wantMoved()
	})
}

func TestWhatIsNotResumed(t *testing.T) {
	third := func(f *atollpb.MoveFrame) bool { return f.BatchNumber == 3 }
	for name, tt := range map[string]struct {
		at     func(*atollpb.MoveFrame) bool
		fault  func(*testCluster) error
		reason string
	}{
		"a break after the seal": {isEnd, func(*testCluster) error { return errCut }, "cut cable"},
		"a restart of the target": {third, func(c *testCluster) error {
			c.nodes[2].restart()
			return errCut
		}, "the target node has restarted"},
		"a restart of the source": {third, func(c *testCluster) error {
			c.nodes[1].restart()
			return errCut
		}, "interrupted"},
		"a long outage": {
			func(f *atollpb.MoveFrame) bool { return third(f) || f.GetHello().GetResume() },
			func(*testCluster) error { return errCut }, "was not restored within 40s",
		},
		"a write that fails": {third, func(c *testCluster) error {
			c.nodes[2].fillDisk()
			return nil
		}, "the disk is full"},
	} {
		t.Run(name, func(t *testing.T) {
			runResumable(t, func(_ *testing.T, c *testCluster) {
				c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
					if tt.at(f) {
						return tt.fault(c)
					}
					return nil
				}
				c.open(0)
				c.wantAborted(tt.reason)
			})
		})
	}
}

// A move that is behind reports that, and keeps what it has copied until its rate is raised.
func TestRaisedRateCatchesUp(t *testing.T) {
	for phase, writeBytes := range map[atollpb.MovePhase]int{
		atollpb.MovePhase_MOVE_PHASE_COPYING: 100 << 10, atollpb.MovePhase_MOVE_PHASE_CATCHING_UP: 22 << 10,
	} {
		t.Run(phase.String(), func(t *testing.T) {
			runResumable(t, func(t *testing.T, c *testCluster) {
				behind := func() bool {
					moves, _, _ := c.nodes[1].worker.Load().Report()
					return len(moves) == 1 && moves[0].Phase == phase && moves[0].BehindMs > 10_000 && moves[0].BytesPerSecond == 200<<10
				}
				raised := false
				for c.open(200 << 10); c.record().Move != nil; time.Sleep(100 * time.Millisecond) {
					_ = c.nodes[1].put("hot", writeBytes) // It is refused after the seal.
					if behind() {
						raised = c.change(func(p *atollpb.Placement, _ placement.Moment) (*atollpb.Placement, error) {
							return placement.SetRate(p, 10<<20)
						}) == ""
					}
				}
				if c.wantMoved(); !raised {
					t.Error("the move was never reported as behind")
				}
			})
		})
	}
}

// A burst of writes leaves a backlog that takes longer than behindMax to send. The copy gains all that time.
func TestShrinkingBacklogIsNotAborted(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		const rate = 16 << 10 // The backlog lasts for more than behindMax beside the rows, and again after them.
		c.open(rate)
		time.Sleep(time.Second)
		for range 2 * int(behindMax/time.Second) {
			must(t, c.nodes[1].put("hot", rate))
		}
		for c.record().Move != nil {
			time.Sleep(10 * time.Second)
		}
		c.wantMoved()
	})
}

// New rows are sent twice, in the log and as rows. The log keeps up here, but the copy never reaches the last row.
func TestGrowingNamespaceIsReportedAsBehind(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		c.open(100 << 10)
		for i := range 600 {
			must(t, c.nodes[1].put(fmt.Sprintf("{last}%06d", i), 7<<10))
			time.Sleep(100 * time.Millisecond)
		}
		if moves, _, _ := c.nodes[1].worker.Load().Report(); len(moves) != 1 || moves[0].BehindMs < 10_000 {
			t.Errorf("the source reports %v", moves)
		}
		c.wantMoved()
	})
}

// Each round sends its backlog at once, but the target's fsyncs are too slow for a seal.
func TestSlowRoundsAreAborted(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
			if f.GetSync() {
				time.Sleep(10 * roundMax)
			}
			return nil
		}
		c.open(0)
		for began := time.Now(); c.record().Move != nil && time.Since(began) < 2*behindMax; time.Sleep(time.Second) {
			must(t, c.nodes[1].put("hot", 30<<10))
		}
		if p := c.record(); p.Move != nil {
			t.Fatalf("the attempt is still open: %v", p)
		}
		c.wantAborted("can't catch up")
	})
}
