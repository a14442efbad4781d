package faults

import (
	"slices"
	"strings"
	"time"
)

// theme is a kind of random schedule. Successive seeds take the themes in rotation.
// A change of the themes therefore changes which schedule a seed gives.
type theme struct {
	name       string
	layouts    []layout // A schedule draws one.
	twoRegions bool
	held       bool
	groups     int
	episodes   int
	changes    []change
	sequences  []sequence
}

var themes = []theme{
	{
		name: "servers", layouts: []layout{servers}, groups: 1, episodes: 3, sequences: generalSequences,
		changes: []change{noChange, noChange, noChange, switchover, leaderChange},
	},
	{
		name: "failovers", layouts: []layout{separateNodes}, groups: 1, episodes: 3, sequences: generalSequences,
		changes: []change{noChange, noChange, noChange, switchover},
	},
	{
		name: "moves", layouts: []layout{separateNodes}, groups: 2, episodes: 2, sequences: moveSequences,
		changes: []change{move},
	},
	{
		name: "splits", layouts: []layout{separateNodes}, groups: 2, episodes: 2, sequences: moveSequences,
		changes: []change{split, split, split, move},
	},
	{
		name: "leases", layouts: []layout{separateNodes}, groups: 1, episodes: 3, sequences: leaseSequences,
		changes: []change{noChange},
	},
	{
		name: "members", layouts: []layout{separateNodes}, groups: 1, episodes: 3, sequences: memberSequences,
		changes: []change{noChange},
	},
	{
		name: "pairs", layouts: []layout{separateNodes, servers}, groups: 1, episodes: 2, sequences: pairSequences,
		changes: []change{noChange},
	},
	{
		name: "tools", layouts: []layout{separateNodes, servers}, groups: 1, episodes: 3, sequences: generalSequences,
		changes: []change{save, backup, restoreCopy, export},
	},
	{
		name: "standbys", layouts: layouts, twoRegions: true, groups: 1, episodes: 2, sequences: standbySequences,
		changes: []change{noChange, noChange, switchover, backup, restoreCopy, drill},
	},
	{
		name: "switches", layouts: layouts, twoRegions: true, groups: 1, episodes: 2, sequences: switchSequences,
		changes: []change{regionSwitch},
	},
	{
		name: "promotions", layouts: layouts, twoRegions: true, groups: 1, episodes: 2, sequences: promotionSequences,
		changes: []change{noChange, noChange, noChange, regionSwitch, export},
	},
	{
		name: "distant-moves", layouts: []layout{separateNodes}, twoRegions: true, groups: 2, episodes: 2, sequences: distantMoveSequences,
		changes: []change{move, split, regionSwitch},
	},
	{
		name: "upgrades", layouts: []layout{servers, singleServer}, twoRegions: true, held: true, groups: 1, episodes: 2,
		sequences: []sequence{{anyFault}, {lag, crash}, {standbyFault}, {regionFault}, {regionLoss}},
		changes:   []change{noChange, regionSwitch, upgradeFinish, upgradeFinish},
	},
}

func themeOf(seed uint64) theme { return themes[seed%uint64(len(themes))] }

// sequence describes the faults of an episode.
type sequence []faultChoice

// faultChoice describes how one fault is drawn.
type faultChoice struct {
	patterns []pattern     // A draw takes one of them, and then one of its cells.
	steps    []step        // The fault strikes at one of them. Without any, it follows the previous fault.
	delay    time.Duration // It is added to the time that was drawn.
	shortest time.Duration // If it is not 0, the fault lasts at least this long.
}

// cells returns the cells that one of the choice's patterns stands for. A prolonged fault costs a lot of time, so a pattern must ask for it.
func (faultChoice) cells(p pattern, usable []cell) []cell {
	cells := p.filter(usable)
	if strings.HasSuffix(string(p), string(prolonged)) {
		return cells
	}
	return slices.DeleteFunc(cells, func(c cell) bool { return c.duration == prolonged })
}

func oneOf(patterns ...pattern) faultChoice { return faultChoice{patterns: patterns} }

func (c faultChoice) at(steps ...step) faultChoice {
	c.steps = steps
	return c
}

func (c faultChoice) after(d time.Duration) faultChoice {
	c.delay = d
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
		{unreachablePrimary, restart.at(fenced, leading)},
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

// Some promises matter only after a second fault, and some remedies only fail beside one.
var (
	blackout      = oneOf("*,group|all,power,cut,brief")
	absentPrimary = oneOf("*,primary,process,fails,prolonged")
	slowReplica   = oneOf("*,replica,to-*primary|disk-write|fsync,slow,lasting").forAtLeast(lastingMax)
	fullPrimary   = oneOf("*,*primary,disk,in-reserve,lasting").forAtLeast(lastingMax)
	pairSequences = []sequence{
		{blackout, absentPrimary},
		{lag, blackout, absentPrimary},
		{oneOf("*,group|replica,fsync,hangs|slow,brief").forAtLeast(time.Second), blackout, absentPrimary},
		{oneOf("*,replicas,process|power,fails|cut,brief"), absentPrimary},
		{laggingReplica, oneOf("*,replica,process|power,fails|cut,brief"), absentPrimary},
		{oneOf("*,replicas|primary,process,fails,prolonged"), anyFault},
		{oneOf("*,leader|all,log,hangs,lasting"), oneOf("*,*primary,process|power,fails|cut")},
		{slowReplica, oneOf("*,*primary,disk,full|in-reserve,lasting").forAtLeast(lastingMax)},
		{oneOf("nodes,replica,process,fails,lasting").forAtLeast(lastingMax), slowReplica, fullPrimary},
		{oneOf("*,replica,to-*primary,fails,lasting").forAtLeast(lastingMin), blackout.after(2 * time.Second), absentPrimary},
		{oneOf("*,*primary,fsync|disk-write,crawls"), oneOf("*,*,log")},
	}
)

// No client of the active region may notice what happens to a standby. A whole region can fail like a node.
var (
	standbyFault     = oneOf("*,standby*", "*,standby*,process|disk*|fsync|power|files", "*,*,other-region")
	regionFault      = oneOf("*,*-region", "*,*-region,process|fsync|power|other-region", "*,*-region,files")
	standbySequences = []sequence{
		{standbyFault}, {regionFault}, {standbyFault, anyFault}, {standbyFault, lag, crash}, {regionFault, anyFault},
		{standbyFault, oneOf("*,group,process,fails,prolonged")},
	}
	switchSequences = []sequence{
		{}, {anyFault}, {anyFault}, {standbyFault}, {regionFault}, {lag, crash},
		{oneOf("*,active-region,other-region,hangs|fails")},
		{oneOf("*,*-region,files,older*").at(switchEnded).after(3 * time.Second)},
	}
)

// A promotion meets logs and views that end at different times, and faults during its own steps and during the failback.
var (
	regionLoss = oneOf(
		"*,active-region,*,*,prolonged",
		"*,active-region,process|power|other-region,fails|cut|hangs,prolonged",
	)
	heldBack           = oneOf("*,standby|standby-meta,other-region,hangs,lasting", "*,standby*,to-primary|to-metadata,hangs|slow,lasting")
	standbyNodeFault   = oneOf("*,standby|standby-meta,process|power|fsync|disk-write|all-links,fails|cut|hangs")
	promotionSequences = []sequence{
		{regionLoss}, {heldBack, regionLoss},
		{regionLoss, standbyNodeFault.at(promotionSteps...)},
		{regionLoss, oneOf("*,standby*,process|disk-write|fsync,hangs,lasting").at(paged)},
		{regionLoss, oneOf("*,standby|standby-meta|*primary|leader,process|power|fsync|all-links,fails|cut|hangs").at(failbackSteps...)},
	}
	distantMoveSequences = []sequence{
		{regionLoss}, {heldBack, regionLoss}, {standbyFault}, {regionFault}, {lag, crash},
	}
)
