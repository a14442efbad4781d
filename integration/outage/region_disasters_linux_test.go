package outage

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/sandbox"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// drillBed is the cluster of the manual's drill: one server in each region, and the namespace shop.
type drillBed struct {
	*regionsBed
	east, west *node
	token      string
}

// TestRegionDisasters requires that a cluster with one server in each region recovers from each disaster, with the commands that status
// gives.
func TestRegionDisasters(t *testing.T) {
	if !*outages {
		t.Skip("-outages runs it")
	}
	cluster.NeedProgram(t, "ip")
	for _, row := range []struct {
		name      string
		roundTrip time.Duration
		volumes   bool
		run       func(*drillBed)
	}{
		{"long link", 400 * time.Millisecond, false, (*drillBed).drill},
		{"frozen region", 80 * time.Millisecond, true, (*drillBed).freezeActiveRegion},
		{"frozen standby", 80 * time.Millisecond, true, (*drillBed).freezeStandby},
		{"older disks", 80 * time.Millisecond, false, (*drillBed).putOlderDiskBack},
		{"lost rotation", 80 * time.Millisecond, false, (*drillBed).loseRotation},
	} {
		t.Run(row.name, func(t *testing.T) {
			if row.volumes {
				needVolumes(t)
			}
			if sandbox.Enter(t, func() string { return programtest.Path(t) }) {
				b := newDrillBed(t, row.roundTrip, row.volumes)
				defer b.copyLogs()
				row.run(b)
			}
		})
	}
}

func newDrillBed(t *testing.T, roundTrip time.Duration, onVolumes bool) *drillBed {
	volumes := map[*cluster.Process]*volume{}
	shape := cluster.Shape{Groups: []int{1}, Servers: true, Prepare: func(p *cluster.Process) {
		p.Undeclare()
		if onVolumes {
			volumes[p] = newVolume(t)
			p.Dir = filepath.Join(volumes[p].dir, p.Kind)
		}
	}}
	b := &drillBed{regionsBed: newRegionsBedWith(t, shape, roundTrip)}
	b.east = b.data[0]
	b.west = b.data[1]
	for _, n := range b.data {
		n.volume = volumes[n.Process]
		n.TokenDir = b.east.Dir
	}
	b.west.JoinToken = b.east.Invite(adminapi.CreateInvite{Role: "server"})
	b.startWest()
	b.token = b.east.CreateNamespace("shop")
	b.replace(b.east, "", "first")
	b.awaitValue(b.west, "first")
	b.awaitStandby(b.West)
	return b
}

// replace requires that a node has one value of the key k, and writes another.
func (b *drillBed) replace(n *node, old, value string) {
	b.t.Helper()
	if old != "" {
		b.awaitValue(n, old)
	}
	n.RetryUntil("writing "+value, func(ctx context.Context) error {
		_, err := n.Do(ctx, b.token, "SET", "k", value)
		return err
	})
}

func (b *drillBed) awaitValue(n *node, want string) {
	b.t.Helper()
	n.RetryUntil("having "+want, func(ctx context.Context) error {
		got, err := n.Do(ctx, b.token, "GET", "k")
		if got != want {
			return fmt.Errorf("got %v, %v", got, err)
		}
		return nil
	})
}

var advisedCommand = regexp.MustCompile(`run atoll ([^,;(]+)`)

// awaitAdvice returns the command that status gives for a problem.
func (b *drillBed) awaitAdvice(n *node, code, subject string) string {
	b.t.Helper()
	var problem adminapi.ClusterProblem
	b.must(workload.Within(cluster.ReadyWait, func() (err error) {
		problem, err = n.findProblem(func(p adminapi.ClusterProblem) bool {
			return p.Code == code && p.Subject == subject && advisedCommand.MatchString(p.Action)
		})
		return err
	}))
	b.logf("status: %+v", problem)
	return advisedCommand.FindStringSubmatch(problem.Action)[1]
}

// switchBack requires that the east becomes active again, with the west's last write.
func (b *drillBed) switchBack(value string) {
	b.t.Helper()
	b.awaitStandby(b.East)
	b.operate(b.West, "region", "switch", "east")
	b.replace(b.east, value, "last")
	b.awaitValue(b.west, "last")
}

func (b *drillBed) drill() {
	began := time.Now()
	b.operate(b.East, "region", "switch", "west")
	b.logf("the switch took %v", time.Since(began))
	b.replace(b.west, "first", "switched")
	b.switchBack("switched")
	for _, n := range b.data {
		if strings.Contains(n.Log(), "failed to contact quorum") {
			b.t.Errorf("%s has lost its majority", n.id)
		}
	}
	b.East.Kill()
	b.west.RequireExit("region promote --accept-loss", 0, "all groups take writes")
	b.replace(b.west, "last", "promoted")
	b.East.Start()
	b.switchBack("promoted")
}

func (b *drillBed) freezeActiveRegion() {
	b.west.RequireExit("region promote --accept-loss", 1, "still answers")
	thaw := b.east.volume.freeze()
	b.awaitAdvice(b.west, "disk_stalled", "region east")
	command := b.awaitAdvice(b.east, "disk_stalled", "region east")
	b.east.RequireExit(command+" --dry-run", 0, "can't commit")
	b.east.RequireExit(command, 0, "all groups take writes")
	b.replace(b.west, "first", "promoted")
	thaw()
	b.switchBack("promoted")
}

func (b *drillBed) freezeStandby() {
	b.East.Kill()
	thaw := b.west.volume.freeze()
	for _, flag := range []string{"--dry-run", "--accept-loss"} {
		b.west.RequireExit("region promote "+flag, 1, "can't write to its disk")
	}
	thaw()
	b.west.AwaitOutput(b.west.id, "region", "promote", "--dry-run")
	b.west.RequireExit("region promote --accept-loss", 0, "all groups take writes")
	b.replace(b.west, "first", "promoted")
}

func (b *drillBed) putOlderDiskBack() {
	older := b.t.TempDir()
	b.west.Stop()
	b.must(os.CopyFS(older, os.DirFS(b.west.Dir)))
	b.startWest()
	b.awaitStandby(b.West)
	b.operate(b.East, "region", "switch", "west")
	late := b.west.CreateNamespace("late")
	b.replace(b.west, "first", "newest")
	b.awaitValue(b.east, "newest")

	b.west.Wipe()
	b.must(os.CopyFS(b.west.Dir, os.DirFS(older)))
	b.west.Start()
	b.awaitAdvice(b.east, "metadata_outdated", "")
	b.west.RequireExit(b.awaitAdvice(b.west, "metadata_outdated", ""), 5, "continues with a standby's data")
	b.replace(b.west, "newest", "recovered")
	_, err := b.west.Do(b.t.Context(), late, "PING")
	b.must(err)
	b.switchBack("recovered")
}

func (b *drillBed) loseRotation() {
	const successor = "the-secret-of-the-successor"
	tokens, err := b.east.Admin().Tokens(b.t.Context(), "shop")
	b.must(err)
	b.link.cut.Store(true)
	_, err = b.east.Admin().RotateToken(b.t.Context(), "shop", tokens[0].ID, adminapi.RotateToken{Secret: successor})
	b.must(err)
	b.west.RequireExit("region promote --accept-loss", 0, "all groups take writes")
	b.link.cut.Store(false)
	command := b.awaitAdvice(b.west, "lost_changes", "namespace shop")
	b.west.RequireExit(command+" --secret "+successor, 0, "")
	b.token = successor
	b.switchBack("first")
}
