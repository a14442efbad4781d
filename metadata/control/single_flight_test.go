package control

import (
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// TestRounds: a hundred questions that come during a round share the next one, and none is answered by a round that began before it.
func TestRounds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newBatcher()
		var wg sync.WaitGroup
		var asked int // one round at a time
		ask := func() {
			came, began := time.Now(), time.Time{}
			_ = b.do(func() error {
				asked++
				began = time.Now()
				time.Sleep(time.Second)
				return nil
			})
			if began.Before(came) && !began.IsZero() || time.Since(came) < time.Second {
				t.Error("the answer is older than the question")
			}
		}
		wg.Go(ask)
		time.Sleep(time.Millisecond)
		for range 100 {
			wg.Go(ask)
		}
		wg.Wait()
		if asked != 2 {
			t.Errorf("%d rounds", asked)
		}
	})
}
