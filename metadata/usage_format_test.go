package metadata

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A node that may return to the last release stores nothing that this release doesn't know.
func TestPastUsageIsNotStoredBeforeFormat5(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		p := &process{t: t, id: "meta-1", dir: t.TempDir(), addr: hosttest.Addr(t), config: fast}
		_, err := Restore(RestoreConfig{
			Dir: p.dir, NodeID: p.id, ClusterAddr: p.addr, HTTPAddr: "127.0.0.1:1",
			AdminTokenFile: filepath.Join(p.dir, "admin-token"), Backup: backupOf(t, 1, "n1", "down"), Floor: 100, Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		p.start()
		t.Cleanup(p.stop)
		p.ready()
		d := newDataNode(t, "n1")
		d.joins(p)
		d.report.ActivityMs = 1000
		d.reports(p)
		series, err := p.node.control.UsageSeries(t.Context(), &atollpb.UsageQuery{})
		if !strings.Contains(strings.Join(series.GetWarnings(), ""), "format version 5") {
			t.Errorf("the past usage is %v, %v", series, err)
		}
		p.stop()
		if _, err := os.Stat(filepath.Join(p.dir, consensus.UsageHistoryDir)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the past usage has a directory: %v", err)
		}
	})
}
