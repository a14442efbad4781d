package restore

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The second of two groups has a full disk at one step. Only a failed commit may have changed the target.
func TestGroupFailsAtEachStep(t *testing.T) {
	view := viewOf(t, &atollpb.Namespace{Id: target, Name: "shop", Placement: &atollpb.Placement{State: placement.Unused}, Shards: []*atollpb.Shard{
		{Id: 100, LastSlot: 8191}, {Id: 101, FirstSlot: 8192, LastSlot: 16383, Placement: &atollpb.Placement{Owner: 2}},
	}})
	for failing, want := range map[atollpb.RestoreOp]string{
		atollpb.RestoreOp_RESTORE_OP_BEGIN:  "was not changed",
		atollpb.RestoreOp_RESTORE_OP_CHECK:  "was not changed",
		atollpb.RestoreOp_RESTORE_OP_COMMIT: "only some shards",
	} {
		r := &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_BEGIN, Sources: []*atollpb.RestoreSource{{Shard: source, LastSlot: 16383, Group: 1}}}
		o := &restoreJob{store: storetest.Open(t), status: new(restoreStatus), view: view, request: r, target: view.Namespace(target)}
		c := o.planParts(func(group uint32) stepFunc {
			return func(r *atollpb.RestoreRequest, _ func(*atollpb.RestoreResponse) error) error {
				if group == 2 && r.GetOp() == failing {
					return store.ErrDiskFull
				}
				return nil
			}
		})
		err := c.stage(func(error) {})
		if err == nil {
			err = c.commit()
		}
		if effect := describeEffect(o.status.get(), err); err == nil || !strings.Contains(err.Error(), "group 2") || !strings.Contains(effect, want) {
			t.Errorf("%v: %s: %v", failing, effect, err)
		}
	}
}
