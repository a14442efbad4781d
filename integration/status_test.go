package integration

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
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// untilProblem waits until `atoll status` lists a problem that matches pattern, followed by advice.
func untilProblem(p *cluster.Process, pattern string) {
	p.T.Helper()
	untilOutput(p, `(?m)^- `+pattern+`.*\n  what to do: \S`, "status")
}

// untilHealthy waits until `atoll status --check` reports no problems.
func untilHealthy(p *cluster.Process) {
	p.T.Helper()
	untilOutput(p, `^OK: no problems\n\nCLUSTER `, "status", "--check")
}

// createReplicated creates a namespace with `replicated` durability, and returns its token.
func createReplicated(p *cluster.Process, name string) string {
	p.T.Helper()
	secret := "secret-of-the-namespace-" + name
	untilOutput(p, "", "ns", "create", name, "--durability", "replicated", "--secret", secret, "--idempotency-key", "the-creation-of-"+name)
	return secret
}

// With one of two data nodes dead, replicated writes are refused, and every status output reports it.
func TestStatusOfRefusedWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		s := cluster.StartServer(t, "--node-id", "one", "--metrics-addr", metrics)
		s.DisableFailover()
		replica := s.StartDataNode("--node-id", "two")
		orders, cache := createReplicated(s, "orders"), s.CreateNamespace("cache")
		untilOutput(s, `two +replica +serving +yes`, "group", "status")
		replica.Kill()
		client := openSession(t, s, orders)
		client.await("WRITABLE", "-NOREPLICAS")
		client.expect("SET k v", "-NOREPLICAS")
		if out, stderr, err := healthOf(s, "--writes"); err == nil || !strings.Contains(stderr, "NOREPLICAS") {
			t.Errorf("health --writes: %v, %q, %q", err, out, stderr)
		}
		requireReplies(s, cache, "WRITABLE", "OK")
		untilOutput(s, `two +replica +silent +no `, "group", "status")
		untilOutput(s, `(?m)^1 +one +two +1 +off$`, "status")
		untilOutput(s, `^CRITICAL: \d problems\n- replicated_writes_refused \(critical\) group 1: writes to orders are refused`, "status")
		untilProblem(s, `node_down \(warning\) node two`)
		wantMetric(s, metrics, `atoll_problems\{code="node_down",severity="warning"\} 1`)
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
		untilProblem(s, `min_insync_low \(warning\) group 1`)
		replica.Restart()
		s.UpdateGroup(adminapi.UpdateGroup{MinInSync: 2, Failover: new(true)})
		untilHealthy(s)
	})
}

func TestStatusOfMetadataNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		others := joinVoters(s, 3)[1:]
		untilHealthy(others[0])
		others[1].Kill()
		for _, p := range []*cluster.Process{s, others[0]} { // A follower reports the same as the leader.
			untilProblem(p, `metadata_node_down \(warning\) metadata node m2`)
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
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s, ctx := cluster.StartServer(t), t.Context()
		full, large, moved := s.CreateNamespace("full"), s.CreateNamespace("large"), s.CreateNamespace("moved")
		s.MustCLI("ns", "update", "full", "--limit", "keys=2")
		s.MustCLI("ns", "update", "large", "--limit", "bytes=1KiB")
		untilHealthy(s)
		s.RetryUntil("importing", func(ctx context.Context) error {
			_, err := s.Do(ctx, moved, "IMPORT", "BEGIN", "source", "", "1", "HOLD")
			return err
		})
		requireReplies(s, full, "MSET a 1 b 2", "OK")
		openSession(t, s, large).expect("SET k "+strings.Repeat("v", 2000), "-LIMIT")
		untilProblem(s, `namespace_at_limit \(warning\) namespace large: a hard limit refused`)
		untilProblem(s, `namespace_at_limit \(warning\) namespace full: .*2 of 2 keys`)
		untilProblem(s, `import_stalled \(warning\) namespace moved: .*abandoned`)

		s.MustCLI("ns", "update", "full", "--limit", "keys=100")
		s.MustCLI("ns", "update", "large", "--limit", "bytes=1MiB")
		_, err := s.Do(ctx, moved, "IMPORT", "END", "source")
		cluster.Must(t, err)
		untilHealthy(s)
	})
}

func TestStatusOfBackups(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		place := filepath.Join(t.TempDir(), "place")
		cluster.Must(t, os.Mkdir(place, 0o700))
		s := cluster.StartServer(t)
		s.MustCLI("backup", "schedule", "--to", place, "--keep", "1")
		untilOutput(s, "", "backup", "run")
		untilHealthy(s)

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
		untilOutput(s, "", "backup", "run")
		untilProblem(s, `backup_unprunable \(warning\) backups: .*can't be read`)

		cluster.Must(t, os.Rename(place, place+".unmounted"))
		s.Stop()
		s.Restart()
		untilProblem(s, `backup_failing \(warning\) backups: `)
	})
}

func TestStatusOfDisks(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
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
	wantMetric(s, metrics, `atoll_disk_used_bytes\{part="log"\} [1-9].*e\+0[67]`)

	s.Stop()
	s.Args = append(s.Args, "--disk-reserve", "1TiB") // No test machine has this much free space.
	s.Restart()
	untilProblem(s, `disk_full \(critical\) node one`)
}
