package job

import (
	"context"
	"errors"
	"io"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func untilCanceled(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func TestOneJobAtATime(t *testing.T) {
	var r Runner
	defer r.Close()
	results := make(chan error, 2)
	r.Lock()
	r.Start(untilCanceled, func(err error) {
		results <- err
		results <- r.CheckReady()
	})
	if err := r.CheckReady(); !errors.Is(err, ErrBusy) {
		t.Errorf("while a job runs: %v", err)
	}
	r.Cancel(io.ErrClosedPipe)
	r.Unlock()
	if err := <-results; !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("the canceled job returned %v", err)
	}
	if err := <-results; err != nil {
		t.Errorf("when the job's result is reported: %v", err)
	}
}

func TestCloseWaitsForTheJob(t *testing.T) {
	var r Runner
	var result error
	r.Lock()
	r.Start(untilCanceled, func(err error) { result = err })
	r.Unlock()
	r.Close()
	r.Lock()
	defer r.Unlock()
	if !errors.Is(result, context.Canceled) || !errors.Is(r.CheckReady(), ErrClosed) {
		t.Errorf("after Close the result is %v, and Ready returns %v", result, r.CheckReady())
	}
}
