package metadata

import (
	"context"
	"math"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atolldb/atoll/metadata/internal/region/regionstatus"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/metric"
)

// regionMetrics returns the collectors of the regions' roles and lags.
func (n *Node) regionMetrics() []prometheus.Collector {
	active := metric.New([]string{"region"}, func(emit func(bool, ...string)) {
		for _, region := range n.regionsIfLeader() {
			emit(region.Role == adminapi.RegionActive, region.Name)
		}
	}, metric.Of("atoll_region_active", "1 for the region that takes writes, and 0 for the others. Reported by the metadata leader.", metric.Bool))

	lag := metric.New([]string{"region", "group"}, func(emit func(adminapi.RegionGroup, ...string)) {
		for _, region := range n.regionsIfLeader() {
			for _, g := range region.Groups {
				emit(g, region.Name, strconv.FormatUint(uint64(g.ID), 10))
			}
		}
	}, metric.Of("atoll_region_lag_seconds",
		"The region has all writes of the group that are older than this. 0 in the primary's region, and NaN without a known copy. Reported by the metadata leader.", lagSeconds))
	return []prometheus.Collector{active, lag}
}

func lagSeconds(g adminapi.RegionGroup) float64 {
	if g.LagMs == nil {
		return math.NaN()
	}
	return float64(*g.LagMs) / 1000
}

func (n *Node) regionsIfLeader() []adminapi.Region {
	if _, ok := n.consensus.ReadyLeaderTerm(); !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), voterHealthWait)
	defer cancel()
	list, err := n.control.Reports(ctx)
	if err != nil { // The leadership has just ended.
		return nil
	}
	reports := regionstatus.Reports{}
	for _, report := range list {
		reports[report.NodeId] = report
	}
	return regionstatus.Describe(n.consensus.State(), reports, nil)
}
