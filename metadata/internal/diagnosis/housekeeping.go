package diagnosis

import (
	"fmt"

	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkHousekeeping reports each namespace whose background work fails on a node.
func (f *finder) checkHousekeeping(node string) {
	if !f.reportIsCurrent(node) {
		return
	}
	reported := map[uint64]bool{}
	for _, failure := range f.reports[node].GetHealth().GetHousekeepingFailures() {
		n := f.State.Namespace(failure.NamespaceId)
		if n.GetState() != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE || reported[n.Id] {
			continue
		}
		reported[n.Id] = true
		summary := fmt.Sprintf("%s fails on node %s, and is retried: %s", failure.Task, node, failure.Error)
		f.addGeneralProblem(trouble.HousekeepingFailing, subject.Namespace(n.Name), summary)
	}
}
