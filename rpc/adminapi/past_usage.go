package adminapi

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// History is the past usage of a namespace, a data node or the cluster.
type History struct {
	From   time.Time      `json:"from" doc:"start of the period"`
	To     time.Time      `json:"to" doc:"end of the period, which is the present"`
	StepMs int64          `json:"step_ms" doc:"length of the interval that one point covers"`
	Points []HistoryPoint `json:"points" doc:"oldest first; the last may cover an interval that has not ended, and an interval that was not recorded has none"`

	Marks    []HistoryMark `json:"marks,omitempty" doc:"changes of primary, promotions of regions, moves and splits, oldest first"`
	Warnings []string      `json:"warnings,omitempty" doc:"why the past usage may be incomplete, or may not last; absent for tenants"`
}

// The kinds of a HistoryMark.
const (
	MarkFailover   = "failover"
	MarkSwitchover = "switchover"
	MarkPromotion  = "promotion" // of a standby region
	MarkMove       = "move"
	MarkSplit      = "split"
)

// HistoryMark is an event that the charts of past usage show. A tenant gets only its time and its kind.
type HistoryMark struct {
	At        time.Time `json:"at"`
	Kind      string    `json:"kind" doc:"failover, switchover, promotion (of a standby region), move or split"`
	Group     uint32    `json:"group,omitempty" doc:"the group whose primary changed, or the source of a move"`
	FromNode  string    `json:"from_node,omitempty" doc:"the former primary"`
	ToNode    string    `json:"to_node,omitempty" doc:"the new primary"`
	Namespace string    `json:"namespace,omitempty" doc:"the namespace that was moved or split, if it still exists"`
	ToGroup   uint32    `json:"to_group,omitempty" doc:"the target of a move"`
	Region    string    `json:"region,omitempty" doc:"the region that was promoted"`
}

// HistoryPoint is the usage during one interval. That of a namespace or the cluster is summed over all nodes.
type HistoryPoint struct {
	At                time.Time `json:"at" doc:"start of the interval"`
	CommandsPerSecond float64   `json:"commands_per_second"`
	LatencyUs         float64   `json:"latency_us,omitempty" doc:"mean execution time of a command, in microseconds; absent if none was measured"`
	Hits              uint64    `json:"hits" doc:"number of reads that found their key"`
	Misses            uint64    `json:"misses"`
	Limited           uint64    `json:"limited" doc:"number of commands that a hard limit refused or delayed"`
	Keys              uint64    `json:"keys" doc:"number of keys at the end of the interval"`
	Bytes             uint64    `json:"bytes" doc:"size of the keys and values at the end of the interval"`

	LatencyP99Us           float64 `json:"latency_p99_us,omitempty" doc:"execution time that 99% of the commands stayed within, in microseconds, in the worst 30 seconds of the interval; absent if none was measured"`
	ExecutionMsPerSecond   float64 `json:"execution_ms_per_second,omitempty" doc:"time spent executing commands, including their disk reads; 1000 is one command running at all times"`
	DiskReadBytesPerSecond float64 `json:"disk_read_bytes_per_second,omitempty" doc:"bytes that commands read from the disk"`
	LoggedBytesPerSecond   float64 `json:"logged_bytes_per_second,omitempty" doc:"bytes that commands wrote to the replication log"`
	EvictionsPerSecond     float64 `json:"evictions_per_second,omitempty" doc:"keys that the eviction policy deleted"`

	CoveredMs            int64   `json:"covered_ms,omitempty" doc:"how much of the interval was recorded; the rates are means over this time"`
	ProcessorMsPerSecond float64 `json:"processor_ms_per_second,omitempty" doc:"of a node or the cluster: processor time; 1000 is one processor"`
	MemoryBytes          uint64  `json:"memory_bytes,omitempty" doc:"of a node or the cluster: the most resident memory"`
	DiskBytes            uint64  `json:"disk_bytes,omitempty" doc:"of a node or the cluster: the most disk space in use"`
	NodesDown            uint32  `json:"nodes_down,omitempty" doc:"of the cluster: the most data nodes that were not reporting at one time"`
	SizeUnknown          bool    `json:"size_unknown,omitempty" doc:"of the cluster: keys and bytes lack a group that has not reported"`
}

// UsageHistory returns a namespace's usage during the last hour.
func (c *Client) UsageHistory(ctx context.Context, name string) (History, error) {
	return call[History](ctx, c, http.MethodGet, namespace(name).withSuffix("/history"), nil)
}

// NamespaceHistory returns a namespace's usage during a period, which is 1h, 24h, 7d or 30d.
func (c *Client) NamespaceHistory(ctx context.Context, name, period string) (History, error) {
	return c.pastUsageOf(ctx, namespace(name), period)
}

// NodeHistory is NamespaceHistory for a data node.
func (c *Client) NodeHistory(ctx context.Context, id, period string) (History, error) {
	return c.pastUsageOf(ctx, node(id), period)
}

// ClusterHistory is NamespaceHistory for the whole cluster.
func (c *Client) ClusterHistory(ctx context.Context, period string) (History, error) {
	return c.pastUsageOf(ctx, at("/v1/cluster"), period)
}

func (c *Client) pastUsageOf(ctx context.Context, subject target, period string) (History, error) {
	return call[History](ctx, c, http.MethodGet, subject.withSuffix("/history?period="+url.QueryEscape(period)), nil)
}
