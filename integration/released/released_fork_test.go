package released

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// The saves and logs that 0.4.0 has kept after a failback include an abandoned log that reaches past the recorded moment. A restore to
// that moment must never return its data.
func TestRestoreAfterAReleasedFailback(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	dir := t.TempDir()
	cluster.Must(t, cluster.Unpack(releaseOf(5).file("regions.tgz"), dir))
	east, west := startRegions(t, "", dir)
	// Only the west has the log of that time. The primary asks it only in format version 6, and it answers only after it has applied
	// the current epoch.
	awaitNewestFormat(east)
	mustDo(east, "acme", "SET", "upgraded", "yes")
	awaitValue(west, "acme", "upgraded", "yes")
	restoreMoment(east, dir, "then")
	got, err := east.Do(t.Context(), secretOf("then"), "MGET", "k", "order", "common", "later")
	if want := "[promoted 1 1 <nil>]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("the restore gives %v, want %s: %v", got, want, err)
	}
}
