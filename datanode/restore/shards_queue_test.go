package restore

import (
	"context"
	"errors"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// This group coordinates the restore of namespace 1, and has that of 2 queued, when a part of the restore of 3 arrives.
func TestOwnerPartWaitsForOlderRestoresOnly(t *testing.T) {
	for id, order := range map[string][]uint64{"0-older": {3, 1, 2}, "9-younger": {2, 3}} {
		t.Run(id, func(t *testing.T) {
			q := newQueueTest(t)
			const begin = atollpb.RestoreOp_RESTORE_OP_BEGIN
			all := &atollpb.RestoreSource{LastSlot: 16383, Group: 1}
			whole := &atollpb.RestoreRequest{Op: begin, TargetId: 1, AtMs: 1, ByOwner: true, TokenId: "owner1", Sources: []*atollpb.RestoreSource{all}}
			if _, err := q.jobs.HandleRequest(t.Context(), q.store, whole); err != nil {
				t.Fatal(err)
			}
			q.expectStart(1)
			q.begin(2, true)
			p := newParticipant(t.Context(), q.jobs, q.store)
			defer p.close()
			waiting, reported := context.WithCancel(t.Context())
			defer reported()
			result := make(chan error, 1)
			go func() {
				defer q.jobs.resumeOwnerQueue()
				part := &atollpb.RestoreRequest{Op: begin, Id: id, TargetId: 3, AtMs: 3, ByOwner: true, Part: all}
				result <- p.step(part, func(*atollpb.RestoreResponse) error { reported(); return nil })
			}()
			select {
			case err := <-result:
				t.Fatalf("the part didn't wait: %v", err)
			case <-waiting.Done():
			}
			if id == "9-younger" {
				q.fail <- errBucket
			}
			for _, namespace := range order {
				q.expectStart(namespace)
				q.fail <- errBucket
			}
			if err := <-result; !errors.Is(err, errBucket) {
				t.Fatal(err)
			}
		})
	}
}
