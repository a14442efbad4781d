package faults

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// cell is one row of each table in this file.
type cell struct {
	layout   layout
	role     role
	harm     harm
	duration duration
}

// String returns a name such as nodes,primary,fsync,hangs,lasting.
func (c cell) String() string {
	return strings.Join([]string{string(c.layout), string(c.role), c.harm.name, string(c.duration)}, ",")
}

// layout is the way in which each region of the cluster is installed.
type layout string

const (
	separateNodes layout = "nodes"   // `atoll meta` and `atoll data`, each on its own computer
	servers       layout = "servers" // three `atoll server` processes
	singleServer  layout = "single"  // one `atoll server` in each of two regions, as in the manual's drill
)

var layouts = []layout{separateNodes, servers, singleServer}

// role selects nodes by what they do when a fault begins.
type role string

const (
	primary        role = "primary"
	replica        role = "replica"
	leader         role = "leader"          // Of the metadata service. As a server it is also a replica.
	follower       role = "follower"        // Of the metadata service.
	leadingPrimary role = "leading-primary" // A server that is the primary and the metadata leader.
	standby        role = "standby"         // A data node in another region than its primary.
	standbyMeta    role = "standby-meta"    // A metadata node in another region than the leader.

	bothReplicas  role = "replicas"
	wholeGroup    role = "group"    // Without its standbys.
	wholeMetadata role = "metadata" // Without its standbys.
	everyNode     role = "all"
	activeRegion  role = "active-region" // The one that was active when the episode began.
	standbyRegion role = "standby-region"

	// These are only the far ends of links.
	foreignNodes role = "other-group"
	distantNodes role = "other-region"
)

var (
	activeRoles = []role{primary, replica, leader, follower, leadingPrimary}
	singleRoles = slices.Concat(activeRoles, []role{standby, standbyMeta})
	pluralRoles = []role{bothReplicas, wholeGroup, wholeMetadata, everyNode, activeRegion, standbyRegion}
)

const (
	severalVictims  pattern = "*,replicas|group|metadata|all"
	wholeRegions    pattern = "*,*-region"
	prolongedFaults pattern = "*,*,*,*,prolonged"
	logFaults       pattern = "*,*,log"
	standbys        pattern = "*,standby*"
	needsTwoGroups  pattern = "*,*,other-group"
)

// needsTwoRegions reports whether a cell has a meaning only if the cluster has a standby region.
func (c cell) needsTwoRegions() bool {
	return c.matchesAny(wholeRegions, standbys, "*,*,other-region", "*,group,*,*,prolonged")
}

func (c cell) matchesAny(patterns ...pattern) bool {
	return slices.ContainsFunc(patterns, func(p pattern) bool { return p.matches(c) })
}

// duration says whether a fault ends before the cluster's timeouts do, or even outlasts the operator's patience.
type duration string

const (
	brief     duration = "brief"
	lasting   duration = "lasting"
	prolonged duration = "prolonged" // It ends only after writes succeed without its victims, which may take an operator.
)

// mayBeProlonged are the faults after which the other nodes, or an operator, must be able to go on without the victims.
var mayBeProlonged = []pattern{
	"*,*primary|replicas|group,process,fails",
	"*,active-region,process|disk-write|fsync|all-links|other-region,fails|refuses|hangs",
	"*,active-region,power|files,cut|wiped",
}

const (
	briefTime = 500 * time.Millisecond
	// A lasting fault ends after lastingMin if no client is affected any more. Otherwise it goes on, until it has outlasted every bound.
	lastingMin  = 12 * time.Second
	crawlingMin = 24 * time.Second // A call of a crawling disk has returned by then.
	lastingMax  = requestBound + 5*time.Second
)

// part is something of a node that can break in each manner.
type part struct {
	name string
	link bool
	find func(*injection) []*machinetest.Part
}

// parts returns the table of parts. A link carries the connections that one node opens to another, so the link from a replica to the
// primary is the replica's to-primary.
func parts() []part {
	table := []part{
		{name: "process", find: ofComputer(func(c *machinetest.Computer) *machinetest.Part { return &c.Processor })},
		{name: "disk-write", find: ofComputer(func(c *machinetest.Computer) *machinetest.Part { return &c.Disk.Writes })},
		{name: "fsync", find: ofComputer(func(c *machinetest.Computer) *machinetest.Part { return &c.Disk.Syncs })},
		{name: "disk-read", find: ofComputer(func(c *machinetest.Computer) *machinetest.Part { return &c.Disk.Reads })},
		{name: "log", find: ofComputer(func(c *machinetest.Computer) *machinetest.Part { return &c.Log })},
		{name: "from-all", link: true, find: links(inbound, everyNode)},
		{name: "all-links", link: true, find: links(inbound|outbound, everyNode)},
		{name: "group-links", link: true, find: links(inbound|outbound, wholeGroup)},
		{name: "metadata-links", link: true, find: links(inbound|outbound, wholeMetadata)},
		{name: "other-group", link: true, find: links(inbound|outbound, foreignNodes)},
		{name: "other-region", link: true, find: links(inbound|outbound, distantNodes)},
	}
	for _, peer := range append([]role{wholeMetadata, everyNode}, activeRoles...) {
		table = append(table, part{name: "to-" + string(peer), link: true, find: links(outbound, peer)})
	}
	return table
}

// manner is a way to break a part. Package machinetest says what it means for a disk and for a link.
type manner struct {
	name       string
	state      machinetest.Manner
	forProcess inflict // Takes the place of state if the part is the process.
	flaps      bool    // The part alternates between this state and working.
}

var manners = []manner{
	{name: "fails", state: machinetest.Fails, forProcess: kill},
	{name: "refuses", state: machinetest.Refuses, forProcess: shutDown},
	{name: "hangs", state: machinetest.Hangs},
	{name: "slow", state: machinetest.Slow},
	{name: "crawls", state: machinetest.Crawls},
	{name: "flaps", state: machinetest.Hangs, forProcess: kill, flaps: true},
}

// harm is what a fault does to its victim: a part in a manner, or a mishap.
type harm struct {
	name     string
	inflict  inflict
	works    bool                // The victim itself works, and must not exit.
	answers  bool                // The victim must still answer its clients.
	survives workload.Durability // Weaker writes may be lost if the victim is the primary, even without a failover.
}

// mishaps are the harms that have no manners.
var mishaps = []harm{
	{name: "power,cut", inflict: cutPower, survives: workload.Local},
	{name: "disk,full", inflict: fillDisk, answers: true},
	{name: "disk,in-reserve", inflict: fillDiskToReserve, answers: true},
	{name: "files,older", inflict: rollBack, survives: workload.Replicated},
	{name: "files,older-rebooted", inflict: rollBackAndReboot, survives: workload.Replicated},
	{name: "files,wiped", inflict: wipe, survives: workload.Replicated},
	{name: "files,cloned", inflict: startClone, answers: true},
}

func harms() (table []harm) {
	for _, p := range parts() {
		for _, m := range manners {
			works := p.link || p.name == "log"
			h := harm{name: p.name + "," + m.name, inflict: breakPart(p, m.state), works: works, answers: works}
			if p.name == "process" && m.forProcess != nil {
				h.inflict = m.forProcess
			}
			if m.flaps {
				h.inflict = flapping(h.inflict)
			}
			table = append(table, h)
		}
	}
	return append(table, mishaps...)
}

// exclusions are the combinations that have no meaning, or the same meaning as another.
var exclusions = []struct {
	cells  pattern
	reason string
}{
	{"nodes,leading-primary", "a separate node has one role"},
	{"nodes,*,to-leading-primary", "a separate node has one role"},
	{"nodes,leader|follower,group-links", "a metadata node is in no group"},
	{"nodes,standby-meta,group-links|to-*|from-*|metadata-links|other-group", "it only follows the leader, which other-region and all-links cover"},
	{"nodes,follower,to-follower|to-primary|to-replica", "a follower calls only the leader"},
	{"nodes,primary|replica,to-replica", "no data node calls a replica; the log travels on the replica's to-primary"},
	{"nodes,follower,to-metadata|to-all", "the same as to-leader"},
	{"servers,follower|group|metadata", "the same as replica, or as all"},
	{"servers,*,to-follower|to-metadata|group-links", "the same as to-replica, to-all and all-links"},
	{"servers,primary|leader,to-leading-primary", "these roles don't exist together"},
	{"*,primary|leading-primary,to-primary|to-leading-primary", "a link to itself"},
	{"*,leader|leading-primary,to-leader", "a link to itself"},
	{"servers,*,metadata-links|other-group", "every server is a metadata node, and all are in one group"},
	{"servers,replicas", "without two of three servers, the metadata service is down too"},
	{"*,leader|follower,metadata-links", "all-links has the same effect on Raft"},
	{"*,replica*|leader|follower|metadata|all,other-group", "the stream of a move runs between two primaries"},
	{severalVictims + ",disk*|files|to-*|from-*|*-links", "nodes don't share these parts"},
	{"*,replicas|metadata|all,fsync", "only a group's nodes share storage"},
	{"*,group,fsync,fails|refuses", "the same as the end of all processes"},
	{"*,group,fsync,*,lasting", "nothing is promised while every node is faulty"},
	{severalVictims + ",*,slow|flaps", "nothing is promised while every node is faulty"},
	{"*,*,*,flaps|crawls,brief", "these manners take time"},
	{"*,*,process|log|to-*|from-*|*-links|other-*,crawls", "only a disk goes on after so long; for other parts it is the same as hangs"},
	{severalVictims + ",*,crawls", "nothing is promised while every node is faulty"},
	{"*,replicas|group|metadata,log|other-region", "the same as for all nodes"},
	{"*,all,other-region", "the same as for one region"},
	{"servers,standby-meta", "the same as standby"},
	{"*,standby|*-region,to-replica|to-leading-primary|to-leader|to-follower|group-links|other-group", "to-primary and to-metadata cover them"},
	{"*,standby-region,other-region", "the same as for the active region"},
	{"*,*-region,files,cloned", "two running copies of a region are two clusters"},
	{"single,*primary|replica*|leader|follower|standby|standby-meta|group|metadata|all", "the same as one of the regions"},
	{"single,*,to-primary|to-metadata|metadata-links|all-links", "the same as to-all and other-region"},
}

// allCells returns the product of the tables, without the exclusions.
func allCells() (cells []cell) {
	table := harms()
	for _, l := range layouts {
		for _, r := range slices.Concat(singleRoles, pluralRoles) {
			for _, h := range table {
				cells = append(cells, cell{l, r, h, brief}, cell{l, r, h, lasting})
				if c := (cell{l, r, h, prolonged}); c.matchesAny(mayBeProlonged...) {
					cells = append(cells, c)
				}
			}
		}
	}
	for _, exclusion := range exclusions {
		cells = slices.DeleteFunc(cells, exclusion.cells.matches)
	}
	return cells
}

// pattern selects cells by the first fields of their names. Each field has alternatives, in which * matches any text.
type pattern string

func (p pattern) matches(c cell) bool {
	name := c.String()
	for alternatives := range strings.SplitSeq(string(p), ",") {
		var field string
		field, name, _ = strings.Cut(name, ",")
		if !matchesField(alternatives, field) {
			return false
		}
	}
	return true
}

func matchesField(alternatives, field string) bool {
	for glob := range strings.SplitSeq(alternatives, "|") {
		if matched, _ := path.Match(glob, field); matched { // TestTables finds a pattern that matches nothing.
			return true
		}
	}
	return false
}

func (p pattern) filter(cells []cell) []cell {
	return slices.DeleteFunc(slices.Clone(cells), func(c cell) bool { return !p.matches(c) })
}
