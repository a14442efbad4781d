// Package stats counts what the clients of a node do, for each namespace and for the whole node. INFO, the Prometheus
// metrics and the usage reports all read these counters. Counting takes atomic additions, and allocates only when a
// namespace first uses a command. Everything in the package is safe for concurrent use.
package stats

import "github.com/atolldb/atoll/datanode/command/family"

// Counter names one of the counters that every namespace has. A new counter needs a constant here, a row in Metrics if
// Prometheus is to see it, and a call of Namespace.Add. Sums, CONFIG RESETSTAT and the label "_other" then cover it.
type Counter uint8

const (
	// Commands counts executed commands.
	Commands Counter = iota
	// Connections counts connections that have authenticated.
	Connections
	// InBytes counts the bytes of requests.
	InBytes
	// OutBytes counts the bytes of replies and pushed messages.
	OutBytes
	// Limited counts commands and connections that a hard limit refused or delayed.
	Limited
	// QuotaRefusals is the part of Limited that is not due to a limit on a rate or on execution time.
	QuotaRefusals
	// Hits counts lookups by reads that found their key.
	Hits
	// Misses counts lookups by reads that didn't find their key.
	Misses
	// ExpiredKeys counts keys that were deleted because they expired.
	ExpiredKeys
	// ExpiredFields counts hash fields that were deleted because they expired.
	ExpiredFields
	// EvictedKeys counts keys that were deleted to make room.
	EvictedKeys
	// ExecutionNanos counts the time that commands and their other work took to execute on this node. Package exectime adds to it.
	ExecutionNanos
	// DiskReadBytes counts the bytes that were read from sstables because the caches lacked them.
	DiskReadBytes
	// LoggedBytes counts the bytes of rows that this node has appended to the log as the primary.
	LoggedBytes
	// RejectedConnections counts connections that were refused because the node had too many. It is 0 for a namespace.
	RejectedConnections
	// EvictedConnections counts connections that were closed to free client-memory. It is 0 for a namespace.
	EvictedConnections

	counterCount
)

// Metric describes the Prometheus metric of a counter. Its only label is the namespace.
type Metric struct {
	Counter    Counter
	Name, Help string
}

// Metrics lists the counters that are exported to Prometheus.
func Metrics() []Metric {
	return []Metric{
		{Connections, "atoll_namespace_connections_opened_total", "Connections that authenticated for the namespace."},
		{InBytes, "atoll_namespace_in_bytes_total", "Request bytes received from this node's clients."},
		{OutBytes, "atoll_namespace_out_bytes_total", "Reply bytes sent to this node's clients."},
		{Limited, "atoll_namespace_limited_total", "Commands and connections refused or delayed by a hard limit of the namespace."},
		{QuotaRefusals, "atoll_namespace_quota_refusals_total", "Commands and connections refused by a hard limit on keys, bytes, connections or the size of a value. Throttling doesn't count."},
		{Hits, "atoll_namespace_keyspace_hits_total", "Key lookups for reads on this node that found the key."},
		{Misses, "atoll_namespace_keyspace_misses_total", "Key lookups for reads on this node that did not find the key."},
		{ExpiredKeys, "atoll_namespace_expired_keys_total", "Keys deleted or replaced because they expired. Counted on the primary."},
		{ExpiredFields, "atoll_namespace_expired_fields_total", "Hash fields deleted because they expired. Counted on the primary."},
		{EvictedKeys, "atoll_namespace_evicted_keys_total", "Keys deleted by the namespace's eviction policy. Counted on the primary."},
		{ExecutionNanos, "atoll_namespace_execution_seconds_total", "Time spent executing the namespace's commands and its background work on this node, without waits for locks, commits and limits."},
		{DiskReadBytes, "atoll_namespace_disk_read_bytes_total", "Bytes read from data files for the namespace because the node's caches lacked them. Compactions don't count."},
		{LoggedBytes, "atoll_namespace_logged_bytes_total", "Bytes of the namespace's writes that were appended to the log. Counted on the primary."},
	}
}

// Counts is a snapshot of the counters of a namespace or a node.
type Counts struct {
	Of     [counterCount]uint64         // Indexed by Counter.
	Errors [family.ErrorCodesMax]uint64 // Error replies, by the index of their code.
}

// The factors for add. Counts wrap around, and minus is -1 modulo 2^64.
const plus, minus = 1, ^uint64(0)

// add adds each element of from, multiplied by sign, to the same element of to.
func add(to, from []uint64, sign uint64) {
	for i, n := range from {
		to[i] += sign * n
	}
}

func (c *Counts) add(o *Counts, sign uint64) {
	add(c.Of[:], o.Of[:], sign)
	add(c.Errors[:], o.Errors[:], sign)
}

// since returns c minus base, the counts at the last reset. base is nil if there was no reset.
func (c Counts) since(base *Counts) Counts {
	if base != nil {
		c.add(base, minus)
	}
	return c
}

// ErrorReplies returns the number of error replies with any code.
func (c *Counts) ErrorReplies() (n uint64) {
	for _, e := range c.Errors {
		n += e
	}
	return n
}

// AddQuotaRefusals counts commands or connections that were refused by a limit other than a rate.
func (ns *Namespace) AddQuotaRefusals(n uint64) {
	ns.Add(QuotaRefusals, n)
	ns.Add(Limited, n)
}
