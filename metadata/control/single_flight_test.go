package control

import (
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// A hundred callers that arrive during a call share the next call. No caller gets the result of a call that began
// before it arrived.
func TestRounds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newBatcher()
		var wg sync.WaitGroup
		var asked int // calls never overlap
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
