package console

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

type nodePage struct {
	adminapi.Node
	Member   section[adminapi.GroupMember] // The node as a member of its group.
	Slowest  *adminapi.GroupMember         // For a primary, the replica that lags most, if any lag is known.
	Problems section[[]problemRow]
	Load     *adminapi.NodeLoad // Nil unless the node is live, and has reported it.
	Disk     *adminapi.DiskUse
	History  timeline
}

func showNode(r *request) error {
	node, err := r.api.Node(r.Context(), r.PathValue("id"))
	if err != nil {
		return err
	}
	page := nodePage{Node: node}
	var all sync.WaitGroup
	all.Go(func() {
		page.Problems = loadSection(r, func(ctx context.Context) ([]problemRow, error) {
			v, err := loadVerdict(ctx, r)
			return slices.DeleteFunc(v.Problems, func(p problemRow) bool { return p.Node != node.ID }), err
		})
	})
	all.Go(func() {
		page.History = loadTimeline(r, nodeMeasures(), time.Time{}, func(ctx context.Context, period string) (adminapi.History, error) {
			return r.api.NodeHistory(ctx, node.ID, period)
		})
	})
	page.Member = loadSection(r, func(ctx context.Context) (own adminapi.GroupMember, _ error) {
		group, err := r.api.Group(ctx, node.Group)
		for _, m := range group.Members {
			switch {
			case m.ID == node.ID:
				own = m
			case m.Standby: // Its lag would hide that of the replicas which writes wait for.
			case node.Role == "primary" && m.BehindMs != nil && (page.Slowest == nil || *m.BehindMs > *page.Slowest.BehindMs):
				page.Slowest = &m
			}
		}
		return own, err
	})
	all.Wait()
	// The diagnosis knows that a process has stopped some seconds before its last report expires.
	page.Live = node.Live && !slices.ContainsFunc(page.Problems.Value, func(p problemRow) bool { return p.Code == "node_down" })
	if node.Report != nil {
		page.Disk = node.Report.Disk
		if page.Live { // Unlike the disk's figures, these mean nothing once the process has stopped.
			page.Load = node.Report.Load
		}
	}
	r.Title, r.Live = "Node "+node.ID, true
	render(r, http.StatusOK, "node", page)
	return nil
}

// ProcessorPercent returns how much the node uses of all its processors.
func (p nodePage) ProcessorPercent() int {
	return percent(p.Load.ProcessorMsPerSecond, 1000*p.Load.Processors)
}

// MemoryMax returns the node's memory budget, or the memory of its container or machine if that is less or no budget is set. 0 means unknown.
func (p nodePage) MemoryMax() uint64 {
	budget, available := p.Load.MemoryBudgetBytes, p.Load.MemoryLimitBytes
	if budget == 0 || available == 0 {
		return max(budget, available)
	}
	return min(budget, available)
}

// ExecutionPercent returns a namespace's execution time as a share of the elapsed time.
func (nodePage) ExecutionPercent(n adminapi.NamespaceLoad) int {
	return percent(uint64(n.ExecutionMsPerSecond), 1000)
}

// diskPercent returns how full the filesystem of a node is.
func diskPercent(d *adminapi.DiskUse) int {
	return percent(d.CapacityBytes-min(d.FreeBytes, d.CapacityBytes), d.CapacityBytes)
}
