package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// withoutLogPart returns a copy of a destination without one part of the archived log in a group's folder. The last part has fromEnd 1.
func withoutLogPart(t *testing.T, place, folder string, fromEnd int) string {
	dir := t.TempDir()
	cluster.Must(t, os.CopyFS(dir, os.DirFS(place)))
	parts, err := filepath.Glob(filepath.Join(dir, folder, "log", "*"))
	cluster.Must(t, err)
	cluster.Must(t, os.Remove(parts[len(parts)-fromEnd]))
	return dir
}

// A restore's dry run exits with 5 if a gap or the end of any group's archived log would make its download incomplete.
func TestDryRunAgreesWithFetch(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startBackedUpGroups(t)
		c.meta.MustCLI("backup", "run")
		at := func() string { return " --at " + cluster.MomentBetween().UTC().Format(time.RFC3339Nano) }
		var whole string
		var beforeWrite []string
		for _, value := range []string{"first", "second", "third"} {
			beforeWrite = append(beforeWrite, at())
			c.set(c.nodes[0], "one", value)
			c.set(c.nodes[1], "two", value)
			time.Sleep(5 * time.Second) // Each write gets its own part of the archived log.
			whole = c.archivedBy(2)
		}
		time.Sleep(time.Minute)
		afterEnd := at()
		firstGap := withoutLogPart(t, whole, "", 2)
		secondGap := withoutLogPart(t, whole, "groups/2", 2)
		time.Sleep(10 * time.Minute) // A shorter lead of the metadata over the log is normal.
		withoutEnd := withoutLogPart(t, c.archivedBy(2), "", 1)

		for _, tt := range []struct {
			arguments, group string
			code             int
			text             string
		}{
			{whole, "1", 0, ""},
			{whole + beforeWrite[2], "2", 0, ""},
			{whole + afterEnd, "1", 5, "group 1 has writes only up to"},
			{firstGap, "1", 5, "group 1 has a gap"},
			{firstGap + beforeWrite[0], "1", 0, ""},
			{firstGap + beforeWrite[2], "1", 5, "group 1 has a gap"},
			{secondGap, "2", 5, "group 2 has a gap"},
			{secondGap + beforeWrite[0], "2", 0, ""},
			{secondGap + beforeWrite[1], "2", 5, "--from-accept-loss"},
			{withoutEnd, "1", 5, "group 1 has a gap"},
		} {
			place, when, _ := strings.Cut(tt.arguments, " ")
			c.meta.RequireExit("backup fetch "+place+" "+t.TempDir()+" --group "+tt.group+" "+when, tt.code, "")
			c.meta.RequireExit("backup restore --dry-run "+tt.arguments, tt.code, tt.text)
			c.meta.RequireExit("backup restore --dry-run --accept-loss "+tt.arguments, 0, tt.text)
		}
	})
}
