package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The target's primary carries out a restore from another group. That group's backups stand in only while it is down.
func TestRestoreAcrossGroups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			format  uint64
			source  codes.Code // The answer of the source's primary.
			backups bool
			asked   string
			refusal string
		}{
			"from the primary":     {4, codes.OK, true, "n1 CHECK 1 false, p2 CHECK 1 false, p2 BEGIN 1 false", ""},
			"from the backups":     {4, codes.Unavailable, true, "n1 CHECK 1 false, p2 CHECK 1 true, p2 BEGIN 1 true", ""},
			"down without backups": {4, codes.Unavailable, false, "n1 CHECK 1 false", "the source says no"},
			"outside the window":   {4, codes.OutOfRange, true, "n1 CHECK 1 false", "the source says no"},
			"during an upgrade":    {3, codes.OK, true, "", "upgrade all nodes"},
		} {
			w := newWorldOf(t, c.format)
			w.addMoveTarget()
			w.must(&raftfsm.CreateNamespace{Name: "acme"})
			w.must(&raftfsm.RestoreNamespace{Source: "acme", Name: "far", Group: 2})
			if c.backups {
				w.must(&raftfsm.ScheduleBackups{Place: "/b", EveryMs: 3_600_000, KeepLast: 1})
			}
			var asked []string
			w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
				asked = append(asked, fmt.Sprintf("%s %s %d %t", r.ToNodeId, strings.TrimPrefix(r.Op.String(), "RESTORE_OP_"), r.SourceGroup, r.SourceBackups))
				if r.ToNodeId == "n1" && c.source != codes.OK {
					return nil, status.Error(c.source, "the source says no")
				}
				return &atollpb.RestoreResponse{State: atollpb.RestoreState_RESTORE_STATE_RUNNING}, nil
			}
			at := time.UnixMilli(w.State().NamespaceByName("far").CreatedMs + 1)
			_, err := w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{At: &at, Into: "far"})
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) || strings.Join(asked, ", ") != c.asked {
				t.Errorf("%s: %v, after the requests %q", name, err, asked)
			}
		}
	})
}

// The primary finds the source by its name. If two namespaces swap their names while a restore is being checked, the
// target must not get the other's data.
func TestRestoreAcrossRename(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.addMoveTarget()
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		w.must(&raftfsm.CreateNamespace{Name: "other"})
		acme, other := w.State().NamespaceByName("acme"), w.State().NamespaceByName("other")
		var begun *atollpb.RestoreRequest
		w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			if begun = r; r.Op == atollpb.RestoreOp_RESTORE_OP_CHECK {
				w.must(&raftfsm.UpdateNamespace{ID: acme.Id, Name: "renamed"})
				w.must(&raftfsm.UpdateNamespace{ID: other.Id, Name: "acme"})
			}
			return &atollpb.RestoreResponse{State: atollpb.RestoreState_RESTORE_STATE_RUNNING}, nil
		}
		_, err := w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{At: new(time.UnixMilli(other.CreatedMs + 1))})
		if err != nil || begun.Source != "renamed" || begun.TargetId != acme.Id {
			t.Errorf("the restore began with %v, %v", begun, err)
		}
	})
}
