package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
)

// checkWitnesses reports whether some node has metadata that the service lacks.
func (f *finder) checkWitnesses() (found bool) {
	var nodes []string
	action := trouble.MetadataOutdated.Action()
	for _, witness := range lineage.Witnesses(f.State.Cluster()) {
		nodes = append(nodes, witness.Node)
		if lineage.Compare(f.State.Claim(), witness) == lineage.Superseding {
			action = fmt.Sprintf("if a restore has moved the service to %s, stop this one; otherwise run atoll meta recover", strings.Join(witness.MetadataAddrs, ", "))
		}
	}
	if len(nodes) == 0 {
		return false
	}
	slices.Sort(nodes)
	summary := "the metadata service refuses changes, because it lacks metadata that these nodes have: " + strings.Join(slices.Compact(nodes), ", ")
	f.addProblem(trouble.MetadataOutdated, subject.Cluster(), summary, action)
	return true
}
