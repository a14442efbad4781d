package integration

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestLargeSortedInts uses a value that the API shows in several pages, that an export writes in parts, and that an import splits.
func TestLargeSortedInts(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	c := startRecoveryCluster(t, 1, 1)
	client, ints := c.client("acme"), make([]string, 450_000)
	for i := range ints {
		ints[i] = strconv.FormatUint(uint64(i)<<45, 10)
	}
	for some := range slices.Chunk(ints, 10_000) {
		applyWrites(t, client, [][]string{append([]string{"SIADD", "large"}, some...)})
	}
	applyWrites(t, client, [][]string{append([]string{"SIADD", "paged"}, ints[:2500]...), {"PEXPIREAT", "paged", sampleExpiry}, {"SADD", "plain", "1"}})
	if _, entries, _ := (&browsed{T: t, name: "acme", api: c.meta.Admin()}).value("paged"); len(entries) != 2500 {
		t.Errorf("the API shows %d integers", len(entries))
	}

	dir, addr := t.TempDir(), c.groups[0].Primary().RESPAddr
	file := filepath.Join(dir, "dump.rdb")
	if code, output := c.run("export", "acme", "--rdb", file, "--resp-addr", addr); code != 0 || !strings.Contains(output, "(2), which Redis loads as plain sets") {
		t.Fatalf("the export ends with code %d:\n%s", code, output)
	}
	c.tokens["imported"] = c.groups[0].CreateNamespace("imported")
	c.succeed("import", file, "--into", "imported", "--resp-addr", addr)
	imported := c.client("imported")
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
