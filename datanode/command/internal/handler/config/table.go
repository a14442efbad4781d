package config

import (
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Notify is the name of the only setting that a tenant may change.
const Notify = "notify-keyspace-events"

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

func (t *Tunables) list() []tunable {
	const unbounded = math.MaxInt64
	e := &t.Conns
	return []tunable{
		{name: "busy-reply-threshold", max: unbounded, unit: 1, value: &t.BusyMS},
		{name: "latency-monitor-threshold", max: unbounded, unit: 1, value: &t.LatencyMS},
		{name: "lua-time-limit", max: unbounded, unit: 1, value: &t.BusyMS},
		{name: "maxclients", min: 1, max: math.MaxUint32, unit: 1, value: &e.MaxClients, refuse: e.openFileLimitError},
		{name: "maxmemory-clients", min: min(clientMemoryMin, e.memoryMax), max: e.memoryMax, unit: 1, value: &e.MemoryBytes, read: parseMemory},
		{name: "slowlog-log-slower-than", min: -1, max: unbounded, unit: 1, value: &t.SlowMicros},
		{name: "slowlog-max-len", max: unbounded, unit: 1, value: &t.SlowLen},
		{name: "tracking-table-max-keys", max: unbounded, unit: 1, value: t.tracked},
		{name: "timeout", max: math.MaxInt32, unit: int64(time.Second), value: &e.IdleNanos},
	}
}

// notifyRow describes notify-keyspace-events. Its value is stored with the namespace, so the row's value only tells
// this row from the others.
func notifyRow() tunable {
	return tunable{name: Notify, max: math.MaxInt64, unit: 1, value: new(atomic.Int64), read: func(b []byte) (int64, string) {
		classes, err := keyevent.Parse(string(b))
		if err != nil {
			return 0, "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."
		}
		return int64(classes), ""
	}}
}

// String returns the value as CONFIG GET shows it.
func (k *tunable) String() string { return strconv.FormatInt(k.value.Load()/k.unit, 10) }

// openFileLimitError returns an error text if the limit on open files doesn't allow n clients, and otherwise "".
func (e *ConnLimits) openFileLimitError(n int64) string {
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
