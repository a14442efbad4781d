package admin

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// scheduleBackups stores a backup schedule, and makes data-2 a live node that can run it.
func (w *world) scheduleBackups() {
	w.t.Helper()
	w.must(&raftfsm.ScheduleBackups{Place: "/b", EveryMs: 3_600_000, KeepLast: 1})
	w.reports = []control.Report{{NodeReport: &atollpb.NodeReport{NodeId: "data-2", State: atollpb.NodeState_NODE_STATE_SERVING}, Live: true}}
}

// Fields that a schedule omits get defaults or keep their values. Requests about backups go to the data node that makes
// them.
func TestBackups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		w.must(&raftfsm.RegisterNode{NodeID: "data-2", Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", Version: "1", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest})
		if all, err := w.client.Backups(ctx); err != nil || all.Schedule != nil {
			t.Errorf("without a schedule: %+v, %v", all, err)
		}
		if _, err := w.client.RunBackup(ctx); err == nil {
			t.Error("a backup runs without a schedule")
		}
		for _, bad := range []adminapi.ScheduleBackups{{EveryMs: 3_600_000}, {Place: "nowhere"}, {Place: "s3://a:b@host/bucket"}, {Place: "/b", EveryMs: 1}} {
			if _, err := w.client.ScheduleBackups(ctx, bad); err == nil {
				t.Errorf("%+v was taken", bad)
			}
		}
		first, err := w.client.ScheduleBackups(ctx, adminapi.ScheduleBackups{Place: "/b", KeepDaily: new(0)})
		if s := first.Schedule; err != nil || s.EveryMs != backupEvery.Milliseconds() || s.KeepLast != backupKeepLast || s.KeepDaily != 0 || s.KeepWeekly != backupKeepWeekly {
			t.Fatalf("the first schedule is %+v, %v", s, err)
		}
		second, err := w.client.ScheduleBackups(ctx, adminapi.ScheduleBackups{KeepLast: 9})
		if s := second.Schedule; err != nil || s.Place != "/b" || s.KeepLast != 9 || s.KeepDaily != 0 {
			t.Errorf("then it is %+v, %v", s, err)
		}
		w.scheduleBackups()
		all, err := w.client.Backups(ctx)
		if err != nil || all.State.Node != "data-2" || len(all.Backups) != 1 || all.Backups[0].Index != 7 {
			t.Errorf("the backups are %+v, %v", all, err)
		}
		w.lost.err = status.Error(codes.NotFound, "there is no backup x")
		if _, err := w.client.ShowBackup(ctx, "x"); err == nil {
			t.Errorf("one that isn't there: %v", err)
		}
		if r := w.lost.backups; r.Name != "x" || r.Op != atollpb.BackupsOp_BACKUPS_OP_SHOW || r.ToNodeId != "data-2" {
			t.Errorf("asked %v", r)
		}
		if off, err := w.client.ScheduleBackups(ctx, adminapi.ScheduleBackups{Off: true}); err != nil || off.Schedule != nil {
			t.Errorf("after its end: %+v, %v", off, err)
		}
	})
}

// A destination is accepted only if all live data nodes see the same volume there and have the same key. A refusal
// leaves no marker file behind.
func TestBackupDestinationOnAllNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		for i, id := range []string{"a", "b", "down"} {
			w.must(&raftfsm.RegisterNode{NodeID: id, Incarnation: id, RESPAddr: id + ":1", ClusterAddr: id + ":2", Version: "1", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest})
			w.reports = append(w.reports, control.Report{NodeReport: &atollpb.NodeReport{NodeId: id}, Live: i < 2})
		}
		for _, c := range []struct {
			volumes, keys map[string]string // by node
			claimed       string            // the volume that already has the marker file
			refusal       string
		}{
			{volumes: map[string]string{"a": "empty"}, refusal: `"b" and "a" see different files`},
			{volumes: map[string]string{"a": "nfs"}, claimed: "nfs", refusal: `"b" and "a" see different files`},
			{keys: map[string]string{"a": "1234"}, refusal: "different backup keys (1234 and none)"},
			{volumes: map[string]string{"down": "empty"}},
			{refusal: "mount the right volume there"}, // the previous case has scheduled this destination
		} {
			claims := map[string]bool{c.claimed: c.claimed != ""}
			w.lost.place = func(r *atollpb.BackupsRequest) *atollpb.BackupsResponse {
				volume := c.volumes[r.ToNodeId]
				if r.Op != atollpb.BackupsOp_BACKUPS_OP_PROBE {
					claims[volume] = r.Op == atollpb.BackupsOp_BACKUPS_OP_CLAIM
				}
				return &atollpb.BackupsResponse{Unclaimed: !claims[volume], KeyId: c.keys[r.ToNodeId]}
			}
			_, err := w.client.ScheduleBackups(t.Context(), adminapi.ScheduleBackups{Place: "/b"})
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%+v: %v", c, err)
			}
			if claims[""] != (err == nil) || claims["empty"] {
				t.Errorf("%+v leaves the claims %v", c, claims)
			}
		}
	})
}
