// Package config implements CONFIG GET and CONFIG SET. It holds the settings that an admin can change while a node runs,
// and their table, with one row for each setting under the name that Redis uses. Limits has the executor's fixed settings,
// which come from the keys in cmd/atoll/internal/config.
package config

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Tunables are the settings of a node that CONFIG SET changes while it runs. Any goroutine may load them.
type Tunables struct {
	mu         sync.Mutex   // Serializes CONFIG SET.
	SlowMicros atomic.Int64 // Threshold of the slow log. A negative value disables the log.
	SlowLen    atomic.Int64 // Maximum number of entries in a namespace's slow log.
	LatencyMS  atomic.Int64 // Threshold for latency events. Zero disables them.
	BusyMS     atomic.Int64 // Running time after which a script's waiting clients get a BUSY error.
	Conns      ConnLimits
	tracked    *atomic.Int64 // Maximum number of tracked keys. With zero, only memory limits them.
	// slowThreshold is the smaller of the slow log's and the latency monitor's thresholds, so that a faster command
	// needs only one comparison. It is TimingOff if both are disabled, and then the clock isn't read for each command.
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

// SetInitial sets the initial limits, and must be called before the first connection. CONFIG SET can't raise MaxClients
// above clientsMax, unless that is 0. Nor can it raise MemoryBytes above memoryBytes, because the process's memory
// limit is based on that value.
func (e *ConnLimits) SetInitial(maxClients, memoryBytes int, idle time.Duration, clientsMax int) {
	e.MaxClients.Store(int64(maxClients))
	e.MemoryBytes.Store(int64(memoryBytes))
	e.IdleNanos.Store(int64(idle))
	e.memoryMax, e.clientsMax = int64(memoryBytes), int64(clientsMax)
}

const (
	// TimingOff is the result of SlowThreshold if neither the slow log nor the latency monitor is enabled.
	TimingOff         = math.MaxInt64
	slowMicrosDefault = 10_000
	slowLenDefault    = 128
	busyMSDefault     = 5000
	// clientMemoryMin is the minimum of the client-memory setting, in bytes.
	clientMemoryMin = 16 << 20
)

// Init sets the defaults. trackedKeysMax is where tracking-table-max-keys is stored; Init leaves its value alone.
func (t *Tunables) Init(trackedKeysMax *atomic.Int64) {
	t.tracked = trackedKeysMax
	t.SlowMicros.Store(slowMicrosDefault)
	t.SlowLen.Store(slowLenDefault)
	t.BusyMS.Store(busyMSDefault)
	t.Conns.SetInitial(10_000, 1<<30, 0, 0) // Defaults for an executor without a network server.
	t.updateSlowThreshold()
}

// SlowThreshold returns the duration, in nanoseconds, from which a command goes to the slow log or the latency monitor.
func (t *Tunables) SlowThreshold() int64 { return t.slowThreshold.Load() }

// updateSlowThreshold recomputes slowThreshold from the settings. A threshold that would overflow is capped
// below TimingOff.
func (t *Tunables) updateSlowThreshold() {
	least := int64(TimingOff)
	if us := t.SlowMicros.Load(); us >= 0 && t.SlowLen.Load() > 0 {
		least = min(us, TimingOff/1000) * 1000
	}
	if ms := t.LatencyMS.Load(); ms > 0 {
		least = min(least, min(ms, TimingOff/1_000_000)*1_000_000)
	}
	t.slowThreshold.Store(least)
}

// BusyReplyThreshold returns the busy-reply-threshold setting.
func (t *Tunables) BusyReplyThreshold() time.Duration {
	return time.Duration(t.BusyMS.Load()) * time.Millisecond
}
