package control

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
)

// movesReading describes the moves in one state.
type movesReading struct {
	count  int
	oldest time.Duration // since the request
}

func moves(controller func() *Controller) prometheus.Collector {
	return metric.New([]string{"state"}, func(emit func(movesReading, ...string)) {
		c := controller()
		if _, ok := c.leaderTerm(); !ok {
			return
		}
		for _, state := range []atollpb.MoveState{placement.Queued, placement.Running, placement.Failed} {
			var r movesReading
			for s := range c.node.State().ShardsByMoveState(state) {
				if s.Tenant.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
					r.count++
					r.oldest = max(r.oldest, time.Since(time.UnixMilli(s.Placement.Request.RequestedMs)))
				}
			}
			emit(r, strings.ToLower(strings.TrimPrefix(state.String(), "MOVE_STATE_")))
		}
	},
		metric.Of("atoll_control_moves", "Namespaces whose move is queued, running or has failed. Reported by the metadata leader.", func(r movesReading) float64 { return float64(r.count) }),
		metric.Of("atoll_control_move_oldest_seconds", "Time since the oldest of the moves in a state was requested. Reported by the metadata leader.", func(r movesReading) float64 { return r.oldest.Seconds() }),
	)
}
