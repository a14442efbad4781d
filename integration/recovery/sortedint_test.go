package recovery

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestLargeSortedInts uses a value that the API shows in several pages, that an export writes in parts, and that an import splits.
func TestLargeSortedInts(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	client, ints := s.Redis(s.CreateNamespace("acme")), make([]string, 450_000)
	for i := range ints {
		ints[i] = strconv.FormatUint(uint64(i)<<45, 10)
	}
	for some := range slices.Chunk(ints, 10_000) {
		dataset.Apply(t, client, [][]string{append([]string{"SIADD", "large"}, some...)})
	}
	dataset.Apply(t, client, [][]string{append([]string{"SIADD", "paged"}, ints[:2500]...), {"PEXPIREAT", "paged", sampleExpiry}, {"SADD", "plain", "1"}})
	if _, entries, _ := cluster.BrowseValue(t, s.Admin(), "acme", "paged"); len(entries) != 2500 {
		t.Errorf("the API shows %d integers", len(entries))
	}

	dir, addr := t.TempDir(), s.RESPAddr
	file := filepath.Join(dir, "dump.rdb")
	if stdout, stderr, err := s.CLI("export", "acme", "--rdb", file, "--resp-addr", addr); err != nil || !strings.Contains(stdout+stderr, "(2), which Redis loads as plain sets") {
		t.Fatalf("the export ends with %v:\n%s%s", err, stdout, stderr)
	}
	imported := s.Redis(s.CreateNamespace("imported"))
	if _, stderr, err := s.CLI("import", file, "--into", "imported", "--resp-addr", addr); err != nil {
		t.Fatalf("the import ends with %v:\n%s", err, stderr)
	}
	got, err := imported.Do(t.Context(), "SIRANGEBYVALUE", "large", "-inf", "+inf").StringSlice()
	if plain := imported.Type(t.Context(), "plain").Val(); !slices.Equal(got, ints) || plain != "set" {
		t.Errorf("the import has %d integers (%v), and the set is a %s", len(got), err, plain)
	}

	redis := compare.Redis(t, "--dir", dir, "--loading-process-events-interval-bytes", "1000000000")() // It answers only once it has loaded the file.
	replies, err := redis.Do([]string{"SCARD", "large"}, []string{"SISMEMBER", "large", ints[len(ints)-1]}, []string{"PEXPIRETIME", "paged"})
	if err != nil || replies[0].Text != "450000" || replies[1].Text != "1" || replies[2].Text != sampleExpiry {
		t.Errorf("Redis replies %v, %v", replies, err)
	}
}
