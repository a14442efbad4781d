package metadata

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Any one node holds the upgrade, and a follower can finish it.
func TestUpgradeHold(t *testing.T) {
	t.Parallel()
	for _, holder := range []string{"meta-1", "meta-2", "n1"} {
		t.Run(holder, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) { checkUpgradeHeldBy(t, holder) })
		})
	}
}

func checkUpgradeHeldBy(t *testing.T, holder string) {
	configure := func(c *Config) {
		steady(steadyLease)(c)
		c.UpgradeHold = c.NodeID == holder
	}
	leader := &process{t: t, id: "meta-1", dir: t.TempDir(), addr: hosttest.Addr(t), config: configure}
	_, err := Restore(RestoreConfig{
		Dir: leader.dir, NodeID: leader.id, ClusterAddr: leader.addr, HTTPAddr: "127.0.0.1:1",
		AdminTokenFile: filepath.Join(leader.dir, "admin-token"), Backup: backupOf(t, 1, "n1"), Floor: 100, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	leader.start()
	t.Cleanup(leader.stop)
	leader.ready()
	follower := newProcessWith(t, "meta-2", configure, leader.addr)
	follower.ready()
	secret, err := os.ReadFile(leader.node.config.AdminTokenFile)
	if err != nil {
		t.Fatal(err)
	}
	client, err := adminapi.NewClient(follower.node.config.HTTPAddr, strings.TrimSpace(string(secret)), hosttest.Connect)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.FinishUpgrade(t.Context()); err == nil || !strings.Contains(err.Error(), "n1;") {
		t.Fatalf("finishing while n1 is down: %v", err)
	}

	data := newDataNode(t, "n1")
	data.report.UpgradeHold = holder == "n1"
	data.joins(leader)
	// Without a hold, the leader would raise the version within a second.
	period, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
	defer cancel()
	leader.until("held", func() bool {
		data.reports(leader)
		if period.Err() == nil {
			return false
		}
		found, err := client.Problems(t.Context())
		return err == nil && strings.Contains(fmt.Sprint(found.Problems), "the upgrade is held at format version 1")
	})
	leader.until("finished", func() bool {
		data.reports(leader)
		out, err := client.FinishUpgrade(t.Context())
		return err == nil && out.Cluster.FormatVersion == rpc.FormatNewest
	})
}
