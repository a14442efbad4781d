package speed

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	diskValueBytes = 250
	// diskKeysPerMiB is the number of keys that fill one MiB, with their names and values.
	diskKeysPerMiB = 3906
	// redisMultiple limits the keys of redis-server, which needs half as much memory again as the data's size.
	redisMultiple = 5
)

// testSpeedDisk measures a server whose data is 5 and 25 times as large as its container's memory, and one whose files the kernel caches.
//
// The container's limit also bounds the kernel's cache of the server's files. Keys have distinct values of 250 random bytes. Fifty
// connections send one command at a time, and draw keys evenly, except in the workload zipf: Zipf 0.99 with 95% reads. A round starts on an
// idle server, so the rates of writes are those of a burst. Bytes and processor time include the compactions that follow a round.
//
// There are two rivals. The floor server answers each request after one direct read of Atoll's files (readFloor). redis-server has no memory
// limit, and always the keys of the smaller size. The build that -speed.beside names is a third rival, in an equal container.
// TestFigures compares sustained rates with those of Kvrocks.
//
// Before the warm-up after a restart is timed, the files are evicted from the page cache.
func testSpeedDisk(t *testing.T) {
	image := cluster.BuildImage(t) + ":test"
	redis := diskTarget{keys: redisMultiple * *speedMemory * diskKeysPerMiB}
	redis.addr, _ = cluster.StartRedis(t, *speedRedis)
	b := &diskBench{t: t, cli: cluster.NewProcess(t, "server")}
	b.fill(redis)
	for _, multiple := range []int{5, 25} {
		t.Run(fmt.Sprint(multiple, "x"), func(t *testing.T) { testSpeedOnDisk(t, image, multiple**speedMemory*diskKeysPerMiB, redis) })
	}
	t.Run("page cache", func(t *testing.T) {
		p := cluster.StartServer(t)
		atoll := diskTarget{addr: p.RESPAddr, pid: p.PID(), keys: redis.keys}
		b := newDiskBench(t, p, atoll.keys)
		b.fill(atoll)
		measure := func(rival string, workloads ...string) {
			for _, workload := range workloads {
				b.run(atoll, workload, "--duration", (15 * *speedRun).String())
				b.compare(atoll, workload, diskRival{rival, redis, "0.8"})
			}
		}
		measure("redis-server", "get", "zipf", "set")
		p.Stop()
		p.Args = append(p.Args, "--io-threads", strconv.Itoa(runtime.NumCPU()))
		p.Start()
		p.WaitReady()
		atoll.pid = p.PID()
		measure("redis-server; Atoll has an event loop for each CPU", "get")
	})
}

func testSpeedOnDisk(t *testing.T, image string, keys int, redis diskTarget) {
	server, p := startAtollContainer(t, []string{image})
	b, atoll := newDiskBench(t, p, keys), diskTarget{addr: server.addr, pid: server.pid, keys: keys}
	b.fill(atoll)
	var rivals []diskRival
	if *speedBeside != "" {
		c, _ := startAtollContainer(t, []string{"--entrypoint", "/other", "-v", *speedBeside + ":/other:ro", image})
		rivals = append(rivals, diskRival{"the other build", diskTarget{addr: c.addr, pid: c.pid, keys: keys}, "0.95"})
	}
	for _, rival := range rivals {
		b.fill(rival.diskTarget)
	}
	warm := func(workload string, runs time.Duration) {
		for _, rival := range rivals {
			b.run(rival.diskTarget, workload, "--duration", (runs * *speedRun).String())
		}
		b.run(atoll, workload, "--duration", (runs * *speedRun).String())
	}

	// The writes come first, so that the reads meet more than the single level that the fill has left.
	for _, workload := range []string{"set", "set-new"} {
		warm(workload, 5)
		b.compare(atoll, workload, rivals...)
	}
	warm("get", 5)
	floor, stop := startReadFloor(t, server.tables())
	b.compare(atoll, "get", append(rivals, diskRival{"floor server", diskTarget{addr: floor, keys: keys}, "0.5"})...)
	stop()
	b.compareMGET(atoll)
	b.compareNeighbour(atoll, "another tenant", dialTenant(t, p, p.CreateNamespace("neighbour")))
	apart, err := cluster.DialRaw(redis.addr) // It shares only the processors with the load, so it is the floor for another tenant.
	cluster.Must(t, err)
	b.compareNeighbour(atoll, "a separate redis-server", apart)

	warm("zipf", 20)
	steady := b.compare(atoll, "zipf", append(rivals, diskRival{fmt.Sprintf("redis-server, %d keys", redis.keys), redis, "0.6"})...)
	peak := server.count("status", "VmHWM:")
	server.restart()
	atoll.pid = server.pid
	b.timeWarmUp(atoll, steady)

	fmt.Fprintf(b.w, "peak memory, MiB\t%d\t\t\t\t\t`memory`\t%d\n", max(peak, server.count("status", "VmHWM:"))>>10, *speedMemory)
}

// diskTarget is a server that has, or will have, a number of keys.
type diskTarget struct {
	addr string
	pid  int // 0 if the process isn't observed.
	keys int
}

// diskRival is a server that Atoll is compared with.
type diskRival struct {
	name string
	diskTarget
	goal string // For the ratio of the rates.
}

// diskBench runs loads and prints their table.
type diskBench struct {
	t    *testing.T
	cli  *cluster.Process
	w    io.Writer
	runs int // Seeds each run differently, so that it doesn't find the last run's keys in the caches.
}

func newDiskBench(t *testing.T, cli *cluster.Process, keys int) *diskBench {
	head := fmt.Sprint(keys, " keys\tatoll\tp99 us\tcpu us\tbytes read\tbytes written\tbeside\tits figure\tratio (least-most)\tgoal")
	return &diskBench{t: t, cli: cli, w: table(t, head)}
}

// diskRun holds the results of a load. cpu, read and written are for one command, and include the background work that it has caused.
type diskRun struct{ rate, p99, cpu, read, written float64 }

// run sends one load, of 50 connections without pipelining unless args say otherwise, and then waits until the server is idle.
func (b *diskBench) run(to diskTarget, workload string, args ...string) diskRun {
	usage := func() (u diskRun) {
		if pid := strconv.Itoa(to.pid); to.pid != 0 {
			u.cpu = microseconds(processorTime(b.t, to.pid))
			u.read, u.written = float64(kernelCount(b.t, pid, "io", "read_bytes:")), float64(kernelCount(b.t, pid, "io", "write_bytes:"))
		}
		return u
	}
	before := usage()
	l := b.send(to, workload, args...)
	if to.pid != 0 {
		awaitIdle(b.t, to.pid)
	}
	after, n := usage(), float64(l.A.Commands)
	return diskRun{l.A.Rate, l.A.P99, (after.cpu - before.cpu) / n, (after.read - before.read) / n, (after.written - before.written) / n}
}

// send is like run, but doesn't wait.
func (b *diskBench) send(to diskTarget, workload string, args ...string) benchLine {
	if b.runs++; !slices.Contains(args, "--pipelines") { // Repeating this flag would add a second load.
		args = append(args, "--pipelines", "1")
	}
	return bench(b.cli, append([]string{
		"--a", to.addr, "--keys", strconv.Itoa(to.keys), "--size", strconv.Itoa(diskValueBytes), "--distinct", "--fill=false", "--warm=false",
		"--rounds", "1", "--duration", speedRun.String(), "--seed", strconv.Itoa(b.runs), "--workloads", workload,
	}, args...)...)[0]
}

func (b *diskBench) fill(to diskTarget) {
	r := b.run(to, "fill", "--connections", "1", "--pipelines", "1024", "--requests", strconv.Itoa(to.keys))
	b.t.Logf("filled %s with %d keys at %.0f a second", to.addr, to.keys, r.rate)
}

// compare alternates between Atoll and its rivals, prints a line for each rival, and returns Atoll's rate. Each run starts on an idle server,
// so the rates of writes are those of a burst.
func (b *diskBench) compare(atoll diskTarget, workload string, rivals ...diskRival) float64 {
	var ours []diskRun
	theirs := make([][]diskRun, len(rivals))
	for range *speedRounds {
		ours = append(ours, b.run(atoll, workload))
		for i, rival := range rivals {
			theirs[i] = append(theirs[i], b.run(rival.diskTarget, workload))
		}
	}
	if len(rivals) == 0 {
		b.print(workload, ours, "", nil, "")
	}
	for i, rival := range rivals {
		b.print(workload, ours, rival.name, theirs[i], rival.goal)
	}
	return medianOf(ours, func(r diskRun) float64 { return r.rate })
}

// compareMGET compares the keys per second of MGET and GET on one connection.
func (b *diskBench) compareMGET(atoll diskTarget) {
	const keys = 16
	var mget, get []diskRun
	for range *speedRounds {
		r := b.run(atoll, "mget", "--connections", "1")
		mget = append(mget, diskRun{r.rate * keys, r.p99, r.cpu / keys, r.read / keys, r.written / keys})
		get = append(get, b.run(atoll, "get", "--connections", "1"))
	}
	b.print("keys of mget, 1 connection", mget, "get, 1 connection", get, "4")
}

func (b *diskBench) print(name string, ours []diskRun, rival string, theirs []diskRun, goal string) {
	rate := func(r diskRun) float64 { return r.rate }
	fmt.Fprintf(b.w, "%s\t%.0f\t%.0f\t%.1f\t%.0f\t%.0f\t%s", name, medianOf(ours, rate), medianOf(ours, func(r diskRun) float64 { return r.p99 }),
		medianOf(ours, func(r diskRun) float64 { return r.cpu }), medianOf(ours, func(r diskRun) float64 { return r.read }),
		medianOf(ours, func(r diskRun) float64 { return r.written }), rival)
	if len(theirs) > 0 {
		var ratios []float64
		for i := range ours {
			ratios = append(ratios, ours[i].rate/theirs[i].rate)
		}
		fmt.Fprintf(b.w, "\t%.0f\t%s\tat least %s", medianOf(theirs, rate), spread(ratios), goal)
	}
	fmt.Fprintln(b.w)
}

func medianOf(runs []diskRun, field func(diskRun) float64) float64 {
	var values []float64
	for _, r := range runs {
		values = append(values, field(r))
	}
	return median(values)
}

// compareNeighbour measures a neighbour's GET of one cached key: alone, beside GETs from the disk, and beside GETs of cached keys at the
// same rate.
//
// The neighbour sends a GET about every millisecond. A second line corrects its p99 for the requests that a stall has omitted, and so also
// shows the stalls of the machine itself.
func (b *diskBench) compareNeighbour(atoll diskTarget, name string, conn *cluster.RawClient) {
	defer conn.Close()
	expectReply(b.t, conn, "SET", "k", "v")
	beside := func(load func()) []time.Duration {
		cluster.Must(b.t, conn.Conn.SetDeadline(time.Now().Add(*speedRun+time.Minute)))
		var done atomic.Bool
		var loading sync.WaitGroup
		defer loading.Wait()
		loading.Go(func() {
			defer done.Store(true)
			load()
		})
		return latencies(b.t, conn.Conn, respOf("GET", "k"), "$1\r\nv\r\n", &done)
	}
	cachedKeys := atoll
	cachedKeys.keys = 1000
	var idle, cold, cached [][]time.Duration
	for range *speedRounds {
		var rate float64
		idle = append(idle, beside(func() { time.Sleep(*speedRun) }))
		cold = append(cold, beside(func() { rate = b.send(atoll, "get").A.Rate }))
		b.send(cachedKeys, "get", "--requests", "50000")
		cached = append(cached, beside(func() { b.send(cachedKeys, "get", "--rate", strconv.Itoa(int(rate))) }))
	}
	b.printNeighbour(name+": p99, us", idle, cold, cached, slices.Clone)
	b.printNeighbour("the same with omitted requests", idle, cold, cached, withOmitted)
}

func (b *diskBench) printNeighbour(name string, idle, cold, cached [][]time.Duration, samples func([]time.Duration) []time.Duration) {
	p99s := func(rounds [][]time.Duration) (all []float64) {
		for _, took := range rounds {
			all = append(all, microseconds(percentile(samples(took), 99)))
		}
		return all
	}
	ours, theirs := p99s(cold), p99s(cached)
	var ratios []float64
	for i := range ours {
		ratios = append(ratios, ours[i]/theirs[i])
	}
	fmt.Fprintf(b.w, "%s\t%.0f (idle %.0f)\t\t\t\t\tcached keys, same rate\t%.0f\t%s\tat most 3\n", name, median(ours), median(p99s(idle)), median(theirs), spread(ratios))
}

// timeWarmUp reports how long the Zipf load takes to reach 0.9 of its steady rate in two consecutive seconds.
func (b *diskBench) timeWarmUp(atoll diskTarget, steady float64) {
	const limit = 300
	var rates []float64
	for n := 0; n < 2 || min(rates[n-1], rates[n-2]) < 0.9*steady; n++ {
		if n == limit {
			fmt.Fprintf(b.w, "zipf after a restart: seconds to 0.9\tover %d\t\t\t\t\t\n", limit)
			return
		}
		rates = append(rates, b.send(atoll, "zipf", "--duration", "1s").A.Rate)
	}
	fmt.Fprintf(b.w, "zipf after a restart: seconds to 0.9\t%d\t\t\t\t\tits first second\t%.0f\t%.2f\n", len(rates)-2, rates[0], rates[0]/steady)
}
