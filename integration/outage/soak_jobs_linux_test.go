package outage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

const (
	soakValueBytes  = 200
	soakCachedBytes = 4 << 10
	// soakValueBytesMax is the limit of a limited tenant. The ledger's largest value has half that size.
	soakValueBytesMax = 8 << 10
	// soakCommandsPerSecond is the limit of the throttled tenant. Only its bursts exceed it.
	soakCommandsPerSecond = 100
)

// soakKind says which jobs a tenant has.
type soakKind string

const (
	soakPlain     soakKind = "plain"
	soakCache     soakKind = "cache"
	soakLimited   soakKind = "limited"
	soakDocuments soakKind = "documents"
	soakSeries    soakKind = "series"
	soakThrottled soakKind = "throttled"
	soakExported  soakKind = "exported" // Has only what Redis can hold, and no keys that expire during a comparison.
)

// soakKinds repeats over the tenants' ranks. Its length is odd, so that each kind meets each group and each durability.
var soakKinds = []soakKind{soakPlain, soakPlain, soakCache, soakDocuments, soakSeries, soakLimited, soakPlain}

// soakJob is one pipeline of an application. Once it has run for each of a tenant's slots, further runs add no data.
//
// In its commands, SLOT is the slot, SLOTS their number, UNIQUE a random number, VALUE and CACHED are random texts, and SCRIPT is
// the script. The ledger ignores keys that begin with a brace.
type soakJob struct {
	name     string
	weight   int
	kinds    []soakKind // The kinds that have the job. Nil means all.
	setup    string     // Runs once, before the job.
	script   string
	commands []string
	noFill   bool   // It leaves no lasting data.
	refusal  string // If it is set, the job must get an error that begins with it.
}

const (
	soakChannel = "events"
	soakQueue   = "{app}queue"

	soakCountScript   = `redis.call('hincrby', KEYS[1], ARGV[1], 1) return redis.call('hlen', KEYS[1])`
	soakConsumeScript = `local read = redis.call('xreadgroup', 'group', 'workers', 'one', 'count', 10, 'streams', KEYS[1], '>')
		for _, entry in ipairs(read and read[1][2] or {}) do redis.call('xack', KEYS[1], 'workers', entry[1]) end`
)

var soakJobs = []soakJob{
	{name: "read", weight: 12, noFill: true, commands: []string{"GET {app}string:SLOT", "HGET {app}hash SLOT"}},
	{name: "string", weight: 4, commands: []string{"SET {app}string:SLOT VALUE"}},
	{name: "hash", weight: 2, commands: []string{"HSET {app}hash SLOT VALUE"}},
	{name: "list", weight: 2, commands: []string{"LPUSH {app}list VALUE", "LTRIM {app}list 0 SLOTS", "LRANGE {app}list 0 4"}},
	{name: "set", weight: 2, commands: []string{"SREM {app}set SLOT", "SADD {app}set SLOT", "SRANDMEMBER {app}set"}},
	{name: "sorted set", weight: 2, commands: []string{"ZADD {app}sorted UNIQUE SLOT", "ZREVRANGE {app}sorted 0 9"}},
	{name: "transaction", weight: 2, commands: []string{"MULTI", "INCR {app}counter", "SETBIT {app}bits SLOT 1", "PFADD {app}visitors SLOT", "EXEC"}},
	{name: "script", weight: 2, script: soakCountScript, commands: []string{"EVAL SCRIPT 1 {app}counts SLOT"}},
	{
		name: "stream", weight: 2, script: soakConsumeScript, setup: "XGROUP CREATE {app}stream workers $ MKSTREAM",
		commands: []string{"XADD {app}stream MAXLEN SLOTS * value VALUE", "EVAL SCRIPT 1 {app}stream"},
	},
	{name: "publish", weight: 2, noFill: true, commands: []string{"PUBLISH " + soakChannel + " VALUE"}},
	{name: "enqueue", weight: 2, commands: []string{"LPUSH " + soakQueue + " UNIQUE", "LTRIM " + soakQueue + " 0 3"}},
	{
		name: "session", weight: 4, kinds: []soakKind{soakPlain, soakLimited, soakSeries}, noFill: true,
		commands: []string{"SET {session}UNIQUE VALUE EX 20"},
	},
	{name: "cache", weight: 6, kinds: []soakKind{soakCache}, commands: []string{"SET {app}cached:UNIQUE CACHED EX 1000000"}},
	{
		name: "JSON", weight: 4, kinds: []soakKind{soakDocuments},
		commands: []string{`JSON.SET {app}json:SLOT $ {"count":0,"text":"VALUE"}`, "JSON.NUMINCRBY {app}json:SLOT $.count 1"},
	},
	{
		name: "search", weight: 4, kinds: []soakKind{soakDocuments},
		setup:    "FT.CREATE products ON HASH PREFIX 1 {app}product: SCHEMA title TEXT price NUMERIC",
		commands: []string{"HSET {app}product:SLOT title wordUNIQUE,common price SLOT", "FT.SEARCH products common LIMIT 0 3"},
	},
	{
		name: "time series", weight: 6, kinds: []soakKind{soakSeries},
		commands: []string{"TS.ADD {app}series * SLOT RETENTION 60000 ON_DUPLICATE LAST", "TS.RANGE {app}series - + COUNT 10"},
	},
	{name: "Bloom filter", weight: 2, kinds: []soakKind{soakSeries}, commands: []string{"BF.ADD {app}filter SLOT"}},
	{
		name: "oversized value", weight: 1, kinds: []soakKind{soakLimited}, noFill: true, refusal: "LIMIT value bytes:",
		commands: []string{"SET {app}oversized CACHEDCACHEDCACHED"},
	},
	{
		name: "burst", weight: 1, kinds: []soakKind{soakThrottled}, noFill: true,
		commands: slices.Repeat([]string{"EXISTS {app}hash"}, 2*soakCommandsPerSecond),
	},
}

func (j soakJob) isFor(kind soakKind) bool { return j.kinds == nil || slices.Contains(j.kinds, kind) }

// expand returns a job's commands for one slot of the tenant.
func (t *soakTenant) expand(job soakJob, slot int) (commands [][]string) {
	for _, template := range job.commands {
		args := strings.Fields(template)
		for i, arg := range args {
			arg = strings.ReplaceAll(arg, "SLOTS", strconv.Itoa(t.slots))
			arg = strings.ReplaceAll(arg, "SLOT", strconv.Itoa(slot))
			arg = strings.ReplaceAll(arg, "UNIQUE", strconv.Itoa(rand.IntN(1e9)))
			if strings.Contains(arg, "VALUE") {
				arg = strings.ReplaceAll(arg, "VALUE", randomLetters(soakValueBytes))
			}
			if strings.Contains(arg, "CACHED") {
				arg = strings.ReplaceAll(arg, "CACHED", randomLetters(soakCachedBytes))
			}
			args[i] = strings.ReplaceAll(arg, "SCRIPT", job.script)
		}
		commands = append(commands, args)
	}
	return commands
}

func randomLetters(count int) string {
	text := make([]byte, count)
	for i := range text {
		text[i] = 'a' + byte(rand.IntN(26))
	}
	return string(text)
}

// fill runs each job for each slot, because the load would take hours to fill an unpopular tenant. It may be repeated after a failure.
func (t *soakTenant) fill() error {
	c, err := dialSoak(t.copies()[0].Addr, t.Token)
	if err != nil {
		return err
	}
	defer c.Close()
	var commands [][]string
	for _, job := range soakJobs {
		if job.noFill || !job.isFor(t.kind) {
			continue
		}
		if job.setup != "" {
			_, err := c.pipeline(strings.Fields(job.setup))
			if err != nil && !strings.Contains(err.Error(), "already exists") {
				return fmt.Errorf("set up %s in %s: %w", job.name, t.Name, err)
			}
		}
		for slot := range t.slots {
			commands = append(commands, t.expand(job, slot)...)
		}
	}
	if _, err := c.pipeline(commands...); err != nil {
		return fmt.Errorf("fill %s: %w", t.Name, err)
	}
	return nil
}
