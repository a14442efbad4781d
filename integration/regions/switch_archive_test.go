package regions

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func (b *archivedFailback) requireAt(at, command, want string) {
	b.T.Helper()
	cluster.StartServer(b.T, "--from", b.place, "--from-at", at).AwaitReply(b.shop, command, want)
}

func TestSwitchBackLeavesNoGap(t *testing.T) {
	sizetest.LongOnly(t)
	for _, c := range []struct {
		name                 string
		servers, writes, off bool // writes: after the east's full sync. off: the west is lost soon after the switch.
	}{
		{name: "idle", servers: true},
		{name: "writes", servers: true, writes: true},
		{name: "separate", writes: true},
		{name: "west off", servers: true, off: true},
	} {
		runArchivedFailback(t, c.name, cluster.Shape{Groups: []int{1}, Servers: c.servers}, func(b *archivedFailback) {
			promoted := noteTime()
			b.set(b.West, b.shop, "unarchived")
			written := noteTime()
			b.set(b.West, b.shop, "next")
			b.East.Start()
			b.awaitReturn()
			if c.writes {
				b.set(b.West, b.shop, "synced", "synced too")
			}
			b.switchToEast()
			b.set(b.East, b.shop, "back")
			if c.off {
				time.Sleep(2 * time.Second)
				b.West.Kill()
			}
			time.Sleep(80 * time.Second)
			b.requireAt(b.before, "EXISTS early western", "1")
			b.requireAt(promoted, "EXISTS western unarchived", "1")
			b.requireAt(written, "EXISTS unarchived next", "1")
		})
	}
}

func TestTimeBeforeAGapIsRestorable(t *testing.T) {
	sizetest.LongOnly(t)
	shape := cluster.Shape{Groups: []int{1}, Servers: true}
	// Each case has a gap right after the last entry before the time.
	runArchivedFailback(t, "promotion", shape, func(b *archivedFailback) {
		b.removeLastPartAndWrite()
		b.requireAt(b.before, "EXISTS early western", "1")
	})
	runArchivedFailback(t, "idle", shape, func(b *archivedFailback) {
		idle := noteTime()
		b.run(b.west, "ns create other --wait 0s") // The archive then keeps where the log ended.
		time.Sleep(70 * time.Second)
		b.set(b.West, b.shop, "missing")
		missing := noteTime()
		time.Sleep(70 * time.Second)
		b.removeLastPartAndWrite()
		b.requireAt(idle, "EXISTS western missing", "1")
		b.west.RequireExit("backup fetch "+b.place+" "+b.T.TempDir()+" --at "+missing, 5, "is missing")
	})
}

// removeLastPartAndWrite makes a gap in the archived log.
func (b *archivedFailback) removeLastPartAndWrite() {
	parts, err := filepath.Glob(filepath.Join(b.place, "log", "*"))
	cluster.Must(b.T, err)
	cluster.Must(b.T, os.Remove(parts[len(parts)-1]))
	b.set(b.West, b.shop, "after")
	time.Sleep(70 * time.Second)
}
