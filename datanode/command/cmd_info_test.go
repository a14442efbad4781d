package command_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// infoFields calls INFO and returns its section titles and fields.
func infoFields(t *testing.T, c compare.Conn, args ...string) (sections []string, fields map[string]string) {
	t.Helper()
	fields = make(map[string]string)
	for line := range strings.Lines(exectest.Answer(t, c, append([]string{"INFO"}, args...)...).Text) {
		line = strings.TrimSpace(line)
		if title, ok := strings.CutPrefix(line, "# "); ok {
			sections = append(sections, title)
		} else if name, value, ok := strings.Cut(line, ":"); ok {
			fields[name] = value
		}
	}
	return sections, fields
}

// TestInfoSections checks that INFO has every section that redis-server returns for the same arguments.
func TestInfoSections(t *testing.T) {
	redis, m := compare.Redis(t)(), &exectest.MemoryServer{TB: t, Bench: commandtest.New(t)}
	m.Session = m.Bench.Session(t, commandtest.AdminSecret)
	for _, args := range [][]string{nil, {"all"}, {"everything"}, {"default"}, {"modules"}, {"latencystats"}, {"CPU", "errorstats"}} {
		want, _ := infoFields(t, redis, args...)
		got, _ := infoFields(t, m, args...)
		for _, title := range want {
			if !slices.Contains(got, title) {
				t.Errorf("INFO %s has no section %s", args, title)
			}
		}
	}
}

// TestInfoIsReal checks INFO fields that depend on the node's activity.
func TestInfoIsReal(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	admin := &exectest.MemoryServer{TB: t, Bench: w.Bench, Session: w.Bench.Session(t, commandtest.AdminSecret)}
	tenant := &exectest.MemoryServer{TB: t, Bench: w.Bench, Session: s}
	w.Bench.Node.SetSaves(command.Saves{Last: time.Unix(1, 0), Index: w.Bench.Node.Data.Applied().Index})
	exectest.Expect(t, w.Bench, s, "XGROUP CREATE s g $ MKSTREAM", "+OK", "SET k v", "+OK", "SET k w", "+OK")
	exectest.Expect(t, w.Bench, w.Bench.Session(t, commandtest.AReadSecret), "SUBSCRIBE c", "*3")
	w.Wait(commandtest.AWriteSecret, "BLPOP a b 0")
	w.Wait(commandtest.AWriteSecret, "BLPOP a 1000")
	w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
	check := func(c compare.Conn, want ...string) {
		t.Helper()
		_, fields := infoFields(t, c, "everything")
		for _, line := range want {
			if name, value, _ := strings.Cut(line, ":"); fields[name] != value {
				t.Errorf("%s is %q, want %q", name, fields[name], value)
			}
		}
	}
	waits := []string{"total_blocking_keys:3", "total_blocking_keys_on_nokey:1", "clients_in_timeout_table:1", "pubsub_clients:1"}
	check(admin, append(waits, "rdb_changes_since_last_save:3")...)
	check(tenant, append(waits, "rdb_changes_since_last_save:0")...)
	check(&exectest.MemoryServer{TB: t, Bench: w.Bench, Session: w.Bench.Session(t, commandtest.BWriteSecret)}, "total_blocking_keys:0", "pubsub_clients:0")
}

// TestInfoLatency checks that the latency percentiles have redis-server's format, and are positive and ascending.
func TestInfoLatency(t *testing.T) {
	redis, m := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	form := regexp.MustCompile(`^p50=(\d+\.\d{3}),p99=(\d+\.\d{3}),p99\.9=(\d+\.\d{3})$`)
	for _, c := range []compare.Conn{redis, m} {
		for range 10 {
			exectest.Answer(t, c, "SET", "k", "v")
		}
		_, fields := infoFields(t, c, "latencystats")
		found := form.FindStringSubmatch(fields["latency_percentiles_usec_set"])
		if found == nil {
			t.Fatalf("the latency of SET is %q", fields["latency_percentiles_usec_set"])
		}
		var times [3]float64
		for i := range times {
			if _, err := fmt.Sscan(found[i+1], &times[i]); err != nil {
				t.Fatal(err)
			}
		}
		if times[0] <= 0 || !slices.IsSorted(times[:]) {
			t.Errorf("the percentiles are %v", times)
		}
	}
}

// INFO counts the namespace's watching connections, and each watched key once. An admin sees the sum of all namespaces.
func TestInfoCountsWatches(t *testing.T) {
	b := commandtest.New(t)
	one, two, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	check := func(s *command.Session, clients, keys int) {
		t.Helper()
		want := fmt.Sprintf("watching_clients:%d\r\ntotal_watched_keys:%d\r\n", clients, keys)
		if got := b.Do(t, s, "INFO", "clients"); !strings.Contains(got, want) {
			t.Errorf("INFO says %q, want %q", got, want)
		}
	}
	exectest.Expect(t, b, one, "WATCH a b", "+OK", "WATCH c", "+OK")
	exectest.Expect(t, b, two, "WATCH a", "+OK")
	exectest.Expect(t, b, other, "WATCH a", "+OK")
	check(one, 2, 3)
	check(b.Session(t, commandtest.AdminSecret), 3, 4)
	exectest.Expect(t, b, one, "MULTI", "+OK", "EXEC", "*0", "UNWATCH", "+OK")
	check(one, 1, 1)
}

// Dashboards divide used_memory by total_system_memory, so a tenant's figure is the bound on its own data if it has one.
func TestInfoShowsATenantItsTotalMemory(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	if _, fields := infoFields(t, m, "memory"); fields["total_system_memory"] == "" || fields["total_system_memory_human"] == "" {
		t.Errorf("without a limit, the fields are %v", fields)
	}
	exectest.SetLimits(t, m.Bench, &atollpb.Limits{Bytes: exectest.HardLimit(1 << 20)})
	if _, fields := infoFields(t, m, "memory"); fields["total_system_memory"] != "1048576" || fields["total_system_memory_human"] != "1.00M" {
		t.Errorf("with a limit, the fields are %v", fields)
	}
}
