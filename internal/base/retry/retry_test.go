package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesUpToMax(t *testing.T) {
	b := Backoff{Min: 3, Max: 20}
	for range 2 {
		for _, want := range []time.Duration{3, 6, 12, 20, 20} {
			if peeked, got := b.Peek(), b.Next(); peeked != want || got != want {
				t.Fatalf("Peek = %d, Next = %d, want %d", peeked, got, want)
			}
		}
		b.Reset()
	}
}

func TestBackoffFollowsChangedBounds(t *testing.T) {
	b := Backoff{Min: 1, Max: 4}
	b.Next()
	if b.Min, b.Max = 10, 40; b.Next() != 10 {
		t.Error("the delay is below the raised Min")
	}
	if b.Min, b.Max = 1, 4; b.Next() != 4 {
		t.Error("the delay is above the lowered Max")
	}
}

func TestWaitEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		b, start, waits := Backoff{Min: time.Second, Max: time.Minute}, time.Now(), 0
		for b.Wait(ctx) {
			waits++
		}
		if took := time.Since(start); waits != 2 || took != 5*time.Second {
			t.Errorf("%d full waits in %v, want 2 in 5s", waits, took)
		}
	})
}

func TestEveryEndsWithStopOrContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 4500*time.Millisecond)
		defer cancel()
		var stopped, expired int
		stopEarly := Every(ctx, time.Second, func() { stopped++ })
		stopLate := Every(ctx, time.Second, func() { expired++ })
		time.Sleep(2500 * time.Millisecond)
		stopEarly()
		time.Sleep(time.Minute)
		stopLate()
		if stopped != 2 || expired != 4 {
			t.Errorf("%d calls before stop and %d before the deadline, want 2 and 4", stopped, expired)
		}
	})
}
