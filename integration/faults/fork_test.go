package faults

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestForks makes the forks that random schedules make only rarely. One voter misses changes. When it returns, a second one gets older
// files, and the third, which is the witness, is away.
func TestForks(t *testing.T) {
	sizetest.MediumOrLong(t)
	const lag = 8 * time.Second
	all := allCells()
	faultOf := func(p pattern, delay, length time.Duration) fault {
		return fault{cell: p.filter(all)[0], seed: *firstSeed, delay: delay, length: length}
	}
	cases := []struct {
		older, witness role
		away           time.Duration
	}{
		{leader, primary, 20 * time.Second},
		{leader, primary, 8 * time.Second},
		{primary, leader, 20 * time.Second},
		{primary, leader, 8 * time.Second},
	}
	if !sizetest.Long(t) {
		cases = cases[:1]
	}
	tally := newTally(t)
	for _, tt := range cases {
		t.Run(fmt.Sprintf("older-%s,away-%v", tt.older, tt.away), func(t *testing.T) {
			t.Parallel()
			e := episode{seed: *firstSeed, change: noChange, faults: []fault{
				faultOf("servers,replica,all-links,fails,lasting", 0, lag),
				faultOf(pattern("servers,"+tt.older+",files,older,brief"), lag-briefTime, briefTime),
				faultOf(pattern("servers,"+tt.witness+",process,fails,lasting"), lag-briefTime, tt.away),
			}}
			s := schedule{seed: *firstSeed, layout: servers, groups: 1, episodes: []episode{e}, mustFork: true}
			simulate(t, s, tally, "-run TestForks")
		})
	}
}
