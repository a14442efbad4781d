package save

import (
	"context"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/internal/recovery/timeline"
	"github.com/atolldb/atoll/datanode/replog"
)

// UntilFork returns a reader for a replay to targetMS, in Unix milliseconds, onto a kept save that ends at saveIndex. It stops at the
// first entry after the save that the group has abandoned. That is a gap (replog.ErrGone), unless the entry that the group has
// kept instead is known to be later than the target time. The same exception holds for a gap in r.
func (r LogReader) UntilFork(kept *timeline.Timeline, saveIndex uint64, targetMS int64) LogReader {
	return func(ctx context.Context, after uint64, take func(body []byte) error) error {
		next := after + 1
		err := r(ctx, after, func(body []byte) error {
			index := replog.BodyIndex(body)
			if index > saveIndex && kept.Status(replog.BodyEpoch(body), index) == timeline.Abandoned {
				return fmt.Errorf("%w: from entry %d on, it has writes that were lost at a change of primary", replog.ErrGone, index)
			}
			if err := take(body); err != nil {
				return err
			}
			next = index + 1
			return nil
		})
		if errors.Is(err, replog.ErrGone) && next > saveIndex && kept.PromotedAfter(next, targetMS) {
			return nextEntryError{epoch: kept.EpochAt(next)}
		}
		return err
	}
}

// through returns a reader that has a gap (replog.ErrGone) after the entry last.
func (r LogReader) through(last uint64) LogReader {
	return func(ctx context.Context, after uint64, take func(body []byte) error) error {
		return r(ctx, after, func(body []byte) error {
			if replog.BodyIndex(body) > last {
				return replog.ErrGone
			}
			return take(body)
		})
	}
}
