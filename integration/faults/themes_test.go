package faults

import "time"

// theme is a kind of random schedule. Successive seeds take the themes in rotation.
type theme struct {
	name      string
	layout    layout
	groups    int
	episodes  int
	changes   []change
	sequences []sequence
}

var themes = []theme{
	{
		name: "servers", layout: servers, groups: 1, episodes: 3, sequences: generalSequences,
		changes: []change{noChange, noChange, noChange, switchover, leaderChange},
	},
	{
		name: "failovers", layout: separateNodes, groups: 1, episodes: 3, sequences: generalSequences,
		changes: []change{noChange, noChange, noChange, switchover},
	},
	{
		name: "moves", layout: separateNodes, groups: 2, episodes: 2, sequences: moveSequences,
		changes: []change{move},
	},
	{
		name: "splits", layout: separateNodes, groups: 2, episodes: 2, sequences: moveSequences,
		changes: []change{split, split, split, move},
	},
	{
		name: "leases", layout: separateNodes, groups: 1, episodes: 3, sequences: leaseSequences,
		changes: []change{noChange},
	},
	{
		name: "members", layout: separateNodes, groups: 1, episodes: 3, sequences: memberSequences,
		changes: []change{noChange},
	},
}

func themeOf(seed uint64) theme { return themes[seed%uint64(len(themes))] }

// sequence describes the faults of an episode.
type sequence []faultChoice

// faultChoice describes how one fault is drawn.
type faultChoice struct {
	patterns []pattern     // A draw takes one of them, and then one of its cells.
	steps    []step        // The fault strikes at one of them. Without any, it follows the previous fault.
	shortest time.Duration // If it is not 0, a brief fault lasts at least this long.
}

func oneOf(patterns ...pattern) faultChoice { return faultChoice{patterns: patterns} }

func (c faultChoice) at(steps ...step) faultChoice {
	c.steps = steps
	return c
}

func (c faultChoice) forAtLeast(d time.Duration) faultChoice {
	c.shortest = d
	return c
}

// Most cells are links, and most bugs need a change of the primary or of the in-sync set. Uniform draws would waste most episodes.
var (
	anyFault = oneOf(
		"*",
		"*,*,process|disk*|fsync|power|files",
		"*,*primary",
		"*,*primary|replica,files|power",
		"*,*primary,process|all-links|group-links,fails|hangs",
		severalVictims,
	)
	// A lag makes the members' logs differ, and a crash then makes the cluster choose among them.
	lag = oneOf(
		"*,*primary,group-links|all-links,fails|hangs",
		"*,replica,to-*primary|group-links,fails|hangs",
		"*,*primary|replica,fsync|to-metadata,hangs",
		"*,leader|metadata,process,fails|hangs",
	)
	crash = oneOf(
		"*,*primary,process,fails",
		"*,*primary,power|files",
		"*,replica,process|power|files,fails|cut|wiped",
		"*,group|all,power",
	)
	generalSequences = []sequence{
		{anyFault}, {anyFault}, {anyFault, anyFault},
		{lag, crash}, {lag, crash}, {lag, crash, anyFault},
		{lag, crash, crash.at(failoverSteps...)},
	}
)

// A move also meets broken streams, and nodes whose views are out of date.
var moveSequences = append([]sequence{
	{oneOf("*,*,other-group,hangs|slow"), oneOf("*,*,other-group,fails|refuses,brief")},
	{oneOf("*,*,other-group,fails|refuses")},
	{oneOf("*,primary,to-metadata|metadata-links,hangs")},
	{oneOf("*,primary,group-links,hangs").forAtLeast(time.Second), oneOf("*,primary,process|power,fails|cut")},
}, generalSequences...)

// A primary that is cut off from the metadata service alone gets its lease from the replicas, and doesn't learn of its successor.
// The lease must then be respected through restarts and further failovers.
var (
	unreachablePrimary = oneOf("*,primary,metadata-links,fails|hangs,lasting")
	restart            = oneOf("*,primary,process,fails|refuses,brief", "*,replica*,process,fails,brief", "*,primary|replicas,power,cut,brief")
	leaseSequences     = []sequence{
		{unreachablePrimary, restart.at(fenced, promoted)},
		{unreachablePrimary, restart.at(failoverSteps...), lag},
		{unreachablePrimary, lag.at(failoverSteps...)},
		{oneOf("*,primary,all-links,hangs,lasting"), oneOf("*,leader,fsync,hangs,lasting").at(fenced)},
	}
)

// The in-sync set matters when few members are left, and while one is being added.
var (
	lostReplica     = oneOf("*,replica,process|to-primary,fails,brief").forAtLeast(1500 * time.Millisecond)
	delayedAddition = oneOf("*,primary,to-metadata,hangs,brief").at(following).forAtLeast(time.Second)
	laggingReplica  = oneOf("*,replica,to-primary,hangs,lasting")
	powerCut        = oneOf("*,primary|group,power")
	memberSequences = []sequence{
		{lostReplica, delayedAddition, laggingReplica},
		{lostReplica, delayedAddition, laggingReplica, crash},
		{laggingReplica, oneOf("*,replica,files|power,wiped|cut"), oneOf("*,primary,process,fails")},
		{oneOf("*,primary,group-links,hangs,lasting"), crash},
		{oneOf("*,replicas,process,fails|hangs"), powerCut},
		{oneOf("*,group|replica,fsync,hangs").forAtLeast(time.Second), powerCut},
	}
)
