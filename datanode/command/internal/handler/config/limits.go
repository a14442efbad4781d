package config

import (
	"cmp"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/rpc"
)

// Limits are the executor's size limits, timeouts and other settings.
type Limits struct {
	RunCommands int // The maximum number of commands in a batch; default 128.
	RunBytes    int // Limits a batch's arguments, its replies and its written rows, each separately; default 1 MiB.
	// ForwardWrites makes a replica forward writes to the primary instead of refusing them.
	ForwardWrites bool
	// ForwardTimeout is how long the primary may be silent before a forwarded command fails; default 5 s.
	ForwardTimeout time.Duration
	// ApplyTimeout is how long a read on a replica waits for a write that it must show; default 5 s, which TimeoutScale
	// multiplies.
	ApplyTimeout time.Duration
	// HoldTimeout is how long a write is retried while the group has no primary that accepts writes; default 10 s.
	HoldTimeout time.Duration
	// TimeoutScale multiplies the defaults of ForwardTimeout and HoldTimeout, FAILOVER's default timeout, and the time
	// that a forwarded command waits for this node to take the primary's role.
	TimeoutScale rpc.TimeoutScale
	// NamespaceTimeout is the timeout for a request to change a namespace; default 10 s.
	NamespaceTimeout time.Duration
	// SecretBytesMin is the minimum length of a token in NAMESPACE ADD and NAMESPACE SET; default 1.
	SecretBytesMin int
	// ViewStaleMax is how long the node trusts tokens after it last heard from the metadata service. After that it
	// refuses new sessions and closes those that use a token. 0 means no limit.
	ViewStaleMax time.Duration
	// ScriptTime is how long a script may run before it is aborted and its writes are discarded; default 1 min.
	ScriptTime time.Duration
	// LoopBudget is how long a request may run on an event loop; default 250 µs.
	LoopBudget time.Duration
	// BudgetBytes is the node's memory budget, which the namespaces' commands and scripts share; default budget.DefaultBytes.
	BudgetBytes int
	// EvictionBytes is the memory for the access records of all namespaces with an eviction policy; default
	// evict.DefaultBytes.
	EvictionBytes int
	// EvictTimeout is how long a write to a full cache may wait while eviction frees nothing, before it gets OOM; default
	// 3 s, which TimeoutScale multiplies.
	EvictTimeout time.Duration
	// ScriptBytes limits the memory of scripts: the Lua values of one script may use a quarter of it; default 256 MiB.
	// All scripts together are limited by BudgetBytes.
	ScriptBytes int
	// SentinelNames are the names under which SENTINEL MASTERS lists the primary; default mymaster.
	SentinelNames []string
	// SentinelToken requires a token for the SENTINEL command and on the Sentinel port.
	SentinelToken bool
	// BulkBytes is the network layer's limit on the size of an argument. The executor only reports it in CONFIG GET.
	BulkBytes int
	// Threads is the number of the network layer's threads. CONFIG GET reports it as io-threads.
	Threads int
}

// ApplyDefaults replaces the limits that are zero by their defaults.
func ApplyDefaults(l *Limits) {
	setDefault(&l.RunCommands, 128)
	setDefault(&l.RunBytes, 1<<20)
	setDefault(&l.ForwardTimeout, l.TimeoutScale.Scale(5*time.Second))
	setDefault(&l.ApplyTimeout, l.TimeoutScale.Scale(5*time.Second))
	setDefault(&l.HoldTimeout, l.TimeoutScale.Scale(10*time.Second))
	setDefault(&l.NamespaceTimeout, 10*time.Second)
	setDefault(&l.SecretBytesMin, 1)
	setDefault(&l.ScriptTime, time.Minute)
	setDefault(&l.LoopBudget, 250*time.Microsecond)
	setDefault(&l.BudgetBytes, budget.DefaultBytes)
	setDefault(&l.EvictionBytes, evict.DefaultBytes)
	setDefault(&l.EvictTimeout, l.TimeoutScale.Scale(3*time.Second))
	setDefault(&l.ScriptBytes, 256<<20)
	if len(l.SentinelNames) == 0 {
		l.SentinelNames = []string{"mymaster"}
	}
}

func setDefault[T comparable](v *T, d T) { *v = cmp.Or(*v, d) }
