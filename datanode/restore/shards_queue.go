package restore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A part of an owner's restore retries while a group that it needs is busy. It occupies no runner between attempts, but its
// coordinator does, so two coordinators could wait for each other. The wound-wait rule prevents that: a part interrupts the
// coordinator of a younger restore, which starts over later. Each attempt also keeps younger restores in the queue, so that
// they can't starve the part.

// partRetryMax bounds the random delay between attempts. It must be well below operatorBeginWait.
const partRetryMax = 500 * time.Millisecond

// errGroupBusy makes a part of an owner's restore retry. errors.Is also recognizes it in another node's reply.
var errGroupBusy = status.Error(codes.Aborted, "the group is busy with another restore")

func isOwnerPart(r *atollpb.RestoreRequest) bool { return r.GetByOwner() && r.GetPart() != nil }

// partID returns the ID that the restore's parts carry. The IDs of older restores sort first.
func (s *restoreStatus) partID() string {
	r := s.get()
	return fmt.Sprintf("%016d-%s", r.GetBeganMs(), r.GetId())
}

// yieldToPart gives a part precedence over the queue, if its restore is older. The runner must be locked.
func (j *Jobs) yieldToPart(part *atollpb.RestoreRequest) {
	first := slices.IndexFunc(j.owners.entries, func(e *ownerRestore) bool { return !e.ended() })
	if first < 0 || j.owners.entries[first].status.partID() <= part.GetId() {
		return
	}
	j.holdOwnerQueue()
	if e := j.owners.entries[first]; e.state() == atollpb.RestoreState_RESTORE_STATE_RUNNING && len(e.request.GetSources()) > 0 {
		j.runner.Cancel(errInterrupted)
	}
}

// runPartWithRetries repeats an owner's part for as long as other restores block or interrupt it.
func (p *participant) runPartWithRetries(r *atollpb.RestoreRequest, report func(*atollpb.RestoreResponse) error) error {
	for {
		err := p.runPart(r, report)
		if blocked := errors.Is(err, errGroupBusy) || errors.Is(err, errInterrupted); !blocked || !r.GetByOwner() {
			return err
		}
		select {
		case <-time.After(rand.N(partRetryMax)):
		case <-p.ctx.Done():
			return err
		}
		if err := report(new(atollpb.RestoreResponse)); err != nil { // The coordinator checks that the restore is still allowed.
			return err
		}
	}
}
