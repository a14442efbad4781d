package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
	"github.com/atolldb/atoll/datanode/command/internal/observe/usagereport"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Usage builds this node's reports on the usage of tokens and namespaces. It is not safe for concurrent use.
type Usage = usagereport.Reporter

// NewUsage returns a Usage for the executor's node.
func NewUsage(e *Executor) *Usage {
	find := func(id uint64) (*usagereport.Namespace, *usagereport.Packed) {
		switch st, packed := e.stats.namespaces.findInAnyStage(id); {
		case st != nil:
			return &st.usage, nil
		case packed != nil:
			return nil, &packed.usage
		}
		return nil, nil
	}
	open := func(id uint64) *usagereport.Namespace { return &e.namespaceState(id).usage }
	process := func() usagereport.Process {
		used, resident := info.ProcessUse()
		return usagereport.Process{ProcessorTime: used, Processors: e.stats.processors, MemoryBytes: resident}
	}
	return usagereport.NewReporter(usagereport.Node{
		Queue: &e.stats.active, Find: find, Open: open, AfterReport: e.stats.namespaces.deactivateIdle, Process: process, Log: e.log,
	})
}

// initUsage prepares a new namespaceState for the usage reports.
func (n *nodeStats) initUsage(st *namespaceState) {
	st.usage = usagereport.Namespace{
		ID: st.id, Counters: &st.counters, Execution: &st.execution, Queue: &n.active, Connections: st.sessionCount, WithTokens: st.withTokens,
		Shard:  func(id placement.ShardID) *usagereport.Shard { return &st.shardState(id).usage },
		Forget: func() { n.namespaces.forget(st) },
	}
}

// withTokens implements usagereport.Namespace.WithTokens.
func (st *namespaceState) withTokens(read func(*usagereport.Tokens)) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for s, as := range st.sessions {
		st.tokens.Touch(as.token, s.activity.lastActiveMS.Load())
	}
	read(&st.tokens)
}
