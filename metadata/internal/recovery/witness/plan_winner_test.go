package witness

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
)

func TestWhichBranchPrevails(t *testing.T) {
	for _, c := range []struct {
		name           string
		service, other string
		hasWitness     bool // The other branch has recorded one.
		want           string
	}{
		{name: "older disks", service: regrown, other: original, want: "other"},
		{name: "a discarded entry", service: "a1-11 c13-15", other: "a1-10 b12-20", want: "neither"},
		{name: "a discarded entry, without an election", service: "a1-13", other: "a1-10 b12-20", want: "neither"},
		{name: "a discarded first entry of a term", service: "a1-10 b12-12 d14-15", other: "a1-10 c12-20", want: "neither"},
		{name: "the disks are put back after the alarm", service: original, other: regrown, hasWitness: true, want: "service"},
		{name: "a restore with a low floor", service: "a1-10 R21-30", other: "a1-25", want: "service"},
	} {
		service, other := holder("service", c.service, 0), holder("other", c.other, 0)
		if c.hasWitness {
			other.view.Cluster.Lineage.Witnesses = []*lineage.Claim{service.claim}
		}
		found := &survey{service: service}
		follower := holder("follower", c.service, 0) // It has answered after a further change.
		follower.claim.Revision++
		for _, head := range []*holding{service, follower} {
			serviceWins, otherWins := found.prevails(head, other), found.prevails(other, head)
			if serviceWins != (c.want == "service") || otherWins != (c.want == "other") {
				t.Errorf("%s: the %s prevails: %t, the other branch: %t, want %s", c.name, head.id, serviceWins, otherWins, c.want)
			}
		}
	}
}

func TestNodeNamedOfAServer(t *testing.T) {
	const common = "a1-8"
	for _, c := range []struct{ data, metadata, want string }{
		{data: original, metadata: regrown, want: original},
		{data: regrown, metadata: original, want: original},
		{data: common, metadata: original, want: original},
		{data: regrown, metadata: common, want: regrown},
	} {
		found := &survey{service: holder("service", regrown, 0), nodes: map[nodeKey]*holding{
			{id: "server"}:              holder("server", c.data, 0),
			{id: "server", voter: true}: holder("server", c.metadata, 0),
		}}
		if got := found.nodeNamed("server").claim; lineage.Compare(got, lineagetest.Claim(c.want)) != lineage.Same {
			t.Errorf("%+v: the id names revision %d", c, got.Revision)
		}
	}
}
