package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// exportStoppedMin is how long an export must have had no connection to count as stopped. It leaves time to reconnect after a failover.
const exportStoppedMin = 10 * time.Second

// ExportedNamespaces returns the ids of the namespaces that have a live export. Find needs the uses of their tokens.
func ExportedNamespaces(state *raftfsm.State) []uint64 {
	var ids []uint64
	for token := range state.ExportWatchTokens() {
		ids = append(ids, token.NamespaceId)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// tokenUse is the use of a token on all nodes.
type tokenUse struct {
	lastAt    time.Time
	connected bool
}

func (f *finder) tokenUsage() map[string]tokenUse {
	all := map[string]tokenUse{}
	for id, r := range f.reports {
		for _, u := range r.GetTokenUses() {
			sum := all[u.TokenId]
			// LastUsedMs and TimeMs are from the node's clock, so only their difference is used.
			if at := f.Now.Add(-r.Age - millis(r.TimeMs-u.LastUsedMs)); at.After(sum.lastAt) {
				sum.lastAt = at
			}
			if u.Connections > 0 && f.reportIsCurrent(id) {
				sum.connected = true
			}
			all[u.TokenId] = sum
		}
	}
	return all
}

// checkExports reports the live exports that have stopped or don't advance.
func (f *finder) checkExports() {
	uses := f.tokenUsage()
	for token := range f.State.ExportWatchTokens() {
		n := f.State.Namespace(token.NamespaceId)
		if f.reportIsCurrent(f.State.OwnerGroup(n).GetPrimary()) { // Otherwise the use is unknown, and the group has a problem.
			f.checkExport(n, token, uses[token.Id])
		}
	}
}

func (f *finder) checkExport(n *atollpb.Namespace, token *atollpb.Token, use tokenUse) {
	name := n.Name
	lastAt := use.lastAt
	if lastAt.IsZero() { // A node forgets the uses of tokens when it restarts.
		lastAt = time.UnixMilli(token.CreatedMs)
	}
	idle := f.Now.Sub(lastAt)
	export := "has a live export to " + adminapi.Escape(clitoken.WatchTarget(token.Label))
	action := fmt.Sprintf("run the export again to resume it, or give it up with atoll token revoke %s %s", name, token.Id)
	if n.ReadOnly {
		action = fmt.Sprintf("the namespace refuses writes, perhaps since a --finish was killed: repeat that, or run atoll ns read-only %s off and then ", name) + action
	}
	switch {
	case !use.connected && idle >= exportStoppedMin:
		f.addProblem(trouble.ImportStalled, subject.Namespace(name), export+" that has stopped: no exporter is connected, so the target falls behind", action)
	case idle >= importStallMax:
		f.addProblem(trouble.ImportStalled, subject.Namespace(name), export+" that has not advanced for "+rounded(idle), "check the export's output and its target; then "+action)
	}
}
