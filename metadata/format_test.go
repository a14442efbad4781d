package metadata

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// backupOf returns a backup of a cluster of a format version, which has the given data nodes.
func backupOf(t *testing.T, format uint64, nodes ...string) *bytes.Buffer {
	t.Helper()
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	hash := bytes.Repeat([]byte{1}, raftfsm.HashBytes)
	commands := []raftfsm.Command{&raftfsm.InitCluster{
		ClusterID: "c1", MetadataHistoryID: "h1", TokenKey: hash, FormatVersion: format,
		AdminToken:   raftfsm.NewToken{ID: "admin", Hash: hash, Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "lost", Incarnation: "i", ClusterAddr: "127.0.0.1:1"},
	}}
	for _, id := range nodes {
		commands = append(commands, &raftfsm.RegisterNode{NodeID: id, Incarnation: "i1", RESPAddr: id + ":6379", ClusterAddr: id + ":7379", NewHistoryID: "d1"})
	}
	for i, c := range commands {
		data, err := fsm.Encode(raftfsm.Proposal{Command: c})
		if err != nil {
			t.Fatal(err)
		}
		if out, err := fsm.Apply(uint64(i+1), data); err != nil || out.Err() != nil {
			t.Fatal(err, out.Err())
		}
	}
	var b bytes.Buffer
	if err := fsm.State().WriteSnapshot(&b); err != nil {
		t.Fatal(err)
	}
	return &b
}

// TestFormatIsRaised restores the backup of an earlier release, whose data nodes then come back one after the other.
func TestFormatIsRaised(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		p := &process{t: t, id: "meta-1", dir: t.TempDir(), addr: hosttest.Addr(t), config: fast}
		_, err := Restore(RestoreConfig{
			Dir: p.dir, NodeID: p.id, ClusterAddr: p.addr, HTTPAddr: "127.0.0.1:1",
			AdminTokenFile: filepath.Join(p.dir, "admin-token"), Backup: backupOf(t, 1, "n1", "n2"), Floor: 100, Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		p.start()
		t.Cleanup(p.stop)
		p.ready()
		behind := func(want string, live ...*dataNode) {
			t.Helper()
			p.until("waiting for "+want, func() bool {
				for _, d := range live {
					d.reports(p)
				}
				list, err := p.node.control.Behind(t.Context())
				var names []string
				for _, b := range list {
					names = append(names, fmt.Sprint(b.NodeID, " ", b.Format))
				}
				return err == nil && strings.Join(names, ", ") == want
			})
			if got := p.node.consensus.State().Format(); got != 1 {
				t.Fatalf("format version %d, while %s is behind", got, want)
			}
		}
		behind("n1 0, n2 0")
		old, upgraded := newDataNode(t, "n1"), newDataNode(t, "n2")
		old.join.FormatVersion, old.report.FormatVersion = 0, 0
		old.joins(p)
		upgraded.joins(p)
		behind("n1 1", old, upgraded)
		behind("n1 1, n2 0", old) // a node that is down may come back with any release
		old.report.FormatVersion = rpc.FormatNewest
		p.until("raised", func() bool {
			upgraded.reports(p)
			old.reports(p)
			return p.node.consensus.State().Format() == rpc.FormatNewest
		})
		old.report.FormatVersion = 0
		if _, err := p.metadata().Report(t.Context(), &atollpb.ReportRequest{ClusterId: old.cluster, Report: old.report}); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("an earlier program reports: %v", err)
		}

		_, err = p.metadata().Join(t.Context(), old.join)
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), fmt.Sprint("reads format versions up to 1, and the cluster has version ", rpc.FormatNewest)) {
			t.Errorf("an earlier program joins: %v", err)
		}
		upgraded.joins(p)
		voter := &atollpb.AddVoterRequest{NodeId: "meta-2", Incarnation: "i", ClusterAddr: "127.0.0.1:2", WireVersion: rpc.WireVersion}
		_, err = p.node.consensus.HandleAddVoter(t.Context(), voter)
		if status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), "reads format versions up to 1") {
			t.Errorf("an earlier metadata node joins: %v", err)
		}
		voter.FormatVersion = rpc.FormatNewest
		if _, err = p.node.consensus.HandleAddVoter(t.Context(), voter); err != nil {
			t.Error(err)
		}
		if list, err := p.node.control.Behind(t.Context()); err != nil || len(list) > 0 {
			t.Errorf("behind: %v, %v", list, err)
		}
	})
}
