package save

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// clockSkewMax is how far the clocks of two healthy primaries may differ.
const clockSkewMax = time.Minute

// errAfterTarget stops a read of the log at an entry that is later than the target time.
var errAfterTarget = errors.New("the entry is later than the target time")

// nextEntryError is errAfterTarget with the epoch of the first entry that a replay has left out.
type nextEntryError struct{ epoch uint64 }

func (nextEntryError) Error() string { return errAfterTarget.Error() }
func (nextEntryError) Unwrap() error { return errAfterTarget }

func ignoreAfterTarget(err error) error {
	if errors.Is(err, errAfterTarget) {
		return nil
	}
	return err
}

// replay calls take for the entries after a save, up to the target time ms in Unix milliseconds. Every point-in-time
// restore uses it, whether from the node's own log or from a backup. It returns errAfterTarget if the log continues
// past the target time. The error is nil if the log ends first: the caller must then know from elsewhere that no entry is
// missing, or report the time of the last entry in place of the target time.
//
// The simple rule is to stop at the first entry that is later than the target time. But entries carry the time of their
// primary's clock, and time can step back at a failover. Writes that the new primary acknowledged before the target
// time would then be left out. So the replay continues if a later epoch began at or before the target time. Two limits
// keep a badly wrong clock from affecting restores into other epochs:
//
//   - An epoch is ignored if it claims to have begun more than clockSkewMax before the save or the last replayed entry.
//     Its clock was behind, as after a boot without a time source, and it would otherwise pull in the entries that the
//     restore is meant to undo.
//   - The search ends once the epoch that contains the target time has run clockSkewMax past it, so it normally reads
//     one more minute of log. An epoch that begins after the target time doesn't end the search, because its clock may
//     have been ahead.
//
// If one primary's clock passed the target time twice, the replay stops at the first occurrence.
func (r LogReader) replay(ctx context.Context, save *manifest, ms int64, take func(e *replog.Entry) error) (ReplayEnd, error) {
	var e replog.Entry
	after := save.To
	end := ReplayEnd{targetMS: ms, lastMS: save.MadeMs, epoch: save.Epoch}
	for epochStart := uint64(0); ; {
		err := r(ctx, after, func(body []byte) error {
			if err := e.Decode(body); err != nil {
				return err
			}
			if e.Epoch != end.epoch && e.Kind != replog.KindEpoch { // Earlier releases could archive lost entries in place of an epoch's start.
				return fmt.Errorf("%w: before entry %d, it has writes that were lost at a change of primary", replog.ErrGone, e.Index)
			}
			if e.Index > epochStart && e.TimeMS > ms {
				return nextEntryError{epoch: e.Epoch}
			}
			after = e.Index
			end.lastMS = e.TimeMS
			end.epoch = e.Epoch
			return take(&e)
		})
		next, ok := errors.AsType[nextEntryError](err)
		if !ok {
			return end, err
		}
		epochStart, err = r.epochBegunBetween(ctx, after, end.lastMS-clockSkewMax.Milliseconds(), ms)
		if err != nil {
			return end, err
		}
		if epochStart == 0 {
			end.nextEpoch = next.epoch
			return end, errAfterTarget
		}
	}
}

// epochBegunBetween searches the entries after the given index for the first epoch start with a time between fromMS and
// toMS. It returns that entry's index, or 0 if there is none. The search stops once an epoch that began by toMS has run
// clockSkewMax past toMS.
func (r LogReader) epochBegunBetween(ctx context.Context, after uint64, fromMS, toMS int64) (index uint64, err error) {
	var e replog.Entry
	beganLater := false // Whether the epoch being read began after toMS.
	err = r(ctx, after, func(body []byte) error {
		if err := e.Decode(body); err != nil {
			return err
		}
		if e.Kind == replog.KindEpoch {
			if fromMS <= e.TimeMS && e.TimeMS <= toMS {
				index = e.Index
				return errAfterTarget
			}
			beganLater = e.TimeMS > toMS
		}
		if !beganLater && e.TimeMS-clockSkewMax.Milliseconds() > toMS {
			return errAfterTarget
		}
		return nil
	})
	if errors.Is(err, replog.ErrGone) { // A gap in the log after the target time doesn't affect the restore.
		return 0, nil
	}
	return index, ignoreAfterTarget(err)
}
