package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// With one of two data nodes dead, replicated writes are refused, and every status output reports it.
func TestStatusOfRefusedWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		s := cluster.StartServer(t, "--node-id", "one", "--metrics-addr", metrics)
		s.DisableFailover()
		replica := s.StartDataNode("--node-id", "two")
		orders, cache := s.CreateReplicated("orders"), s.CreateNamespace("cache")
		s.AwaitOutput(`two +replica +serving +yes`, "group", "status")
		replica.Kill()
		client := cluster.OpenSession(t, s, orders)
		client.Await("WRITABLE", "-NOREPLICAS")
		client.Expect("SET k v", "-NOREPLICAS")
		if out, stderr, err := healthOf(s, "--writes"); err == nil || !strings.Contains(stderr, "NOREPLICAS") {
			t.Errorf("health --writes: %v, %q, %q", err, out, stderr)
		}
		s.RequireReplies(cache, "WRITABLE", "OK")
		s.AwaitOutput(`two +replica +silent +no `, "group", "status")
		s.AwaitOutput(`(?m)^1 +one +two +1 +off$`, "status")
		s.AwaitOutput(`^CRITICAL: \d problems\n- replicated_writes_refused \(critical\) group 1: writes to orders are refused`, "status")
		s.AwaitStatusProblem(`node_down \(warning\) node two`)
		s.WantMetric(metrics, `atoll_problems\{code="node_down",severity="warning"\} 1`)
		var doc struct {
			adminapi.Diagnosis
			Nodes []adminapi.Node
		}
		cluster.Must(t, json.Unmarshal([]byte(s.MustCLI("status", "-o", "json")), &doc))
		if doc.Verdict != adminapi.SeverityCritical || len(doc.Nodes) != 2 {
			t.Errorf("programs see %+v", doc)
		}
		_, stderr, err := s.CLI("status", "--check", "--ignore", "node_down")
		if cluster.ExitCode(err) != 1 || strings.Contains(stderr, "node_down") || !strings.Contains(stderr, "failover_off") {
			t.Errorf("status --check: %v, %q", err, stderr)
		}

		s.MustCLI("group", "update", "1", "--min-insync", "1", "--wait", "0s")
		s.AwaitStatusProblem(`min_insync_low \(warning\) group 1`)
		replica.Restart()
		s.UpdateGroup(adminapi.UpdateGroup{MinInSync: 2, Failover: new(true)})
		s.AwaitHealthy()
	})
}

func TestStatusOfMetadataNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		others := s.JoinVoters(3)[1:]
		others[0].AwaitHealthy()
		others[1].Kill()
		for _, p := range []*cluster.Process{s, others[0]} { // A follower reports the same as the leader.
			p.AwaitStatusProblem(`metadata_node_down \(warning\) metadata node m2`)
		}
		others[0].Kill()
		s.RetryUntil("without a leader", func(context.Context) error {
			out, stderr, err := s.CLI("status")
			if err == nil || !strings.HasPrefix(out, "CRITICAL: 1 problem\n- no_metadata_leader") {
				return fmt.Errorf("%v: %s%s", err, out, stderr)
			}
			return nil
		})
	})
}

func TestStatusOfTenants(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s, ctx := cluster.StartServer(t), t.Context()
		full, large, moved := s.CreateNamespace("full"), s.CreateNamespace("large"), s.CreateNamespace("moved")
		s.MustCLI("ns", "update", "full", "--limit", "keys=2")
		s.MustCLI("ns", "update", "large", "--limit", "bytes=1KiB")
		s.AwaitHealthy()
		s.RetryUntil("importing", func(ctx context.Context) error {
			_, err := s.Do(ctx, moved, "IMPORT", "BEGIN", "source", "", "1", "HOLD")
			return err
		})
		s.RequireReplies(full, "MSET a 1 b 2", "OK")
		cluster.OpenSession(t, s, large).Expect("SET k "+strings.Repeat("v", 2000), "-LIMIT")
		s.AwaitStatusProblem(`namespace_at_limit \(warning\) namespace large: a hard limit refused`)
		s.AwaitStatusProblem(`namespace_at_limit \(warning\) namespace full: .*2 of 2 keys`)
		s.AwaitStatusProblem(`import_stalled \(warning\) namespace moved: .*abandoned`)

		s.MustCLI("ns", "update", "full", "--limit", "keys=100")
		s.MustCLI("ns", "update", "large", "--limit", "bytes=1MiB")
		_, err := s.Do(ctx, moved, "IMPORT", "END", "source")
		cluster.Must(t, err)
		s.AwaitHealthy()
	})
}

func TestStatusOfBackups(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		place := filepath.Join(t.TempDir(), "place")
		cluster.Must(t, os.Mkdir(place, 0o700))
		s := cluster.StartServer(t)
		s.MustCLI("backup", "schedule", "--to", place, "--keep", "1")
		s.AwaitOutput("", "backup", "run")
		s.AwaitHealthy()

		// If the manifest of a retained backup can't be read, it is unknown which objects are unused.
		manifests, err := filepath.Glob(filepath.Join(place, "backups", "*"))
		if err != nil || len(manifests) == 0 {
			t.Fatalf("manifests: %v, %v", manifests, err)
		}
		s.Stop()
		for _, name := range manifests {
			cluster.Must(t, os.WriteFile(name, []byte("damaged"), 0o600))
		}
		s.Restart()
		s.MustCLI("backup", "schedule", "--keep", "10")
		s.AwaitOutput("", "backup", "run")
		s.AwaitStatusProblem(`backup_unprunable \(warning\) backups: .*can't be read`)

		cluster.Must(t, os.Rename(place, place+".unmounted"))
		s.Stop()
		s.Restart()
		s.AwaitStatusProblem(`backup_failing \(warning\) backups: `)
	})
}

func TestStatusOfDisks(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		s := cluster.StartServer(t, "--node-id", "one", "--metrics-addr", metrics)
		const written = 8 << 20
		c := s.Redis("")
		for range written >> 16 { // Like a queue: many bytes are written, but little data remains.
			cluster.Must(t, c.Set(t.Context(), "k", strings.Repeat("v", 1<<16), 0).Err())
		}
		row := regexp.MustCompile(`DISK +DATA +LOG +SAVES +LOST WRITES +OTHER +FREE +CAPACITY\none +(\d+) +(\d+) +\d+ +0 +\d+ +[1-9]\d* +[1-9]\d*\n`)
		s.RetryUntil("showing the log as the largest part", func(context.Context) error {
			out, _, err := s.CLI("status")
			if m := row.FindStringSubmatch(out); m != nil {
				data, _ := strconv.Atoi(m[1])
				if log, _ := strconv.Atoi(m[2]); log >= written && data > 0 && data < written/2 {
					return nil
				}
			}
			return fmt.Errorf("%v: %s", err, out)
		})
		s.WantMetric(metrics, `atoll_disk_used_bytes\{part="log"\} [1-9].*e\+0[67]`)

		s.Stop()
		s.Args = append(s.Args, "--disk-reserve", "1TiB") // No test machine has this much free space.
		s.Restart()
		s.AwaitStatusProblem(`disk_full \(critical\) node one`)
	})
}
