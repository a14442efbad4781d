// Package rollout chooses the next node to restart in an upgrade or a rollback. It runs in the operator's command, and not in the
// metadata service, because that runs the earlier release at the first step of an upgrade and at the last step of a rollback.
package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// lagMax is how far a replica may be behind its primary, and still count as caught up.
const lagMax = time.Second

// standbyLagMax is lagMax for a standby, which is far away.
const standbyLagMax = 10 * time.Second

// Observation is what the admin API says about a cluster.
type Observation struct {
	Cluster adminapi.Cluster
	Groups  []adminapi.GroupStatus
	Nodes   []adminapi.Node
	// Voters has the metadata nodes whose program could be asked for, by id.
	Voters map[string]adminapi.NodeProgram
	// ReportAgeMax is the time since the command began. An older report may be from a process that the operator has stopped since.
	ReportAgeMax time.Duration
}

// Goal is that every node runs the release Version or, with Back, that none does.
type Goal struct {
	Version string
	Back    bool
}

// Step is the next restart.
type Step struct {
	Node     string   `json:"node"`               // Empty if the goal is reached.
	Warnings []string `json:"warnings,omitempty"` // What waiting can't prevent.
}

// Next returns the next step, or an error that says what to wait for. It reports the goal as reached only in a healthy cluster.
func (o Observation) Next(goal Goal) (Step, error) {
	versions := o.versions()
	pending := slices.DeleteFunc(slices.Sorted(maps.Keys(versions)), func(id string) bool {
		upgraded := versions[id] == goal.Version
		return upgraded != goal.Back
	})
	var step Step
	if len(pending) > 0 {
		step.Node = slices.MinFunc(pending, func(a, b string) int { return cmp.Compare(o.rankOf(a, goal), o.rankOf(b, goal)) })
		step.Warnings = o.interruptions(step.Node)
	}
	if err := o.checkHealthy(step.Node); err != nil {
		return Step{}, err
	}
	for _, v := range o.Cluster.MetadataNodes() {
		if _, known := versions[v.ID]; !known && step.Node == "" {
			return Step{}, fmt.Errorf("the release of metadata node %s is unknown, because it can't be asked at %s; no other node is known to be left", v.ID, v.HTTPAddr)
		}
	}
	return step, nil
}

// versions returns the known releases by node id. Both roles of an atoll server have the same id.
func (o Observation) versions() map[string]string {
	versions := map[string]string{}
	for id, v := range o.Voters {
		versions[id] = v.Version
	}
	for _, n := range o.Nodes {
		versions[n.ID] = n.Version
	}
	return versions
}

// rank is a node's place in the order of restarts. Leaders come late, so that each role changes hands only once.
type rank int

const (
	rankDrained rank = iota
	rankStandby      // A bad release shows first where no write depends on it.
	rankFollower
	rankPrimary
	rankLeader
	rankAnswering // After its rollback, the answering metadata node can no longer tell the other voters' releases.
)

func (o Observation) rankOf(id string, goal Goal) rank {
	var node adminapi.Node // It stays empty for a node without data.
	if i := slices.IndexFunc(o.Nodes, func(n adminapi.Node) bool { return n.ID == id }); i >= 0 {
		node = o.Nodes[i]
	}
	switch {
	case node.Draining:
		return rankDrained
	case goal.Back && id == o.Cluster.NodeID && node.ID == "":
		return rankAnswering
	case id == o.Cluster.LeaderID:
		return rankLeader
	case node.Role == "primary":
		return rankPrimary
	case node.Standby, slices.ContainsFunc(o.Cluster.NonVoters, func(v adminapi.Voter) bool { return v.ID == id }):
		return rankStandby
	}
	return rankFollower
}

// checkHealthy returns the first reason not to restart the node next.
func (o Observation) checkHealthy(next string) error {
	for _, v := range o.Cluster.MetadataNodes() {
		program, asked := o.Voters[v.ID]
		silent := v.Live != nil && !*v.Live
		if silent || asked && !program.Live {
			return fmt.Errorf("metadata node %s doesn't answer: start it, or remove it", v.ID)
		}
	}
	for _, n := range o.Nodes {
		switch {
		case !n.Live:
			return fmt.Errorf("node %s is down: start it, or remove it", n.ID)
		case n.Report == nil || n.Report.AgeMs >= o.ReportAgeMax.Milliseconds():
			return fmt.Errorf("node %s has not reported since this command began", n.ID)
		case n.Report.State != "serving":
			return fmt.Errorf("node %s is %s: see atoll node show %[1]s", n.ID, n.Report.State)
		}
	}
	for _, g := range o.Groups {
		if err := checkGroup(g, next); err != nil {
			return err
		}
	}
	return nil
}

func checkGroup(g adminapi.GroupStatus, next string) error {
	if g.Stuck != "" {
		return fmt.Errorf("group %d has no primary: %s", g.ID, g.Stuck)
	}
	if g.Promotion != nil {
		return fmt.Errorf("group %d is changing its primary", g.ID)
	}
	if g.Failover == adminapi.FailoverUnavailable { // There is no in-sync set before format version 2.
		return nil
	}
	for _, m := range g.Members {
		switch {
		case m.Draining && m.ID == next:
		case m.Draining:
			return fmt.Errorf("node %s is drained: restart it, or run atoll node drain %[1]s --undo", m.ID)
		case m.Standby:
			if m.BehindMs == nil || *m.BehindMs > standbyLagMax.Milliseconds() {
				return fmt.Errorf("standby node %s is catching up with its primary", m.ID)
			}
		case !m.InSync || m.Restarted:
			return fmt.Errorf("node %s is not in sync", m.ID)
		case m.ID == g.Primary:
		case m.BehindMs == nil || *m.BehindMs > lagMax.Milliseconds():
			return fmt.Errorf("node %s is catching up with its primary", m.ID)
		}
	}
	return nil
}

// interruptions describes what stops while a node is down, although all others are healthy.
func (o Observation) interruptions(id string) (list []string) {
	isVoter := slices.ContainsFunc(o.Cluster.Voters, func(v adminapi.Voter) bool { return v.ID == id })
	if isVoter && len(o.Cluster.Voters) < 3 {
		list = append(list, fmt.Sprintf("the metadata service has no majority while %s is down", id))
	}
	for _, g := range o.Groups {
		switch {
		case g.Primary != id && !slices.Contains(g.Replicas, id):
		case slices.Contains(g.Standbys, id):
		case g.ActiveReplicaCount() == 0:
			list = append(list, fmt.Sprintf("group %d has no other node, so %s can't be drained, and its namespaces are unavailable while it is down", g.ID, id))
		case g.ActiveReplicaCount() < int(g.MinInSync):
			list = append(list, fmt.Sprintf("group %d refuses replicated and durable writes while %s is down, because min-insync is %d", g.ID, id, g.MinInSync))
		}
	}
	return list
}
