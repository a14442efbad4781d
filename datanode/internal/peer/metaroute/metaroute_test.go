package metaroute

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestRound(t *testing.T) {
	addresses := strings.Fields("w1 w2 e1 e2 seed")
	two := &atollpb.ClusterInfo{Regions: &atollpb.Regions{First: "e"}}
	one := &atollpb.ClusterInfo{}
	for _, address := range addresses[:4] {
		two.MetadataNodes = append(two.MetadataNodes, &atollpb.MetadataNode{ClusterAddr: address, Region: address[:1]})
		one.MetadataNodes = append(one.MetadataNodes, &atollpb.MetadataNode{ClusterAddr: address})
	}
	for _, c := range []struct {
		cluster *atollpb.ClusterInfo
		region  string
		rounds  []string // All attempts fail, and rounds are three seconds apart.
	}{
		{nil, "w", []string{"w1 w2 e1 e2 seed"}},
		{one, "", []string{"w1 w2 e1 e2 seed"}},
		{two, "", []string{"e1 e2", "e1 e2", "e1 e2 w1", "e1 e2 w2", "e1 e2 seed"}},
		{two, "w", []string{"w1 w2 e1", "w1 w2 e2", "w1 w2 e1 seed"}},
		{two, "third", []string{"e1 e2", "e1 e2", "e1 e2 w1"}},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			router := Router{Region: c.region}
			for i, want := range c.rounds {
				round := router.Round(c.cluster, addresses)
				if strings.Join(round, " ") != want {
					t.Errorf("round %d in region %q is %v, want %s", i, c.region, round, want)
				}
				for _, address := range round {
					router.Record(c.cluster, address, false)
				}
				time.Sleep(3 * time.Second)
			}
			router.Record(c.cluster, "e1", true)
			if round := router.Round(c.cluster, addresses); len(round) != len(strings.Fields(c.rounds[0])) {
				t.Errorf("after an answer, the round in region %q is %v", c.region, round)
			}
		})
	}
}
