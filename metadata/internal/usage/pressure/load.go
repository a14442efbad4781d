package pressure

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// AddLoad returns a namespace's load on some nodes together with the load that one more node has reported.
func AddLoad(sum adminapi.Load, u *atollpb.NamespaceUse) adminapi.Load {
	executionMs, latencyUs := float64(u.ExecutionNsPerSecond)/1e6, float64(u.LatencyMeanNs)/1e3
	switch {
	case sum.LatencyUs == 0:
		sum.LatencyUs = latencyUs
	case latencyUs > 0 && executionMs > 0: // Execution time divided by the mean gives each side's share of the commands.
		sum.LatencyUs = (sum.ExecutionMsPerSecond + executionMs) / (sum.ExecutionMsPerSecond/sum.LatencyUs + executionMs/latencyUs)
	}
	sum.ExecutionMsPerSecond += executionMs
	sum.DiskReadBytesPerSecond += u.DiskReadBytesPerSecond
	sum.LoggedBytesPerSecond += u.LoggedBytesPerSecond
	sum.LatencyP99Us = max(sum.LatencyP99Us, float64(u.LatencyP99Ns)/1e3)
	return sum
}

// TopByLoad returns the ids of the first limit namespaces that match, by adminapi.SortBytes or one of adminapi.LoadSorts. It omits
// those whose figure is 0. An order by load reads only the namespaces that have any load.
func (r *Ranking) TopByLoad(sort string, limit int, matches func(*atollpb.Namespace) bool) []uint64 {
	candidates := r.loaded
	figure := func(s *Score) float64 { return s.load.Figure(sort) }
	if sort == adminapi.SortBytes {
		candidates = r.byID
		figure = func(s *Score) float64 { return float64(s.bytes) }
	}
	var scores []*Score
	for _, s := range candidates {
		if figure(s) > 0 && matches(s.Namespace) {
			scores = append(scores, s)
		}
	}
	slices.SortFunc(scores, func(a, b *Score) int {
		if c := cmp.Compare(figure(b), figure(a)); c != 0 {
			return c
		}
		return compare(a, b)
	})
	return firstIDs(scores, limit)
}
