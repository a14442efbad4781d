package handoff

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestUnreachable(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := New(Config{NodeID: "n1"})
		for i, step := range []struct {
			after    time.Duration
			result   error
			reported bool
		}{
			{result: io.EOF},
			{after: unreachableAfter, result: context.Canceled},
			{result: io.EOF, reported: true},
			{result: nil},
			{result: io.EOF},
			{after: 2 * failureExpiry, result: io.EOF},
			{after: unreachableAfter, result: io.EOF, reported: true},
			{after: 2 * failureExpiry, result: context.Canceled},
		} {
			time.Sleep(step.after)
			s.recordAttempt("n1", io.EOF)
			s.recordAttempt("n2", step.result)
			if ids := s.Unreachable(); (len(ids) > 0) != step.reported {
				t.Errorf("after step %d, the unreachable nodes are %v", i, ids)
			}
		}
	})
}
