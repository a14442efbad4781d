package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// queueTest runs restores that stay in their first step, the download of a backup, until the test makes them fail.
// A restore's point in time, in milliseconds, is the id of its namespace.
type queueTest struct {
	*testing.T
	jobs     *Jobs
	store    *store.Store
	views    *tenant.Views
	revision uint64
	people   map[uint64]string // The callers that are not tokens, by namespace.
	started  chan uint64
	fail     chan error
}

const queueNamespaces = ownerQueueMax + ownerEndedMax + 2

func newQueueTest(t *testing.T) *queueTest {
	views := tenanttest.OpenViews(t)
	q := &queueTest{T: t, store: storetest.Open(t), views: views, started: make(chan uint64, queueNamespaces), fail: make(chan error)}
	q.install(func(*atollpb.ViewFrame) {})
	q.jobs = New(Config{
		Past:    func(context.Context, time.Time) (*save.PointInTime, error) { return nil, save.ErrNotRestorable },
		Backups: q, Views: views, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(func() {
		q.jobs.Close()
	})
	return q
}

// install installs a new view, in which namespace i is at index i-1.
func (q *queueTest) install(change func(*atollpb.ViewFrame)) {
	q.revision++
	frame := &atollpb.ViewFrame{
		Full: true, Last: true, Revision: q.revision, Groups: []*atollpb.Group{{Id: 1, Epoch: 1}},
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 10_000, FormatVersion: 4},
	}
	for id := range uint64(queueNamespaces) {
		frame.Tokens = append(frame.Tokens, &atollpb.Token{Id: fmt.Sprint("owner", id+1), NamespaceId: id + 1, Hash: []byte{byte(id), byte(id >> 8)}, Role: atollpb.Role_ROLE_OWNER})
		frame.Namespaces = append(frame.Namespaces, &atollpb.Namespace{Id: id + 1, Name: fmt.Sprint("n", id+1), State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
	}
	change(frame)
	tenanttest.Install(q.T, q.views, frame)
}

func (q *queueTest) HasBackupBefore(context.Context, uint32, time.Time) (bool, error) {
	return true, nil
}

func (q *queueTest) FetchPointInTime(ctx context.Context, _ uint32, at time.Time, _ func(done, total uint64)) (*save.PointInTime, error) {
	q.started <- uint64(at.UnixMilli())
	select {
	case err := <-q.fail:
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (q *queueTest) send(op atollpb.RestoreOp, namespace uint64, byOwner bool, id string) (*atollpb.RestoreResponse, error) {
	return q.jobs.HandleRequest(q.Context(), q.store, &atollpb.RestoreRequest{
		Op: op, Source: fmt.Sprint("n", namespace), TargetId: namespace, AtMs: int64(namespace), ByOwner: byOwner, Id: id, TokenId: cmp.Or(q.people[namespace], fmt.Sprint("owner", namespace)),
	})
}

func (q *queueTest) begin(namespace uint64, byOwner bool) *atollpb.RestoreResponse {
	q.Helper()
	r, err := q.send(atollpb.RestoreOp_RESTORE_OP_BEGIN, namespace, byOwner, "")
	if err != nil {
		q.Fatalf("the restore of %d: %v", namespace, err)
	}
	return r
}

// expectStart waits for the next restore to start.
func (q *queueTest) expectStart(namespace uint64) {
	q.Helper()
	select {
	case got := <-q.started:
		if got != namespace {
			q.Fatalf("the restore of %d has started, want that of %d", got, namespace)
		}
	case <-time.After(time.Minute):
		q.Fatalf("the restore of %d has not started", namespace)
	}
}

// expectState checks what a namespace's owner sees.
func (q *queueTest) expectState(namespace uint64, state atollpb.RestoreState, why string) {
	q.Helper()
	r, err := q.send(atollpb.RestoreOp_RESTORE_OP_SHOW, namespace, true, "")
	if err != nil || r.GetId() != "" || len(r.GetOfOwners()) != 1 || r.OfOwners[0].GetState() != state || !strings.Contains(r.OfOwners[0].GetWhy(), why) {
		q.Fatalf("the owner of %d sees %v, %v; want %v with %q", namespace, r, err, state, why)
	}
}

const (
	queued = atollpb.RestoreState_RESTORE_STATE_QUEUED
	failed = atollpb.RestoreState_RESTORE_STATE_FAILED
)

var errBucket = errors.New("s3://secret-bucket is down")

func TestOperatorDoesNotWaitForOwners(t *testing.T) {
	q := newQueueTest(t)
	for namespace := range uint64(3) {
		q.begin(namespace+1, true)
	}
	q.expectStart(1)
	future := &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_CHECK, AtMs: 1 << 50}
	if _, err := q.jobs.HandleRequest(t.Context(), q.store, future); status.Code(err) != codes.OutOfRange || len(q.started) > 0 {
		t.Fatalf("a time in the future: %v", err)
	}
	q.expectState(1, atollpb.RestoreState_RESTORE_STATE_RUNNING, "")
	if _, err := q.send(atollpb.RestoreOp_RESTORE_OP_CHECK, 3, false, ""); err != nil {
		t.Fatal(err)
	}
	if r := q.begin(3, false); r.GetState() != atollpb.RestoreState_RESTORE_STATE_RUNNING {
		t.Fatalf("the operator's restore is %v", r)
	}
	q.expectStart(3)
	q.expectState(1, queued, "")
	q.expectState(3, failed, "an operator has begun another restore")
	if _, err := q.send(atollpb.RestoreOp_RESTORE_OP_BEGIN, 4, false, ""); status.Code(err) != codes.Aborted {
		t.Errorf("a second operator's restore: %v", err)
	}
	if _, err := q.send(atollpb.RestoreOp_RESTORE_OP_BEGIN, 3, true, ""); !errors.Is(err, errSuperseded) {
		t.Errorf("an owner's restore over the operator's: %v", err)
	}
	q.begin(4, true)
	for _, next := range []uint64{1, 2, 4} { // The interrupted restore has kept its place.
		q.fail <- errBucket
		q.expectStart(next)
	}

	q.expectState(1, failed, "the namespace was not changed: the server could not carry out the restore")
	all, _ := q.send(atollpb.RestoreOp_RESTORE_OP_SHOW, 0, false, "")
	if len(all.GetOfOwners()) != 4 || !strings.Contains(all.OfOwners[0].GetWhy(), errBucket.Error()) {
		t.Errorf("the operator sees %v", all)
	}
}

func TestP9OwnersQueueIsBounded(t *testing.T) {
	q := newQueueTest(t)
	for namespace := range uint64(ownerQueueMax) {
		q.begin(namespace+1, true)
	}
	for namespace, want := range map[uint64]string{2: "already queued or running", ownerQueueMax + 1: "queue of restores is full"} {
		for _, op := range []atollpb.RestoreOp{atollpb.RestoreOp_RESTORE_OP_CHECK, atollpb.RestoreOp_RESTORE_OP_BEGIN} {
			if _, err := q.send(op, namespace, true, ""); status.Code(err) != codes.Aborted || !strings.Contains(err.Error(), want) {
				t.Errorf("%v of %d: %v", op, namespace, err)
			}
		}
	}
	q.expectStart(1)
	for namespace := uint64(ownerQueueMax + 1); namespace <= queueNamespaces; namespace++ {
		q.fail <- errBucket
		q.expectStart(namespace - ownerQueueMax + 1)
		q.begin(namespace, true)
	}
	if all, _ := q.send(atollpb.RestoreOp_RESTORE_OP_SHOW, 0, false, ""); len(all.GetOfOwners()) != ownerQueueMax+ownerEndedMax {
		t.Errorf("%d restores are remembered", len(all.GetOfOwners()))
	}
}

func TestP9OwnersRestoresHaveARate(t *testing.T) {
	q := newQueueTest(t)
	for other := range uint64(ownerRestoreBurst) {
		q.begin(1, true)
		q.expectStart(1)
		q.begin(other+2, true)
		q.fail <- errBucket
		q.expectStart(other + 2) // So the first has ended.
		q.fail <- errBucket
	}
	if _, err := q.send(atollpb.RestoreOp_RESTORE_OP_BEGIN, 1, true, ""); err == nil || !strings.Contains(err.Error(), "once an hour") {
		t.Errorf("one restore too many: %v", err)
	}
}

func TestP6OwnerStopsOnlyItsOwnRestore(t *testing.T) {
	q := newQueueTest(t)
	operators, first, second := q.begin(9, false), q.begin(1, true), q.begin(2, true)
	q.begin(3, true)
	q.expectStart(9)
	for _, id := range []string{operators.GetId(), first.GetId()} {
		if _, err := q.send(atollpb.RestoreOp_RESTORE_OP_STOP, 2, true, id); status.Code(err) != codes.NotFound {
			t.Errorf("stopping another's restore: %v", err)
		}
	}
	q.fail <- errBucket
	q.expectStart(1)
	for _, r := range []*atollpb.RestoreResponse{second, first} {
		if _, err := q.send(atollpb.RestoreOp_RESTORE_OP_STOP, r.GetTargetId(), true, r.GetId()); err != nil {
			t.Fatal(err)
		}
	}
	q.expectStart(3)
	q.expectState(1, failed, "was stopped")
	q.expectState(2, failed, "was stopped")
}

func TestQueuedRestoreOfAPersonIsCheckedAgain(t *testing.T) {
	withRules := func(f *atollpb.ViewFrame) {
		shop, blog := []*atollpb.Label{{Key: "team", Value: "shop"}}, []*atollpb.Label{{Key: "team", Value: "blog"}}
		f.Namespaces[1].Labels = shop
		f.Cluster.SignInRules = []*atollpb.SignInRule{
			{Name: "a", Role: atollpb.Role_ROLE_OWNER, NamespaceLabels: shop, ModifiedRevision: 1},
			{Name: "b", Role: atollpb.Role_ROLE_OWNER, NamespaceLabels: blog, ModifiedRevision: 2},
			{Name: "c", Role: atollpb.Role_ROLE_READ_ONLY, NamespaceLabels: shop, ModifiedRevision: 3},
		}
	}
	for _, tt := range []struct {
		change func(*atollpb.ViewFrame)
		starts uint64
	}{
		{func(f *atollpb.ViewFrame) { f.Cluster.SignInRules = f.Cluster.SignInRules[:1] }, 2},
		{func(f *atollpb.ViewFrame) { f.Cluster.SignInRules = f.Cluster.SignInRules[1:] }, 3},
		{func(f *atollpb.ViewFrame) { f.Cluster.SignInRules[0].ModifiedRevision = 4 }, 3},
		{func(f *atollpb.ViewFrame) { f.Namespaces[1].Labels = nil }, 3},
	} {
		q := newQueueTest(t)
		q.people = map[uint64]string{2: "user:ada"}
		q.install(withRules)
		q.begin(9, false)
		q.begin(2, true)
		q.expectStart(9)
		q.install(func(f *atollpb.ViewFrame) { withRules(f); tt.change(f) })
		q.begin(3, true)
		q.fail <- errBucket
		if q.expectStart(tt.starts); tt.starts != 2 {
			q.expectState(2, failed, "a sign-in rule")
		}
	}
}

func TestQueuedRestoreOfARevokedPersonStops(t *testing.T) {
	withRule := func(f *atollpb.ViewFrame) {
		shop := []*atollpb.Label{{Key: "team", Value: "shop"}}
		f.Namespaces[1].Labels, f.Namespaces[2].Labels = shop, shop
		f.Cluster.SignInRules = []*atollpb.SignInRule{{Name: "a", Role: atollpb.Role_ROLE_OWNER, NamespaceLabels: shop, ModifiedRevision: 1}}
		f.Cluster.PersonRevocations = []*atollpb.PersonRevocation{{Names: []string{"bob"}, Revision: 1}} // Bob has signed in again since.
	}
	q := newQueueTest(t)
	q.people = map[uint64]string{2: "user:ada", 3: "user:bob"}
	q.install(withRule)
	q.begin(9, false)
	q.begin(2, true)
	q.begin(3, true)
	q.expectStart(9)
	q.install(func(f *atollpb.ViewFrame) {
		withRule(f)
		f.Cluster.PersonRevocations = append(f.Cluster.PersonRevocations, &atollpb.PersonRevocation{Names: []string{"ada"}, Revision: f.Revision})
	})
	q.fail <- errBucket
	q.expectStart(3)
	q.expectState(2, failed, "was revoked")
}

func TestQueuedRestoreIsCheckedAgain(t *testing.T) {
	for want, change := range map[string]func(*atollpb.ViewFrame){
		"is read-only":        func(f *atollpb.ViewFrame) { f.Namespaces[0].ReadOnly = true },
		"is suspended":        func(f *atollpb.ViewFrame) { f.Namespaces[0].Suspended = true },
		"is being moved":      func(f *atollpb.ViewFrame) { f.Namespaces[0].Placement = &atollpb.Placement{Owner: 2} },
		"was revoked":         func(f *atollpb.ViewFrame) { f.Tokens = f.Tokens[1:] },
		"primary has changed": func(f *atollpb.ViewFrame) { f.Groups[0].Epoch++ },
	} {
		q := newQueueTest(t)
		q.begin(9, false)
		q.begin(1, true)
		q.expectStart(9)
		q.install(change)
		q.begin(2, true)
		q.fail <- errBucket
		q.expectStart(2)
		q.expectState(1, failed, want)
	}
}

// The name of an owner's namespace may have passed to another tenant while the restore was queued.
func TestP6OwnerRestoresOnlyItsOwnData(t *testing.T) {
	view := viewOf(t, &atollpb.Namespace{Id: source, Name: "shop", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
	o := &restoreJob{view: view, request: &atollpb.RestoreRequest{Source: "shop", TargetId: target, ByOwner: true}, at: time.UnixMilli(1)}
	if id, err := o.sourceID(view); id != target || err != nil {
		t.Errorf("the source is %d, %v", id, err)
	}
}
