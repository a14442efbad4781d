package command

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// tunables are the settings of a node that CONFIG SET changes while it runs.
type tunables struct {
	mu         sync.Mutex   // Serializes CONFIG SET.
	slowMicros atomic.Int64 // Threshold of the slow log. A negative value disables the log.
	slowLen    atomic.Int64 // Maximum number of entries in a namespace's slow log.
	latencyMS  atomic.Int64 // Threshold for latency events. Zero disables them.
	busyMS     atomic.Int64 // Running time after which a script's waiting clients get a BUSY error.
	connLimits ConnLimits
	tracked    *atomic.Int64 // Maximum number of tracked keys. With zero, only memory limits them.
	// slowThreshold is the smaller of the slow log's and the latency monitor's thresholds, so that a faster command
	// needs only one comparison. It is timingOff if both are disabled, and then the clock isn't read for each command.
	slowThreshold atomic.Int64 // In nanoseconds.
}

// ConnLimits holds the limits on client connections. CONFIG SET can change them, so package resp loads a limit each
// time that it checks one.
type ConnLimits struct {
	MaxClients  atomic.Int64
	MemoryBytes atomic.Int64 // Limit on the total size of all clients' buffers.
	IdleNanos   atomic.Int64 // Idle timeout. Zero disables it.
	memoryMax   int64        // Initial value of MemoryBytes, which CONFIG SET can't exceed.
	clientsMax  int64        // Most clients that the limit on open files allows, or 0 for no bound.
}

// Begin sets the initial limits, and must be called before the first connection. CONFIG SET can't raise MaxClients
// above clientsMax, unless that is 0. Nor can it raise MemoryBytes above memoryBytes, because the process's memory
// limit is based on that value.
func (e *ConnLimits) Begin(maxClients, memoryBytes int, idle time.Duration, clientsMax int) {
	e.MaxClients.Store(int64(maxClients))
	e.MemoryBytes.Store(int64(memoryBytes))
	e.IdleNanos.Store(int64(idle))
	e.memoryMax, e.clientsMax = int64(memoryBytes), int64(clientsMax)
}

// ConnLimits returns the connection limits that the network layer, package resp, enforces.
func (e *Executor) ConnLimits() *ConnLimits { return &e.tunables.connLimits }

const (
	timingOff         = math.MaxInt64
	slowMicrosDefault = 10_000
	slowLenDefault    = 128
	busyMSDefault     = 5000
	// clientMemoryMin is the minimum of the client-memory setting, in bytes.
	clientMemoryMin = 16 << 20
)

// begin sets the defaults.
func (t *tunables) begin() {
	t.slowMicros.Store(slowMicrosDefault)
	t.slowLen.Store(slowLenDefault)
	t.busyMS.Store(busyMSDefault)
	t.connLimits.Begin(10_000, 1<<30, 0, 0) // Defaults for an executor without a network server.
	t.updateSlowThreshold()
}

// updateSlowThreshold recomputes slowThreshold from the settings.
func (t *tunables) updateSlowThreshold() {
	least := int64(timingOff)
	if us := t.slowMicros.Load(); us >= 0 && t.slowLen.Load() > 0 {
		least = nanoseconds(us, time.Microsecond)
	}
	if ms := t.latencyMS.Load(); ms > 0 {
		least = min(least, nanoseconds(ms, time.Millisecond))
	}
	t.slowThreshold.Store(least)
}

// nanoseconds converts n units to nanoseconds. On overflow it returns the largest value below timingOff.
func nanoseconds(n int64, unit time.Duration) int64 {
	if n > (timingOff-1)/int64(unit) {
		return timingOff - 1
	}
	return n * int64(unit)
}

// tunable describes a setting that CONFIG SET can change, under the name that Redis uses.
type tunable struct {
	name     string
	min, max int64 // Bounds of the argument of CONFIG SET.
	unit     int64 // The argument is multiplied by unit before it is stored in value.
	value    *atomic.Int64
	// read parses the argument. If read is nil, the argument is a plain integer.
	read func([]byte) (v int64, refusal string)
	// refuse is an optional further check of a value that is within the bounds.
	refuse func(v int64) (refusal string)
}

func (t *tunables) list() []tunable {
	const unbounded = math.MaxInt64
	e := &t.connLimits
	return []tunable{
		{name: "busy-reply-threshold", max: unbounded, unit: 1, value: &t.busyMS},
		{name: "latency-monitor-threshold", max: unbounded, unit: 1, value: &t.latencyMS},
		{name: "lua-time-limit", max: unbounded, unit: 1, value: &t.busyMS},
		{name: "maxclients", min: 1, max: math.MaxUint32, unit: 1, value: &e.MaxClients, refuse: e.tooManyClients},
		{name: "maxmemory-clients", min: min(clientMemoryMin, e.memoryMax), max: e.memoryMax, unit: 1, value: &e.MemoryBytes, read: parseMemory},
		{name: "slowlog-log-slower-than", min: -1, max: unbounded, unit: 1, value: &t.slowMicros},
		{name: "slowlog-max-len", max: unbounded, unit: 1, value: &t.slowLen},
		{name: "tracking-table-max-keys", max: unbounded, unit: 1, value: t.tracked},
		{name: "timeout", max: math.MaxInt32, unit: int64(time.Second), value: &e.IdleNanos},
	}
}

// String returns the value as CONFIG GET shows it.
func (k *tunable) String() string { return strconv.FormatInt(k.value.Load()/k.unit, 10) }

// tooManyClients returns an error text if the limit on open files doesn't allow n clients, and otherwise "".
func (e *ConnLimits) tooManyClients(n int64) string {
	if e.clientsMax == 0 || n <= e.clientsMax {
		return ""
	}
	return "The operating system is not able to handle the specified number of clients, try with " + strconv.FormatInt(e.clientsMax, 10)
}

// parse parses and validates an argument of CONFIG SET. It returns the value to store, or Redis' error text.
func (k *tunable) parse(b []byte) (v int64, refusal string) {
	read := k.read
	if read == nil {
		read = parseInteger
	}
	if v, refusal = read(b); refusal != "" {
		return 0, refusal
	}
	if v < k.min || v > k.max {
		return 0, "argument must be between " + strconv.FormatInt(k.min, 10) + " and " + strconv.FormatInt(k.max, 10) + " inclusive"
	}
	if k.refuse != nil {
		refusal = k.refuse(v)
	}
	return v * k.unit, refusal
}

func parseInteger(b []byte) (v int64, refusal string) {
	v, ok := datatype.ParseInt(b)
	if !ok {
		return 0, "argument couldn't be parsed into an integer"
	}
	return v, ""
}

// parseMemory parses a size with a unit as Redis does: k is 1,000 bytes, and kb is 1,024. It refuses a percentage,
// which in Redis refers to maxmemory, because Atoll has that setting only for namespaces.
func parseMemory(b []byte) (v int64, refusal string) {
	const bad = "argument must be a memory or percent value"
	digits, by := strings.ToLower(string(b)), int64(1)
	if strings.HasSuffix(digits, "%") {
		return 0, "a percentage is not supported, because the node has no maxmemory: give a size in bytes"
	}
	for _, u := range [...]struct {
		name string
		by   int64
	}{{"kb", 1 << 10}, {"mb", 1 << 20}, {"gb", 1 << 30}, {"k", 1e3}, {"m", 1e6}, {"g", 1e9}, {"b", 1}} {
		if rest, ok := strings.CutSuffix(digits, u.name); ok {
			digits, by = rest, u.by
			break
		}
	}
	n, err := strconv.ParseUint(digits, 10, 63)
	if err != nil || int64(n) > math.MaxInt64/by {
		return 0, bad
	}
	return int64(n) * by, ""
}

// configSet implements CONFIG SET, and applies either all of the given settings or none. Only admins may change the
// node's tunables. A tenant may set notify-keyspace-events, which is stored with its namespace for the whole cluster.
// All other settings are fixed when the node starts.
func configSet(c *Ctx) {
	for i := 2; i < len(c.Args); i += 2 {
		const hint = "can't set immutable config: it belongs to the namespace, and an operator changes it with atoll ns update NAME "
		switch {
		case is(c.Args[i], "maxmemory"):
			c.failSetting(i, hint+"--limit bytes=SIZE")
			return
		case is(c.Args[i], "maxmemory-policy"):
			c.failSetting(i, hint+"--eviction POLICY")
			return
		case !is(c.Args[i], settingNotify) && !c.Session.auth.grant.Admin():
			c.Fail(errAdmin)
			return
		}
	}
	if len(c.Args)%2 != 0 {
		c.Fail(family.ErrSyntax)
		return
	}
	t := &c.ex.tunables
	notify := notifySetting()
	chosen, ok := t.choose(c, notify)
	if !ok {
		return
	}
	values := make([]int64, len(chosen))
	for i := range chosen {
		var refusal string
		if values[i], refusal = chosen[i].parse(c.Args[3+2*i]); refusal != "" {
			c.failSetting(2+2*i, refusal)
			return
		}
	}
	if i := slices.IndexFunc(chosen, func(k tunable) bool { return k.value == notify.value }); i >= 0 {
		if !c.setNotify(keyevent.Classes(values[i])) {
			return
		}
		chosen, values = slices.Delete(chosen, i, i+1), slices.Delete(values, i, i+1)
	}
	if len(chosen) == 0 {
		c.Out.OK()
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	changes := make([]any, 0, 2*len(chosen)+2)
	for i := range chosen {
		chosen[i].value.Store(values[i])
		changes = append(changes, chosen[i].name, chosen[i].String())
	}
	t.updateSlowThreshold()
	c.ex.log.Info("settings were changed, until the process ends", append(changes, "token", c.Session.auth.grant.TokenID)...)
	c.Out.OK()
}

// choose returns the settings that a CONFIG SET command names. It looks them up among the node's settings and the
// additional setting more. If a name is unknown, immutable or repeated, choose replies with an error. As in Redis, all
// names are checked before any value is parsed.
func (t *tunables) choose(c *Ctx, more tunable) (chosen []tunable, ok bool) {
	known, list := settings(c), append(t.list(), more)
	for i := 2; i < len(c.Args); i += 2 {
		if !slices.ContainsFunc(known, func(s [2]string) bool { return is(c.Args[i], s[0]) }) {
			c.Out.Error("ERR Unknown option or number of arguments for CONFIG SET - '" + printable(c.Args[i], 128) + "'")
			return nil, false
		}
		at := slices.IndexFunc(list, func(k tunable) bool { return is(c.Args[i], k.name) })
		if at < 0 {
			c.failSetting(i, "can't set immutable config")
			return nil, false
		}
		if slices.ContainsFunc(chosen, func(k tunable) bool { return k.value == list[at].value }) {
			c.failSetting(i, "duplicate parameter")
			return nil, false
		}
		chosen = append(chosen, list[at])
	}
	return chosen, true
}

// failSetting replies with the CONFIG SET error for the parameter in Args[i].
func (c *Ctx) failSetting(i int, why string) {
	c.Out.Error("ERR CONFIG SET failed (possibly related to argument '" + printable(c.Args[i], 128) + "') - " + why)
}
