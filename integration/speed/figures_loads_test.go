package speed

import (
	"fmt"
	"strconv"
)

// section is a subtest of TestFigures whose loads each run on new servers.
type section struct {
	name  string
	loads []load
}

func sections() []section {
	return []section{
		{"commands", commandLoads()},
		{"applications", applicationLoads()},
		{"group", append(groupLoads(), waitLoad())},
		{"append-only", appendOnlyLoads()},
		{"latency", []load{latencyLoad()}},
	}
}

const (
	applicationKeys = 100_000
	latencyKeys     = 1000
)

// loadFlags returns flags of `atoll bench`. Its defaults are 50 connections and values of 100 bytes.
func loadFlags(workload string, keys int, more ...string) []string {
	flags := []string{"--workloads", workload, "--keys", strconv.Itoa(keys)}
	return append(flags, more...)
}

// contenders returns a server of each product, named after it.
func contenders(s setup, products ...string) (servers []contender) {
	for _, product := range products {
		servers = append(servers, contender{product, product, s})
	}
	return servers
}

func commandLoads() (loads []load) {
	prefill := 3 * *speedBenchKeys // That many random draws reach 95% of the keys or members.
	commands := []struct {
		workload, label string
		runs, prefill   int
	}{
		{"get", "`GET`", sustainedRuns, 0},
		{"set", "`SET`", longRuns, 0},
		{"incr", "`INCR`", sustainedRuns, prefill},
		{"hset", "`HSET`", sustainedRuns, prefill},
		{"zadd", "`ZADD`", sustainedRuns, prefill},
		{"mset", "`MSET` of 10 keys", sustainedRuns, 0},
	}
	for _, pipeline := range []int{1, 16} {
		for _, command := range commands {
			l := load{
				name:       command.workload,
				label:      command.label,
				flags:      loadFlags(command.workload, *speedBenchKeys),
				runs:       command.runs,
				pipeline:   pipeline,
				prefill:    command.prefill,
				persistent: contenders(setup{}, atollName),
				inMemory:   contenders(setup{}, redisName, valkeyName),
			}
			if pipeline > 1 {
				l.name += "-pipelined"
				l.label += fmt.Sprintf(", pipelines of %d", pipeline)
			}
			loads = append(loads, l)
		}
	}
	return loads
}

// applicationLoads returns what applications send. On Redis and Valkey, key prefixes take the place of namespaces.
func applicationLoads() (loads []load) {
	oneTenant := setup{namespaces: 1}
	for _, row := range []struct {
		name, workload, label string
		setup                 setup
	}{
		{"cache", "cache", "cache: `SET EX` and `GET`", oneTenant},
		{"tenants", "cache", "cache, a namespace for each connection", setup{namespaces: 50}},
		{"tls", "cache", "cache over TLS", setup{namespaces: 1, tls: true}},
		{"mixed", "mixed", "1,000 tenants with caches, limiters, locks and queues", setup{namespaces: 1000}},
		{"limiter", "limiter", "rate limiter", oneTenant},
		{"sliding-window", "sliding-window", "sliding window", oneTenant},
		{"session", "session", "session in a hash", oneTenant},
		{"feed", "feed", "feed in a list", oneTenant},
		{"watch", "watch", "transaction with `WATCH`", oneTenant},
		{"pubsub", "pubsub", "pub/sub delivery", oneTenant},
		{"list-queue", "list-queue", "job in a list", oneTenant},
		{"stream-queue", "stream-queue", "job in a stream", oneTenant},
		{"delayed-jobs", "delayed-jobs", "job in a sorted set", oneTenant},
		{"job-scripts", "job-scripts", "job of three scripts", oneTenant},
		{"sidekiq", "sidekiq", "Sidekiq job", oneTenant},
		{"celery", "celery", "Celery task", oneTenant},
		{"connect", "connect", "connect, `AUTH`, `GET`, close", setup{namespaces: 1, password: true}},
	} {
		loads = append(loads, load{
			name:       row.name,
			label:      row.label,
			flags:      loadFlags(row.workload, applicationKeys, "--namespaces", strconv.Itoa(row.setup.namespaces)),
			runs:       sustainedRuns,
			persistent: contenders(row.setup, atollName),
			inMemory:   contenders(row.setup, redisName, valkeyName),
		})
	}
	return loads
}

// groupLoads compares a group of three nodes with a Redis that has two replicas and append-only files.
// Redis never waits for its replicas, and its clients always connect to the primary.
func groupLoads() (loads []load) {
	for _, row := range []struct {
		workload, label string
		namespaces      int
	}{
		{"set-get", "`SET` and `GET`", 1},
		{"list-queue", "job in a list", 1},
		{"mixed", "1,000 tenants", 1000},
	} {
		loads = append(loads, load{
			name:  row.workload,
			label: row.label,
			flags: loadFlags(row.workload, applicationKeys, "--namespaces", strconv.Itoa(row.namespaces)),
			runs:  sustainedRuns,
			persistent: []contender{
				{"async", atollName, setup{group: true, namespaces: row.namespaces}},
				{"replicated", atollName, setup{group: true, namespaces: row.namespaces, durability: "replicated"}},
				{redisName, redisName, setup{group: true, appendFsync: "everysec"}},
				{"durable", atollName, setup{group: true, namespaces: row.namespaces, durability: "durable"}},
				{"balancer", atollName, setup{group: true, namespaces: row.namespaces, durability: "replicated", balancer: true}},
			},
		})
	}
	return loads
}

// appendOnlyLoads compares one node with a Redis that has an append-only file.
func appendOnlyLoads() []load {
	return []load{
		{
			name:       "large",
			label:      "`SET` and `GET` of 100 KB: `async`, and `appendfsync everysec`",
			flags:      loadFlags("set-get", 2000, "--size", "102400"),
			runs:       longRuns,
			persistent: contenders(setup{appendFsync: "everysec"}, atollName, redisName),
		},
		{
			name:       "fsync",
			label:      "`SET` on 200 connections: `local`, and `appendfsync always`",
			flags:      loadFlags("set", applicationKeys, "--connections", "200"),
			runs:       sustainedRuns,
			persistent: contenders(setup{namespaces: 1, durability: "local", appendFsync: "always"}, atollName, redisName),
		},
	}
}

// The names of the servers that `replicated` is compared with, besides a Redis that doesn't wait.
const (
	waitingRedisName = "Redis-wait"
	forwardedName    = "forwarded"
)

// waitContenders returns a Redis whose clients wait for both replicas, and a group whose clients write through a replica's own port.
func waitContenders() []contender {
	return []contender{
		{waitingRedisName, redisName, setup{group: true, appendFsync: "everysec", wait: true}},
		{forwardedName, atollName, setup{group: true, namespaces: 1, durability: "replicated", forwarded: true}},
	}
}

// waitLoad has 50 connections send SETs that wait for two replicas.
func waitLoad() load {
	direct := contender{"replicated", atollName, setup{group: true, namespaces: 1, durability: "replicated"}}
	return load{
		name:       "set",
		flags:      loadFlags("set", applicationKeys),
		runs:       sustainedRuns,
		persistent: append([]contender{direct}, waitContenders()...),
	}
}

func durabilities() []string { return []string{"async", "local", "replicated", "durable"} }

// latencyLoad has one connection write to a group of three nodes at each durability, and then to the waitContenders.
func latencyLoad() load {
	l := load{name: "set", flags: loadFlags("set", latencyKeys, "--connections", "1"), runs: shortRuns}
	for _, durability := range durabilities() {
		group := setup{group: true, namespaces: 1, durability: durability}
		l.persistent = append(l.persistent, contender{durability, atollName, group})
	}
	l.persistent = append(l.persistent, waitContenders()...)
	return l
}

// diskLoads run in this order on the same servers. The overwrites come first, so that the reads meet more than the single level of
// sstables that the fill has left. New keys come last, because the servers add different numbers of them.
func diskLoads() []load {
	loads := []load{
		{name: "set", label: "`SET` of existing keys", runs: longRuns},
		{name: "get", label: "`GET` of random keys", runs: sustainedRuns},
		{name: "zipf", label: "skewed keys, 95% reads", runs: sustainedRuns},
		{name: "set-new", label: "`SET` of new keys", runs: longRuns},
	}
	for i := range loads {
		loads[i].flags = loadFlags(loads[i].name, diskKeys(*speedMemory), "--size", strconv.Itoa(diskValueBytes))
	}
	return loads
}
