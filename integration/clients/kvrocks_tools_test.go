package clients

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// awaitInfo waits until each of the patterns, which spaces separate, matches a whole line of INFO.
func awaitInfo(p *cluster.Process, token, section, patterns string) (info string) {
	p.T.Helper()
	p.RetryUntil("showing "+patterns, func(ctx context.Context) error {
		reply, err := p.Do(ctx, token, "INFO", section)
		if err != nil {
			return err
		}
		info = fmt.Sprint(reply)
		for pattern := range strings.FieldsSeq(patterns) {
			if !regexp.MustCompile(`(?m)^` + pattern + `\r$`).MatchString(info) {
				return fmt.Errorf("INFO %s has no %s", section, pattern)
			}
		}
		return nil
	})
	return info
}

// INFO has the fields that kvrocks_exporter reads. A tenant sees none that depend on other tenants (P6).
func TestInfoFieldsOfKvrocks(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	s := cluster.StartServer(t)
	const token = "the-secret-of-the-shop"
	s.MustCLI("ns", "create", "shop", "--shards", "4", "--limit", "bytes=1MiB", "--secret", token)
	other := s.CreateNamespace("other")
	_, err := s.Do(t.Context(), token, "MSET", "a", strings.Repeat("v", 2000), "b", strings.Repeat("v", 2000))
	cluster.Must(t, err)
	s.StartDataNode().WaitReady()
	monitor := s.Redis(token)
	defer monitor.Close()
	cluster.Must(t, monitor.Do(t.Context(), "MONITOR").Err())

	const ofNode = `sequence:[1-9]\d* disk_capacity:[1-9]\d* used_disk_size:[1-9]\d* used_disk_percent:[\d.]+% sync_full:[1-9] sync_partial_ok:[1-9] sync_partial_err:0
		block_cache_usage:\d+ block_cache_hit:\d+ block_cache_miss:\d+ estimate_keys.metadata.:2 cur_mem_tables:\d+ num_immutable_tables:0 snapshots:\d+
		num_running_compactions:\d+ num_background_errors:0 flush_count:\d+ compaction_count:\d+ is_bgsaving:no`
	awaitInfo(s, s.AdminToken(), "all", ofNode+` used_db_size:[1-9]\d* max_db_size:0 monitor_clients:1`)
	awaitInfo(s, token, "disk", `used_db_size:4\d\d\d max_db_size:1048576`)
	awaitInfo(s, token, "clients", `monitor_clients:1`)
	info := awaitInfo(s, other, "all", `used_db_size:0 max_db_size:0 monitor_clients:0`)
	for pattern := range strings.FieldsSeq(ofNode) {
		if name, _, _ := strings.Cut(pattern, ":"); regexp.MustCompile(name).MatchString(info) {
			t.Errorf("a tenant sees %s", name)
		}
	}
}

// Each command in the reference's table of substitutes fails with advice.
func TestKvrocksCommandsNameSubstitutes(t *testing.T) {
	t.Parallel()
	s := cluster.StartServer(t)
	_, table, _ := strings.Cut(cluster.ReadText("../../docs/reference/kvrocks.md"), "## What to use instead")
	commands := []string{"REPLICAOF"}
	for _, cell := range regexp.MustCompile(`(?m)^\|[^|]+`).FindAllString(table, -1) {
		commands = append(commands, regexp.MustCompile(`[A-Z_][A-Z_. -]+`).FindAllString(cell, -1)...)
	}
	if len(commands) < 20 {
		t.Fatalf("found only %q", commands)
	}
	host, port, err := net.SplitHostPort(s.HTTPAddr) // It belongs to this test, and is no node's client address.
	cluster.Must(t, err)
	for _, command := range commands {
		switch command {
		case "MOVEX", "DBSIZE SCAN", "PSYNC", "CLUSTER RESET": // These have replies of their own.
			continue
		}
		var args []any
		for word := range strings.FieldsSeq(command + " " + host + " " + port) {
			args = append(args, word)
		}
		if _, err := s.Do(t.Context(), s.AdminToken(), args...); err == nil || !strings.Contains(err.Error(), " use ") {
			t.Errorf("%s: %v", command, err)
		}
	}
}
