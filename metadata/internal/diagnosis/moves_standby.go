package diagnosis

import (
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
)

// checkCopiesDroppedEarly reports the shards that a standby region may have no copy of.
func (f *finder) checkCopiesDroppedEarly() {
	for n := range f.State.UnconfirmedNamespaces() {
		for _, s := range raftfsm.AllShards(n) {
			if s.Placement.GetDroppedEarly() {
				f.addProblem(trouble.StandbyLacksShard, shardSubject(s),
					"may have no copy in a standby region: that region has not received its move or split, and a low disk, a forced move or a group's removal has deleted the previous copy",
					"let the standby nodes catch up (atoll region list), because a promotion until then may lose its keys")
			}
		}
	}
}
