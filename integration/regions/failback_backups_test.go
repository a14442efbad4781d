package regions

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// archivedFailback is a cluster that archives its log once a minute, and whose west has been promoted while the east is down.
type archivedFailback struct {
	*failbackBed
	place  string
	before string // A time before the promotion, after the east's last write.
}

func runArchivedFailback(t *testing.T, name string, shape cluster.Shape, body func(*archivedFailback)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			b := &archivedFailback{failbackBed: startFailbackBed(t, shape), place: t.TempDir()}
			b.east.MustCLI("backup", "schedule", "--to", b.place, "--every", "24h")
			b.east.MustCLI("backup", "run")
			b.set(b.East, b.shop, "early")
			b.before = noteTime()
			time.Sleep(70 * time.Second)
			b.Cut()
			b.set(b.East, b.shop, "eastern") // The east will need a full sync, and its log will begin there.
			b.East.Kill()
			b.Heal()
			b.promote()
			time.Sleep(10 * time.Second) // The west has made its first upload and backup.
			body(b)
		})
	})
}

func noteTime() string { return cluster.MomentBetween().Format(time.RFC3339Nano) }

func (b *archivedFailback) fetchOutput() string {
	b.T.Helper()
	stdout, stderr, err := b.west.CLI("backup", "fetch", b.place, b.T.TempDir())
	if err != nil {
		b.T.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	return stdout + stderr
}

func TestFailbackEndsTheWarningOfADrill(t *testing.T) {
	sizetest.LongOnly(t)
	for name, shape := range map[string]cluster.Shape{
		"servers":  {Groups: []int{1}, Servers: true},
		"separate": {Groups: []int{1}},
	} {
		runArchivedFailback(t, name, shape, func(b *archivedFailback) {
			if output := b.fetchOutput(); !strings.Contains(output, "drill") {
				b.T.Errorf("there is no warning before the east has returned:\n%s", output)
			}
			b.East.Start()
			b.awaitReturn()
			b.switchToEast()
			for _, active := range []string{"east", "west"} {
				if active == "west" {
					b.run(b.east, "region switch west")
				}
				time.Sleep(70 * time.Second)
				if output := b.fetchOutput(); strings.Contains(output, "drill") {
					b.T.Errorf("after the switch to the %s:\n%s", active, output)
				}
			}
		})
	}
}
