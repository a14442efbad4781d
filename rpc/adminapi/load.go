package adminapi

// Load is the work that a namespace causes. A figure is absent if it is 0, or if the nodes run an earlier release.
type Load struct {
	ExecutionMsPerSecond   float64 `json:"execution_ms_per_second,omitempty" doc:"time spent executing commands during the last 10 seconds or so, without waits for locks, replicas and limits; it includes disk reads, and is not processor time; 1000 is one command running at all times"`
	DiskReadBytesPerSecond uint64  `json:"disk_read_bytes_per_second,omitempty" doc:"bytes that commands read from the disk"`
	LoggedBytesPerSecond   uint64  `json:"logged_bytes_per_second,omitempty" doc:"bytes that commands wrote to the replication log"`
	LatencyUs              float64 `json:"latency_us,omitempty" doc:"mean execution time of a command, in microseconds"`
	LatencyP99Us           float64 `json:"latency_p99_us,omitempty" doc:"execution time that 99% of the commands stayed within, in microseconds, on the node where it is highest"`
}

// These values of NamespaceQuery.Sort order all namespaces by one figure of their Load, the highest first.
const (
	SortExecution = "execution"
	SortDiskRead  = "disk_read"
	SortLogged    = "logged"
	SortLatency   = "latency"
	SortP99       = "p99"
)

// LoadSorts returns the orders by a figure of Load.
func LoadSorts() []string {
	return []string{SortExecution, SortDiskRead, SortLogged, SortLatency, SortP99}
}

// Figure returns the figure that one of LoadSorts orders by, or 0 for another order.
func (l Load) Figure(sort string) float64 {
	switch sort {
	case SortExecution:
		return l.ExecutionMsPerSecond
	case SortDiskRead:
		return float64(l.DiskReadBytesPerSecond)
	case SortLogged:
		return float64(l.LoggedBytesPerSecond)
	case SortLatency:
		return l.LatencyUs
	case SortP99:
		return l.LatencyP99Us
	}
	return 0
}

// NodeLoad is a data node's use of processors and memory.
type NodeLoad struct {
	ProcessorMsPerSecond uint64          `json:"processor_ms_per_second" doc:"processor time that the node's process used during the last 10 seconds or so; 1000 is one processor"`
	Processors           uint64          `json:"processors" doc:"number of processors that the process may use"`
	MemoryBytes          uint64          `json:"memory_bytes,omitempty" doc:"resident memory of the process; absent if the system doesn't report it"`
	MemoryLimitBytes     uint64          `json:"memory_limit_bytes,omitempty" doc:"memory that the process may use, which is the container's limit or else the machine's memory; absent if it is unknown"`
	MemoryBudgetBytes    uint64          `json:"memory_budget_bytes,omitempty" doc:"the node's configuration key memory; absent if it is not set, or the node runs an earlier release"`
	Busiest              []NamespaceLoad `json:"busiest,omitempty" doc:"up to 10 namespaces with the most execution time on this node, in that order"`
}

// NamespaceLoad is the work that a namespace causes on one node.
type NamespaceLoad struct {
	Namespace         string `json:"namespace" example:"acme"`
	CommandsPerSecond uint64 `json:"commands_per_second"`
	Load
}
