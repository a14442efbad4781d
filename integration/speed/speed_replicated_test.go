package speed

import (
	"fmt"
	"io"
	"strconv"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedReplicated compares a group of three nodes with Redis, with another build, and with itself. Each row has new servers. Its two
// sides take turns for -speed.run, after one turn each to warm up, and the ratio is the median of the rounds' ratios. Redis has two
// replicas and append-only files with `appendfsync everysec`. Latencies are medians, and values are 100 distinct bytes.
//
// The row `processor` needs -speed.beside. Its target refers to release 0.4.0:
//
//	mkdir /tmp/before && git archive affa9b4e | tar -x -C /tmp/before && go build -C /tmp/before -o atoll ./cmd/atoll
//	go test ./integration/speed -run 'TestSpeed$/^group$/^replicated$' -speed -speed.run 1s -speed.beside /tmp/before/atoll -v
func testSpeedReplicated(t *testing.T) {
	w := table(t, "row\tcompares\tconnections\tunit\tmeasured\tbeside\tratio (least-most)\ttarget")
	for _, row := range []replicatedRow{
		{"wait-latency", "SET, to Redis with WAIT 2", "set", 1, medianLatency, "at most 2.0", besideWaitingRedis},
		{"processor", "SET, to the other build", "set", 1, primaryProcessor, "at most 0.6", besideOtherBuild},
		{"wait-rate", "SET, to Redis with WAIT 2", "set", 50, operationRate, "at least 1.0", besideWaitingRedis},
		{"set-get", "to Redis without WAIT", "set-get", 50, operationRate, "at least 0.8", besideRedis},
		{"list-queue", "to Redis without WAIT", "list-queue", 50, operationRate, "at least 0.7", besideRedis},
		{"job-scripts", "to Redis without WAIT", "job-scripts", 50, operationRate, "at least 0.7", besideRedis},
		{"forwarded-rate", "SET through a replica's port, to direct", "set", 50, operationRate, "at least 0.7", throughReplica},
		{"forwarded-latency", "SET through a replica's port, to direct", "set", 1, medianLatency, "at most 1.6", throughReplica},
		{"balancer", "SET and GET through a replica's listener, to direct", "set-get", 50, operationRate, "at least 0.8", throughBalancer},
		{"frozen", "async SET with a frozen replica, to no fault", "set", 50, operationRate, "at least 0.9", withFrozenReplica},
	} {
		t.Run(row.name, func(t *testing.T) { row.measure(t, w) })
	}
}

// replicatedRow is a row of testSpeedReplicated.
type replicatedRow struct {
	name, label string
	workload    string
	connections int
	quantity    quantity
	target      string
	start       func(t *testing.T, l load) (measured, beside side)
}

// side runs one turn of a comparison, with additional flags of `atoll bench`.
type side func(flags ...string) benchResult

// quantity is what a comparison takes from a result. Its value is the unit.
type quantity string

const (
	operationRate    quantity = "operations/s"
	medianLatency    quantity = "p50 us"
	primaryProcessor quantity = "primary's cpu_us"
)

func (q quantity) of(result benchResult) float64 {
	switch q {
	case medianLatency:
		return result.P50
	case primaryProcessor:
		return result.CPU
	default:
		return result.Rate
	}
}

func (r replicatedRow) measure(t *testing.T, w io.Writer) {
	keys := applicationKeys
	if r.connections == 1 {
		keys = latencyKeys
	}
	measured, beside := r.start(t, load{flags: loadFlags(r.workload, keys, "--connections", strconv.Itoa(r.connections))})
	beside("--warm=false")
	measured("--warm=false")

	sides := []side{measured, beside}
	values := make([][]float64, len(sides))
	var ratios []float64
	for round := range *speedRounds {
		for turn := range sides {
			at := (round + turn) % len(sides)
			result := sides[at]("--fill=false", "--warm=false", "--seed", strconv.Itoa(round+1))
			value := r.quantity.of(result)
			if value <= 0 {
				t.Fatalf("the result has no %s: %+v", r.quantity, result)
			}
			values[at] = append(values[at], value)
		}
		ratios = append(ratios, values[0][round]/values[1][round])
	}
	t.Logf("%s by round: %.0f beside %.0f", r.quantity, values[0], values[1])
	fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%.0f\t%.0f\t%s\t%s\n", r.name, r.label, r.connections, r.quantity,
		median(values[0]), median(values[1]), spread(ratios), r.target)
}

// sendTo returns the side that sends the load to a server.
func (l load) sendTo(t *testing.T, server endpoint) side {
	return func(flags ...string) benchResult { return l.send(t, server, 1, flags...) }
}

// comparedGroup is a group of three nodes with one namespace.
type comparedGroup struct {
	*cluster.Group
	primary, replica *cluster.Process
	tokensFile       string
}

func startComparedGroup(t *testing.T, program, durability string) comparedGroup {
	g := comparedGroup{Group: setup{balancer: true}.startGroup(t, program)}
	at := g.AwaitInSync()
	g.primary = g.Nodes[at]
	g.replica = g.Nodes[(at+1)%len(g.Nodes)]
	g.tokensFile = createTokensFile(t, g.primary, 1, durability)
	return g
}

// side returns the side that sends the load to an address of the group. Each turn ends when the replicas have caught up, so that their
// work doesn't slow the next turn down.
func (g comparedGroup) side(t *testing.T, l load, addr string) side {
	send := l.sendTo(t, endpoint{addr: addr, tokensFile: g.tokensFile})
	return func(flags ...string) benchResult {
		result := send(flags...)
		g.settle(t)
		return result
	}
}

// settle waits until the replicas are in sync and have applied the log. It fails after a failover, which changes what the addresses mean.
func (g comparedGroup) settle(t *testing.T) {
	if g.Nodes[g.AwaitInSync()] != g.primary {
		t.Fatal("the primary has changed during the measurement")
	}
	catchUp(g.Group, g.primary)
}

// startReplicated starts a group at `replicated`, and returns the side that sends the load to its primary.
func startReplicated(t *testing.T, l load, program string) side {
	g := startComparedGroup(t, program, "replicated")
	return g.side(t, l, g.primary.RESPAddr)
}

func startRedisGroup(t *testing.T) endpoint {
	return setup{group: true, appendFsync: "everysec"}.startRedis(t, *speedRedis)
}

func besideRedis(t *testing.T, l load) (measured, beside side) {
	return startReplicated(t, l, *speedProgram), l.sendTo(t, startRedisGroup(t))
}

func besideWaitingRedis(t *testing.T, l load) (measured, beside side) {
	return startReplicated(t, l, *speedProgram), l.withWait().sendTo(t, startRedisGroup(t))
}

func besideOtherBuild(t *testing.T, l load) (measured, beside side) {
	if *speedBeside == "" {
		t.Skip("needs -speed.beside")
	}
	return startReplicated(t, l, *speedProgram), startReplicated(t, l, *speedBeside)
}

func throughReplica(t *testing.T, l load) (measured, beside side) {
	g := startComparedGroup(t, *speedProgram, "replicated")
	return g.side(t, l, g.replica.RESPAddr), g.side(t, l, g.primary.RESPAddr)
}

func throughBalancer(t *testing.T, l load) (measured, beside side) {
	g := startComparedGroup(t, *speedProgram, "replicated")
	return g.side(t, l, g.replica.BalancerAddr), g.side(t, l, g.primary.RESPAddr)
}

// withFrozenReplica stops a replica's process anew for each turn, so each turn includes the time in which its connections fill up.
// A frozen replica uses no processor, which favours this side on a machine with few cores.
func withFrozenReplica(t *testing.T, l load) (measured, beside side) {
	g := startComparedGroup(t, *speedProgram, "async")
	send := l.sendTo(t, endpoint{addr: g.primary.RESPAddr, tokensFile: g.tokensFile})
	frozen := func(flags ...string) benchResult {
		g.replica.Signal(syscall.SIGSTOP)
		result := send(flags...)
		g.replica.Signal(syscall.SIGCONT)
		g.settle(t)
		return result
	}
	return frozen, g.side(t, l, g.primary.RESPAddr)
}
