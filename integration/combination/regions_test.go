package combination

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// addStandby starts the region west, with two nodes of each group. The site's other nodes stay in the region default.
func (s *site) addStandby(t *testing.T) {
	t.Helper()
	first := s.home.Meta
	meta := cluster.NewProcess(t, "meta", append(s.provider.Flags(), "--join", first.ClusterAddr, "--region", "west")...)
	meta.TokenDir = first.TokenDir
	meta.Start()
	s.west = &cluster.Region{Name: "west", Metas: []*cluster.Process{meta}}
	for _, g := range []*cluster.Group{s.home, s.other} {
		args := []string{"--region", "west", "--group", fmt.Sprint(g.ID)}
		s.west.Groups = append(s.west.Groups, []*cluster.Process{first.StartDataNode(args...), first.StartDataNode(args...)})
	}
	for _, p := range s.west.All() {
		p.WaitReady()
	}
}

// cutOffStandby breaks the link between the regions.
func cutOffStandby(r *run) func() {
	active := slices.Concat([]*cluster.Process{r.site.home.Meta}, r.site.home.Nodes, r.site.other.Nodes)
	cluster.SetLinks(active, r.site.west.All(), machinetest.Hangs)
	r.awaitProblem("standby_unreachable")
	return func() { cluster.SetLinks(active, r.site.west.All(), machinetest.Works) }
}

// switchRegions makes west the active region until the condition ends.
func switchRegions(r *run) func() {
	switchTo(r.site.home.Meta, "west")
	return func() { switchTo(r.site.home.Meta, "default") }
}

func switchTo(meta *cluster.Process, region string) {
	meta.T.Helper()
	if _, stderr, err := meta.CLI("region", "switch", region); err != nil {
		meta.T.Fatalf("switch to %s: %v\n%s", region, err, stderr)
	}
}
