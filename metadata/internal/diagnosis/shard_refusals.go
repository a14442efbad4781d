package diagnosis

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// shardRefusalWindow is longer than refusalWindow, because a worker may exit at its first refusal.
	shardRefusalWindow = 10 * time.Minute
	shardRefusalsShown = 3
)

type shardRefusal struct {
	text string
	ago  time.Duration
}

// recentShardRefusals returns the requests that shards have refused on any node, by namespace.
func (f *finder) recentShardRefusals() map[uint64][]shardRefusal {
	all := map[uint64][]shardRefusal{}
	for _, report := range f.Reports {
		for _, use := range report.GetNamespaceUses() {
			for _, r := range use.ShardRefusals {
				// Both times are from the node's clock, so only their difference is used.
				if ago := report.Age + millis(report.TimeMs-r.LastMs); ago < shardRefusalWindow {
					all[use.NamespaceId] = append(all[use.NamespaceId], shardRefusal{r.Command + " from " + r.Client, ago})
				}
			}
		}
	}
	return all
}

func (f *finder) reportShardRefusals(n *atollpb.Namespace, refusals []shardRefusal) {
	if len(refusals) == 0 {
		return
	}
	slices.SortStableFunc(refusals, func(a, b shardRefusal) int { return cmp.Compare(a.ago, b.ago) })
	var shown []string
	for _, r := range refusals {
		if len(shown) < shardRefusalsShown && !slices.Contains(shown, r.text) {
			shown = append(shown, r.text)
		}
	}
	f.addGeneralProblem(trouble.ShardRefusals, subject.Namespace(n.Name),
		"has refused requests that don't work on shards, most recently "+rounded(refusals[0].ago)+" ago: "+strings.Join(shown, ", "))
}
