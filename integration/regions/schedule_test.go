package regions

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/sizetest"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestSchedules")
	seedCount = flag.Uint64("seeds", 0, "the number of seeds of TestSchedules; 0 means 25 in the long tier")
)

const (
	episodesPerSeed = 4
	// contactBound is how long the old region may take writes after the link has healed.
	contactBound = 10 * time.Second
)

var scheduleShapes = []cluster.Shape{
	{Groups: []int{2, 2}, Metas: 1},
	{Groups: []int{3, 2}, Metas: 3, Servers: true},
	{Groups: []int{2, 2}, Metas: 3},
}

// scheduleEpisodes each make the standby the active region.
var scheduleEpisodes = []struct {
	name string
	play func(*scheduleBed)
}{
	{"switch with a broken node", func(b *scheduleBed) {
		b.switchDuring(func() { b.breakAtRandomStep(b.all()) })
	}},
	{"switch with a broken link", func(b *scheduleBed) {
		b.switchDuring(func() {
			b.awaitRandomStep(b.all())
			duration := b.drawDuration(8 * time.Second)
			b.exposeAsync(duration)
			b.Cut()
			time.Sleep(duration)
			b.Heal()
		})
	}},
	{"promotion with a broken node", func(b *scheduleBed) {
		b.promoteAfter(b.lagBehind, func() { b.breakAtRandomStep(b.standby.All()) })
		b.failBack(func() {})
	}},
	{"promotion with a broken node during the failback", func(b *scheduleBed) {
		b.promoteAfter(b.lagBehind, func() {})
		b.failBack(func() { b.breakAtRandomStep(b.all()) })
	}},
	{"promotion in the middle of a switch", func(b *scheduleBed) {
		command := b.active.Metas[0].Command("region", "switch", b.standby.Name)
		b.promoteAfter(func() {
			b.changePlacement()
			cluster.Must(b.t, command.Start())
			b.awaitRandomStep(b.all())
			_ = command.Signal(os.Kill) // It may have ended.
		}, func() {})
		_ = command.Wait() // It was killed.
		b.failBack(func() {})
	}},
}

// TestSchedules changes the active region several times for each seed, with a fault at a random step, amid moves, splits and revocations.
func TestSchedules(t *testing.T) {
	count := *seedCount
	if count == 0 {
		sizetest.LongOnly(t)
		count = 25
	}
	for i := range count {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			simulation.RunWithSeed(t, seed, func(t *testing.T) {
				b := startScheduleBed(t, seed, scheduleShapes[seed%uint64(len(scheduleShapes))])
				for _, drawn := range b.random.Perm(len(scheduleEpisodes))[:episodesPerSeed] {
					episode := scheduleEpisodes[drawn]
					t.Logf("%s, to %s", episode.name, b.standby.Name)
					cluster.Logf("episode: %s, to %s", episode.name, b.standby.Name)
					b.play(episode.play)
				}
			})
		})
	}
}

func (b *scheduleBed) play(episode func(*scheduleBed)) {
	var stops []func()
	for _, j := range b.journals {
		stops = append(stops, b.background(j.run))
	}
	admin := b.active.Metas[0].Admin()
	b.stopGrants = b.background(func(ctx context.Context) { b.changeGrants(ctx, admin, b.standby) })
	time.Sleep(time.Second)
	episode(b)
	b.stopGrants()
	b.active, b.standby = b.standby, b.active
	b.await("healthy", b.checkHealth)
	for _, stop := range stops {
		stop()
	}
	b.await("writable", func() error { return b.writeProbes(b.active) })
	b.await("complete on all nodes", b.checkJournals)
	b.await("serving its tokens", func() error { return b.checkGrants(b.active, changeCommitted) })
	b.await("serving its tokens on the standby", func() error { return b.checkGrants(b.standby, changeCommitted) })
}

// background runs f until stop is called, or the test ends.
func (b *scheduleBed) background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	b.t.Cleanup(stop)
	return stop
}

// operate repeats a command on each of the standby's metadata nodes in turn, as an operator would, while a fault happens.
func (b *scheduleBed) operate(fault func(), args ...string) {
	var err error
	wait := b.background(func(context.Context) {
		attempts := 0
		err = workload.Within(2*scheduleBound, func() error {
			node := b.standby.Metas[attempts%len(b.standby.Metas)]
			attempts++
			stdout, stderr, err := node.CLI(args...)
			cluster.Logf("atoll %s on %s: %v\n%s%s", strings.Join(args, " "), node.Computer.Name, err, stdout, stderr)
			switchWasFaster := strings.Contains(stderr, "is in the active region")
			if switchWasFaster || slices.Contains([]int{0, exitIncomplete}, cluster.ExitCode(err)) {
				return b.checkActive(b.standby)
			}
			return fmt.Errorf("atoll %s: exit code %d: %s", strings.Join(args, " "), cluster.ExitCode(err), stderr)
		})
	})
	fault()
	wait()
	cluster.Must(b.t, err)
}

// exitIncomplete is the exit code of a command that has taken effect, and has reported a loss.
const exitIncomplete = 5

func (b *scheduleBed) switchDuring(fault func()) {
	b.changePlacement()
	time.Sleep(b.drawDuration(time.Second))
	b.operate(fault, "region", "switch", b.standby.Name)
}

func (b *scheduleBed) lagBehind() {
	b.holdBack()
	b.changePlacement()
	time.Sleep(b.drawDuration(4 * time.Second))
}

func (b *scheduleBed) promoteAfter(prelude, fault func()) {
	b.lostFrom = time.Now().Add(-lossMargin)
	prelude()
	b.loseActiveRegion()
	b.exposures = append(b.exposures, lossExposure{from: b.lostFrom, to: time.Now()})
	time.Sleep(b.drawDuration(3 * time.Second))
	b.operate(fault, "region", "promote", "--accept-loss")
	b.stopGrants()
	b.forgetUnconfirmedGrants()
	b.await("writable without the old region", func() error { return b.writeProbes(b.standby) })
	b.await("serving the confirmed tokens", func() error { return b.checkGrants(b.standby, changeConfirmed) })
}

func (b *scheduleBed) failBack(fault func()) {
	b.Heal()
	b.active.Start()
	fault()
	b.exposures = append(b.exposures, lossExposure{from: b.lostFrom, to: time.Now().Add(contactBound), through: b.active})
}
