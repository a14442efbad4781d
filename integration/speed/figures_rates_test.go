package speed

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// These are the durations of measurements, as multiples of -speed.run. Each follows an equally long warm-up under the same load.
const (
	shortRuns     = 3
	sustainedRuns = 15
	longRuns      = 45
)

// load is a row of a published table: one workload of `atoll bench`, on several servers.
type load struct {
	name, label string
	flags       []string
	pipeline    int // The default is 1.
	runs        int // The duration on the persistent servers, as a multiple of -speed.run.

	// prefill is the number of commands that create the workload's data, if that isn't the strings which `atoll bench` fills in.
	// Without it, a server that is measured for longer would have more data and fewer inserts.
	prefill int

	persistent []contender // Servers that write files.
	inMemory   []contender
}

// contender is a server that can be started for a load.
type contender struct {
	name    string
	product string
	setup   setup
}

func (c contender) start(t *testing.T, atollProgram string) endpoint {
	switch c.product {
	case redisName:
		return c.setup.startRedis(t, *speedRedis)
	case valkeyName:
		cluster.NeedProgram(t, *speedValkey)
		return c.setup.startRedis(t, *speedValkey)
	}
	_, server := c.setup.startAtoll(t, atollProgram)
	return server
}

// measure runs the load on new servers.
//
// In short, alternating rounds, a server that writes files would do its flushes and compactions during the other server's round. So each
// persistent server gets the load without a pause, and is stopped before the next one starts. The others have no such work. They are
// measured briefly before and after, and the mean evens out a drift of the machine's speed.
func (l load) measure(t *testing.T, results rates) {
	var servers []endpoint
	var before []benchResult
	for _, peer := range l.inMemory {
		server := peer.start(t, "")
		servers = append(servers, server)
		before = append(before, l.fillAndSend(t, server, shortRuns))
	}
	sustain := func(name string, server contender, atollProgram string) {
		sent := l
		if server.setup.wait {
			sent = l.withWait()
		}
		var result benchResult
		t.Run(name, func(t *testing.T) { result = sent.fillAndSend(t, server.start(t, atollProgram), l.runs) })
		if result.Commands > 0 { // The subtest may have failed, or not have been selected.
			results.record(t, name, result)
		}
	}
	for _, server := range l.persistent {
		sustain(server.name, server, *speedProgram)
		if server.product == atollName && *speedBeside != "" {
			sustain(server.name+"-beside", server, *speedBeside)
		}
	}
	for i, peer := range l.inMemory {
		after := l.send(t, servers[i], shortRuns, "--fill=false", "--warm=false", "--seed", "1")
		results.record(t, peer.name, meanResult(before[i], after))
	}
}

// withWait returns a load of SETs with WAIT 2 0 after each of them.
func (l load) withWait() load {
	l.flags = slices.Clone(l.flags)
	l.flags[slices.Index(l.flags, "set")] = "set-wait"
	return l
}

func (l load) fillAndSend(t *testing.T, server endpoint, runs int) benchResult {
	if l.prefill == 0 {
		return l.send(t, server, runs)
	}
	filler := l
	filler.pipeline = 64
	filler.send(t, server, runs, "--fill=false", "--warm=false", "--seed", "2", "--requests", strconv.Itoa(l.prefill))
	return l.send(t, server, runs, "--fill=false")
}

// send fills a server, warms it up and measures it, unless the flags say otherwise.
func (l load) send(t *testing.T, server endpoint, runs int, flags ...string) benchResult {
	client := cluster.NewProcess(t, "server") // Never started: it only runs this build's command line.
	duration := time.Duration(runs) * *speedRun
	common := []string{"--distinct", "--rounds", "1", "--duration", duration.String(), "--pipelines", strconv.Itoa(max(l.pipeline, 1))}
	return bench(client, slices.Concat(common, server.flags(), l.flags, flags)...)[0].A
}

func meanResult(a, b benchResult) benchResult {
	return benchResult{
		Rate:     (a.Rate + b.Rate) / 2,
		P50:      (a.P50 + b.P50) / 2,
		P99:      (a.P99 + b.P99) / 2,
		CPU:      (a.CPU + b.CPU) / 2,
		Commands: a.Commands + b.Commands,
	}
}

// diskKeys returns the number of keys that take five times the given memory.
func diskKeys(memoryMiB int) int {
	return 5 * memoryMiB * diskKeysPerMiB
}

// measureDisk compares Atoll with Kvrocks in equal containers, whose memory limit includes the kernel's cache of their files.
// A server finishes its compactions before the other is measured.
func measureDisk(t *testing.T, results rates) {
	if *speedKvrocks == "" {
		t.Skip("needs -speed.kvrocks")
	}
	image := cluster.BuildImage(t) + ":test"
	atoll, client := startAtollContainer(t, []string{image})
	servers := []struct {
		name string
		*container
	}{{atollName, atoll}, {kvrocksName, startKvrocksContainer(t, image)}}
	filler := &diskBench{t: t, cli: client}
	for _, server := range servers {
		filler.fill(diskTarget{addr: server.addr, pid: server.pid, keys: diskKeys(*speedMemory)})
	}
	for i, load := range diskLoads() {
		t.Run(load.name, func(t *testing.T) {
			seed := strconv.Itoa(i + 1) // With the previous load's seed, the keys would be cached.
			for _, server := range servers {
				result := load.send(t, endpoint{addr: server.addr}, load.runs, "--fill=false", "--seed", seed)
				results.record(t, server.name, result)
				awaitIdle(t, server.pid)
			}
		})
	}
}
