package fairshare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const newcomer = -1

// scene is a pool whose work releases its slot when it is ended. Holders are numbered from 0.
type scene struct {
	*testing.T
	pool   *Pool[int]
	limits Limits
	slots  []*Slot[int] // In the order in which they were granted.
}

// forEachKind runs a test on every row of the table of pools. A pool without a bound gets one.
func forEachKind(t *testing.T, test func(*scene)) {
	for kind := range kindCount {
		t.Run(fmt.Sprint("kind ", kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &scene{T: t, pool: NewPool[int](kind)}
				if kind.Limits().Slots == 0 {
					t.Fatal("the kind has no row")
				}
				s.pool.Resize(min(max(kind.Limits().Slots, 4), 256))
				s.limits = s.pool.limits
				test(s)
			})
		})
	}
}

func (s *scene) request(holder int) *Slot[int] {
	s.Helper()
	slot, err := s.pool.Request(holder)
	if err != nil {
		s.Fatalf("holder %d: %v", holder, err)
	}
	return slot
}

// fill lets one holder after another take up to each slots, until the pool is full.
func (s *scene) fill(each int) {
	for holder := 0; len(s.slots) < s.limits.Slots; holder++ {
		for range each {
			slot, err := s.pool.Request(holder)
			if err != nil {
				break
			}
			if !slot.Granted() {
				slot.Release()
				break
			}
			slot.AllowEnd(func() { go slot.Release() })
			s.slots = append(s.slots, slot)
		}
	}
}

// observe lets some windows pass, during which every slot transfers bytesPerSecond.
func (s *scene) observe(windows, bytesPerSecond int) {
	const steps = 10
	step := max(s.limits.Window, time.Millisecond) / steps
	for range windows*steps + 1 {
		for _, slot := range s.slots {
			slot.AddBytes(int(float64(bytesPerSecond) * step.Seconds()))
		}
		time.Sleep(step)
		synctest.Wait()
	}
}

func (s *scene) wantEnded(want ...int) {
	s.Helper()
	var got []int
	for i, slot := range s.slots {
		if slot.Ended() {
			got = append(got, i)
		}
	}
	if !slices.Equal(got, want) {
		s.Errorf("the slots %v were ended, want %v", got, want)
	}
}

func TestNewcomerIsServedBeforeLargerHolders(t *testing.T) {
	forEachKind(t, func(s *scene) {
		s.fill(3)
		_, _ = s.pool.Request(0)
		slot := s.request(newcomer)
		if slot.Granted() {
			s.Fatal("the pool exceeds its bound")
		}
		s.slots[len(s.slots)-1].Release()
		if !slot.Granted() {
			s.Error("the newcomer didn't get the first free slot")
		}
	})
}

func TestLargestHolderYields(t *testing.T) {
	forEachKind(t, func(s *scene) {
		if s.limits.Window == 0 || s.limits.HolderRequestsMax == 1 {
			return
		}
		s.fill(s.limits.Slots)
		last := 0 // The newest slot of the largest holders.
		for i, slot := range s.slots {
			if len(slot.holder.slots) == len(s.slots[0].holder.slots) {
				last = i
			}
		}
		s.observe(3, 0)
		s.wantEnded()
		if _, err := s.pool.Acquire(s.Context(), newcomer); err != nil {
			s.Error(err)
		}
		s.observe(3, 0)
		s.wantEnded(last)
	})
}

func TestEqualHoldersThatProgressKeepTheirSlots(t *testing.T) {
	forEachKind(t, func(s *scene) {
		s.fill(1)
		first, second := s.request(newcomer), s.request(newcomer-1)
		s.observe(3, 0) // The node is busy.
		for _, slot := range s.slots {
			slot.BeginStall()
		}
		s.observe(3, 2*s.limits.CrawlBytesPerSecond) // The clients are the bottleneck.
		s.wantEnded()
		s.slots[0].Release()
		again := s.request(0)
		if !first.Granted() || second.Granted() {
			s.Error("the first newcomer isn't served first")
		}
		s.slots[1].Release()
		if !second.Granted() || again.Granted() {
			s.Error("an earlier holder has passed a newcomer")
		}
	})
}

func TestOnlyCrawlingHolderIsEnded(t *testing.T) {
	forEachKind(t, func(s *scene) {
		if s.limits.CrawlBytesPerSecond == 0 {
			return
		}
		s.fill(1)
		for _, slot := range s.slots[:3] {
			slot.BeginStall()
		}
		s.slots[2].ForbidEnd()
		s.observe(3, 0)
		s.wantEnded() // Nobody waits.
		slot := s.request(newcomer)
		s.observe(3, s.limits.CrawlBytesPerSecond/10)
		s.wantEnded(1)
		if !slot.Granted() {
			s.Error("the newcomer still waits")
		}
	})
}

// Slow clients that retry at once must not end each other's work in a circle, so that none finishes.
func TestOldestCrawlingWorkSurvivesRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{T: t, pool: NewPool[int](Exports), limits: Exports.Limits()}
		s.fill(1)
		for _, slot := range s.slots {
			slot.BeginStall()
		}
		var clients sync.WaitGroup
		for i := range 10 {
			clients.Go(func() {
				slot, _ := s.pool.Acquire(t.Context(), 100+i)
				slot.BeginStall()
				slot.AllowEnd(func() { go slot.Release() })
			})
		}
		clients.Wait()
		s.wantEnded(2, 3)
	})
}

func TestEqualHoldersAlternate(t *testing.T) {
	pool := NewPool[int](FeedSteps)
	s := &scene{T: t, pool: pool}
	var requests []*Slot[int]
	for _, holder := range []int{0, 0, 0, 0, 1, 1, 2} {
		requests = append(requests, s.request(holder))
	}
	var order []int
	for len(requests) > 0 {
		i := slices.IndexFunc(requests, (*Slot[int]).Granted)
		order = append(order, requests[i].holder.key)
		requests[i].Release()
		requests = slices.Delete(requests, i, i+1)
	}
	if !slices.Equal(order, []int{0, 1, 2, 0, 1, 0, 0}) || len(pool.holders) != 0 {
		t.Errorf("the order is %v, and %d holders remain", order, len(pool.holders))
	}
}

func TestHolderLimits(t *testing.T) {
	forEachKind(t, func(s *scene) {
		for range max(s.limits.HolderRequestsMax, s.limits.HolderSlotsMax) {
			s.slots = append(s.slots, s.request(0))
		}
		further, err := s.pool.Request(0)
		if refused := errors.Is(err, ErrHolderLimit); refused != (s.limits.HolderRequestsMax > 0) {
			s.Errorf("a further request: %v", err)
		}
		if s.limits.HolderSlotsMax == 0 {
			return
		}
		if further.Granted() || !s.request(newcomer).Granted() {
			s.Error("only the holder at its limit must wait")
		}
		s.slots[0].Release()
		if !further.Granted() {
			s.Error("the holder's next request still waits")
		}
	})
}

func TestAbandonedRequestLeavesNothing(t *testing.T) {
	forEachKind(t, func(s *scene) {
		s.fill(1)
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		want, after, began := context.DeadlineExceeded, time.Minute, time.Now()
		if s.limits.WaitMax > 0 {
			want, after = ErrFull, s.limits.WaitMax
		}
		if _, err := s.pool.Acquire(ctx, newcomer); !errors.Is(err, want) || time.Since(began) != after {
			s.Errorf("%v after %v", err, time.Since(began))
		}
		for _, slot := range s.slots {
			slot.Release()
			slot.Release()
		}
		s.observe(1, 0)
		if p := s.pool; p.held != 0 || len(p.holders) != 0 || p.queue.Len() != 0 || p.watching {
			s.Errorf("%d slots and %d holders remain", p.held, len(p.holders))
		}
	})
}

func TestFreeSlotsAreNeverRefused(t *testing.T) {
	forEachKind(t, func(s *scene) {
		each := max(1, s.limits.HolderRequestsMax)
		for i := range s.limits.Slots {
			if !s.request(i / each).Granted() {
				s.Fatalf("request %d waits", i)
			}
		}
	})
}

func TestEndedWorkThatReleasesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{T: t, pool: NewPool[int](Exports), limits: Exports.Limits()}
		s.fill(1)
		for _, slot := range s.slots {
			slot.BeginStall()
			slot.AllowEnd(func() {})
		}
		defer s.request(newcomer).Release()
		s.observe(3, 0)
		s.wantEnded(3)
		called := false
		s.slots[3].AllowEnd(func() { called = true })
		if !called {
			t.Error("the next step of the ended work may run")
		}
	})
}
