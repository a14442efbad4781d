package speed

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var (
	speedMoves    = flag.Int("speed.moves", 100, "moves of a small namespace whose pauses are measured; a large one is moved a tenth as often")
	speedMoveRate = flag.Uint64("speed.move-rate", 0, "bound on the rate of moves, in MiB per second; 0 for none")
	speedMoveKeys = flag.Int("speed.move-keys", 1_000_000, "keys of the large namespace that is moved")
)

// testSpeedMoves measures moves of a namespace between two groups. All nodes share this machine's processors and disk.
//
// The namespace holds strings of 100 random hexadecimal digits. Moves have no rate bound unless -speed.move-rate sets one. Each subtest
// counts the attempts that were aborted and repeated.
func testSpeedMoves(t *testing.T) {
	t.Run("pause", testSpeedMovePause)
	t.Run("copy", testSpeedMoveCopy)
	t.Run("neighbour", testSpeedMoveNeighbour)
}

// moveMemoryMiB is the setting `memory` of the nodes that a namespace moves between.
const moveMemoryMiB = 512

// mover moves the namespace acme back and forth between two groups.
type mover struct {
	t         *testing.T
	meta      *cluster.Process
	admin     *adminapi.Client
	groups    []*cluster.Group
	primaries []*cluster.Process
	owner     int // Index into groups and primaries.
	token     string
	keys      int
	retries   int // Attempts that were aborted.
}

// startMover starts two groups with the given number of members each, and fills acme in the first.
func startMover(t *testing.T, members, keys int) *mover {
	m := &mover{t: t, groups: cluster.StartGroups(t, 0, 0), keys: keys}
	m.meta = m.groups[0].Meta
	m.admin = m.meta.Admin()
	for _, g := range m.groups {
		for range members {
			g.Join("--memory", fmt.Sprint(moveMemoryMiB, "MiB"))
		}
		if members > 1 {
			g.AwaitInSync()
		}
		m.primaries = append(m.primaries, g.Primary())
	}
	m.token = m.groups[0].CreateNamespace("acme")
	fillStrings(t, m.primaries[0], m.token, keys)
	return m
}

// randomValue returns 100 random hexadecimal digits, which compress to about half.
func randomValue() string {
	var b strings.Builder
	for range 10 {
		fmt.Fprintf(&b, "%010x", rand.Uint64N(1<<40))
	}
	return b.String()
}

// fillStrings writes the keys k0, k1 and so on.
func fillStrings(t *testing.T, p *cluster.Process, token string, keys int) {
	c := p.Redis(token)
	defer c.Close()
	for from := 0; from < keys; from += 1000 {
		var pairs []any
		for i := from; i < min(from+1000, keys); i++ {
			pairs = append(pairs, fmt.Sprint("k", i), randomValue())
		}
		cluster.Must(t, c.MSet(t.Context(), pairs...).Err())
	}
}

// move moves acme to the other group, and returns the time from the accepted request until the move is reported as done.
func (m *mover) move() (took time.Duration) {
	m.owner = 1 - m.owner
	var began time.Time
	m.meta.RetryUntil("accepting the move", func(ctx context.Context) error { // It waits for the reports of both primaries.
		began = time.Now()
		_, err := m.admin.MoveNamespace(ctx, "acme", adminapi.MoveNamespace{To: uint32(m.owner + 1), BytesPerSecond: *speedMoveRate << 20})
		return err
	})
	for ; ; time.Sleep(cluster.PollEvery) { // The controller ends a move that makes no progress.
		move, err := m.admin.MoveStatus(m.t.Context(), "acme")
		if err != nil || move.Ended() && move.State != adminapi.MoveDone {
			m.t.Fatalf("the move is %+v: %v", move, err)
		}
		if move.Ended() {
			m.retries += int(move.Attempts) - 1
			return time.Since(began)
		}
	}
}

// requireKeys checks that the owner of acme has all keys of a namespace.
func (m *mover) requireKeys(token string) {
	if n, err := m.primaries[m.owner].Do(m.t.Context(), token, "DBSIZE"); err != nil || n != int64(m.keys) {
		m.t.Fatalf("the namespace has %v keys of %d: %v", n, m.keys, err)
	}
}

// writeDuring calls transfer while clients of the source's primary overwrite acme's keys. It returns the longest time that
// any of them waited for a reply, and their writes per second.
func (m *mover) writeDuring(transfer func()) (longest time.Duration, rate float64) {
	const clients = 8
	var moved atomic.Bool
	var writing sync.WaitGroup
	defer writing.Wait()
	defer moved.Store(true)
	waits, began := make([][]time.Duration, clients), time.Now()
	for i := range clients {
		conn := dialTenant(m.t, m.primaries[m.owner], m.token)
		writing.Go(func() {
			defer conn.Close()
			// The last write begins after the move, so that each connection's handoff is part of the measurement.
			for last := false; !last; time.Sleep(time.Millisecond) {
				last = moved.Load()
				key, value, sent := fmt.Sprint("k", rand.IntN(m.keys)), randomValue(), time.Now()
				if got, err := conn.Do("SET", key, value); err != nil || got[0] != "OK" {
					m.t.Errorf("SET during a move: %q, %v", got, err)
					return
				}
				waits[i] = append(waits[i], time.Since(sent))
			}
		})
	}
	transfer()
	moved.Store(true)
	if writing.Wait(); m.t.Failed() {
		m.t.FailNow()
	}
	all := slices.Concat(waits...)
	return slices.Max(all), float64(len(all)) / time.Since(began).Seconds()
}

func dialTenant(t *testing.T, p *cluster.Process, token string) *cluster.RawClient {
	conn, err := cluster.DialRaw(p.RESPAddr)
	cluster.Must(t, err)
	expectReply(t, conn, "AUTH", token)
	return conn
}

// percentile returns the smallest of the values, which it sorts, that is at least as large as the given percentage of them.
func percentile(values []time.Duration, percent int) time.Duration {
	slices.Sort(values)
	return values[(len(values)*percent+99)/100-1]
}

// testSpeedMovePause measures the longest wait of a client in each move between groups of three.
//
// Eight connections to the source's primary each send a SET, and wait a millisecond after its reply. A move's pause is the longest wait
// for any reply, from before the request until a write after the move has been answered. It includes the handoff, and any stall during the
// copy. With fewer than 100 moves, the p99 is the maximum.
func testSpeedMovePause(t *testing.T) {
	measurePauses(t, "moves", "p50 100, p99 500", func(m *mover, _ int) (time.Duration, float64) { return m.writeDuring(func() { m.move() }) })
}

// measurePauses prints the pauses and write rates of repeated transfers of a small and of a large namespace.
func measurePauses(t *testing.T, name, target string, transfer func(m *mover, round int) (pause time.Duration, rate float64)) {
	w := table(t, "keys\t"+name+"\taborted attempts\twrites/s\tpause, ms: p50\tp99\tmost\ttarget")
	for _, size := range []struct{ keys, moves int }{{1000, *speedMoves}, {*speedMoveKeys, max(*speedMoves/10, 1)}} {
		t.Run(strconv.Itoa(size.keys), func(t *testing.T) {
			m := startMover(t, 3, size.keys)
			var pauses []time.Duration
			var rates []float64
			for round := range size.moves {
				pause, rate := transfer(m, round)
				pauses, rates = append(pauses, pause), append(rates, rate)
			}
			m.requireKeys(m.token)
			fmt.Fprintf(w, "%d\t%d\t%d\t%.0f\t%d\t%d\t%d\t%s\n", size.keys, size.moves, m.retries, median(rates),
				percentile(pauses, 50).Milliseconds(), percentile(pauses, 99).Milliseconds(), slices.Max(pauses).Milliseconds(), target)
		})
	}
}

// testSpeedMoveCopy compares a move with `ns clone` of the same namespace, and records the primaries' peak memory during
// the moves. Each round uses a new cluster.
//
// The cluster has two groups of one and no clients, and the move and the clone alternate in order. A move lasts from its request until it
// is reported as done. Peak memory is the highest VmHWM of each primary.
func testSpeedMoveCopy(t *testing.T) {
	var moved, cloned, ratios, movedCPU, clonedCPU []float64
	var peakMiB [2]float64 // Of the source and the target.
	retries := 0
	for round := range *speedRounds {
		t.Run(strconv.Itoa(round), func(t *testing.T) {
			m := startMover(t, 1, *speedMoveKeys)
			runs := []func(){
				func() {
					for _, p := range m.primaries {
						resetPeakMemory(p)
					}
					before := m.processorSeconds()
					moved, movedCPU = append(moved, m.move().Seconds()), append(movedCPU, m.processorSeconds()-before)
					for i, p := range m.primaries {
						peakMiB[i] = max(peakMiB[i], memoryMiB(t, p, "VmHWM:"))
					}
					m.requireKeys(m.token)
				},
				func() {
					const secret = "the-secret-of-the-clone"
					before, began := m.processorSeconds(), time.Now()
					if _, stderr, err := m.meta.CLI("ns", "clone", "acme", "clone", "--secret", secret, "--timeout", "10m"); err != nil {
						t.Fatalf("atoll ns clone: %v\n%s", err, stderr)
					}
					cloned, clonedCPU = append(cloned, time.Since(began).Seconds()), append(clonedCPU, m.processorSeconds()-before)
					m.requireKeys(secret)
				},
			}
			if round%2 == 1 {
				slices.Reverse(runs)
			}
			for _, run := range runs {
				run()
			}
			ratios, retries = append(ratios, moved[len(moved)-1]/cloned[len(cloned)-1]), retries+m.retries
		})
	}
	if len(ratios) < *speedRounds {
		t.Fatalf("%d of %d rounds have a result", len(ratios), *speedRounds)
	}
	w := table(t, fmt.Sprintf("%d keys, %d aborted attempts\tmeasured (least-most)\ttarget", *speedMoveKeys, retries))
	fmt.Fprintf(w, "ns move, s\t%s\t\nns clone, s\t%s\t\nratio\t%s\tat most 1\n", spread(moved), spread(cloned), spread(ratios))
	fmt.Fprintf(w, "data nodes' processor time for the move, s\t%s\t\nfor the clone, s\t%s\t\n", spread(movedCPU), spread(clonedCPU))
	fmt.Fprintf(w, "peak resident memory of source and target, MiB\t%.0f, %.0f\tat most %d\n", peakMiB[0], peakMiB[1], moveMemoryMiB)
}

// processorSeconds returns the CPU time that both primaries have used since their start.
func (m *mover) processorSeconds() (sum float64) {
	for _, p := range m.primaries {
		sum += processorTime(m.t, p.PID()).Seconds()
	}
	return sum
}

// testSpeedMoveNeighbour compares another tenant's p99 during a move with its p99 just before. The tenant stays in the
// first group, which is the source and the target in turn.
//
// The tenant is a tenth as large as the namespace that moves, and its baseline is taken once the nodes are idle. It sends either GET and
// SET on eight connections without a pause, or one GET every millisecond. The latter is timed from when it was due, so a stall counts for
// every request that it delays.
func testSpeedMoveNeighbour(t *testing.T) {
	m := startMover(t, 1, *speedMoveKeys)
	keys, token := max(*speedMoveKeys/10, 1), m.groups[0].CreateNamespace("neighbour")
	fillStrings(t, m.primaries[0], token, keys)
	busy, quiet := m.primaries[0].Redis(token), dialTenant(t, m.primaries[0], token)
	defer quiet.Close()
	expectReply(t, quiet, "SET", "k", "v")
	w := table(t, "the other tenant sends\ton the\tp99 before, ms\tduring the move\tratio (least-most)\ttarget\tthe move, s")
	for _, load := range []struct {
		name      string
		p99During func(func()) time.Duration
	}{
		{"GET and SET on 8 connections", func(f func()) (result time.Duration) {
			ctx, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			defer clients.Wait()
			defer stop()
			clients.Go(func() { result = p99(ctx, t, busy, keys) })
			f()
			stop()
			clients.Wait()
			return result
		}},
		{"a GET every millisecond", func(f func()) time.Duration {
			gets, stop := getsBeside(t, quiet)
			defer stop()
			f()
			stop()
			return percentile(*gets, 99)
		}},
	} {
		var sides [2]struct{ before, during, ratios, took []float64 }
		for range 2 * *speedRounds {
			s := &sides[m.owner]
			m.awaitCompactions()
			before := load.p99During(func() { time.Sleep(*speedRun) }).Seconds()
			during := load.p99During(func() { s.took = append(s.took, m.move().Seconds()) }).Seconds()
			s.before, s.during, s.ratios = append(s.before, before*1e3), append(s.during, during*1e3), append(s.ratios, during/before)
		}
		for i, s := range sides {
			fmt.Fprintf(w, "%s\t%s\t%.2f\t%.2f\t%s\tat most 1.50\t%.1f\n", load.name, []string{"source", "target"}[i],
				median(s.before), median(s.during), spread(s.ratios), median(s.took))
		}
	}
	m.requireKeys(m.token)
	t.Logf("%d attempts were aborted", m.retries)
}

// awaitCompactions waits until the primaries use less than a tenth of a processor. The flushes and compactions that follow
// one move would otherwise raise the baseline of the next.
func (m *mover) awaitCompactions() {
	const window = 500 * time.Millisecond
	cluster.WaitFor(m.t, func() bool {
		before := m.processorSeconds()
		time.Sleep(window)
		return m.processorSeconds()-before < window.Seconds()/10
	})
}

// compareCommands prints the rates and processor times of common commands on two nodes, measured in alternating rounds.
func compareCommands(t *testing.T, a, b *cluster.Process, aToken, bToken, head, target string) {
	w := table(t, head+"\tcommands/s\tratio (least-most)\tcpu_us\tratio\ttarget")
	for _, l := range bench(a, "--a", a.RESPAddr, "--a-token", aToken, "--b", b.RESPAddr, "--b-token", bToken, "--workloads", "set,get",
		"--pipelines", "1,16", "--keys", strconv.Itoa(*speedBenchKeys), "--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String()) {
		fmt.Fprintf(w, "%s -P %d\t%.0f, %.0f\t%.2f (%.2f-%.2f)\t%.2f, %.2f\t%.2f\t%s\n", l.Workload, l.Pipeline, l.A.Rate, l.B.Rate,
			l.Ratio.Median, l.Ratio.Least, l.Ratio.Most, l.A.CPU, l.B.CPU, l.A.CPU/l.B.CPU, target)
	}
}

// testSpeedBuilds compares a server of this build with one of the build that -speed.beside names.
//
// Commit 9905bb8f is the last with a single group. To measure what groups cost, compare with it:
//
//	mkdir /tmp/one-group && git archive 9905bb8f | tar -x -C /tmp/one-group && go build -C /tmp/one-group -o atoll ./cmd/atoll
//	go test ./integration/speed -run 'TestSpeed$/^builds$' -speed -speed.run 1s -speed.beside /tmp/one-group/atoll -v
func testSpeedBuilds(t *testing.T) {
	if *speedBeside == "" {
		t.Skip("needs -speed.beside")
	}
	this, other := cluster.StartServer(t), cluster.NewProcess(t, "server")
	other.Program = *speedBeside
	other.Restart()
	compareCommands(t, this, other, this.CreateNamespace("acme"), other.CreateNamespace("acme"), "this build, the other", "both ratios near 1")
}

// testSpeedScaling compares a primary in a cluster of four groups with that of a cluster of one. The namespace has been
// moved to its group, so its commands take every check of the placement.
//
// The other groups are idle. Equal processor time for a command means that throughput grows with the number of groups when each has its
// own machines.
func testSpeedScaling(t *testing.T) {
	groups, lone := cluster.StartGroups(t, 1, 1, 1, 1), cluster.StartGroup(t, 1)
	m := &mover{t: t, meta: groups[0].Meta, admin: groups[0].Meta.Admin(), token: groups[0].CreateNamespace("acme")}
	m.move()
	owner := groups[m.owner].Nodes[0]
	awaitToken(owner, m.token)
	compareCommands(t, owner, lone.Nodes[0], m.token, lone.CreateNamespace("acme"), "four groups, one", "cpu_us at most 1.05")
}
