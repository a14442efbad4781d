package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/mtls"
)

// This file has the decisions, as pure functions of the peers' answers.
//
// A node exits over a disagreement only if more than half of the peers contradict it. Otherwise one node with a wrong
// setting, or one stale DNS record, would stop all the nodes that are right.

// self is what a node knows about itself.
type self struct {
	processID string
	clusterID string // Empty if the node may join any cluster.
	peers     []string
	expect    int
}

// decision is the next step of a node that needs a certificate. Exactly one of the first four fields is set.
type decision struct {
	found   bool     // Found the cluster.
	members []string // Ask these peers for an invitation.
	wait    error    // Ask again later.
	fatal   error    // Exit.

	lockedOut bool // One of members says that the cluster doesn't accept this node's current certificate.
}

// checkMajorityInSameCluster reports whether most peers belong to this node's cluster, and fails if most belong to other clusters.
func (s self) checkMajorityInSameCluster(answers []answer) (confirmed bool, err error) {
	same, others, example := 0, 0, answer{}
	for _, a := range answers {
		switch id := a.GetClusterId(); {
		case id == "":
		case id == s.clusterID || s.clusterID == "":
			same++
		default:
			others, example = others+1, a
		}
	}
	if others > len(answers)/2 {
		return false, fmt.Errorf("--data-dir: the directory belongs to cluster %s, but most nodes in --join belong to another cluster (%s is in cluster %s): use this node's own directory, or an empty one",
			s.clusterID, example.addr, example.GetClusterId())
	}
	return same > len(answers)/2, nil
}

// decideNextStep returns the next step of a node that needs a certificate.
func (s self) decideNextStep(answers []answer) decision {
	if _, err := s.checkMajorityInSameCluster(answers); err != nil {
		return decision{fatal: err}
	}
	var d decision
	var problems, conflicts []error
	clusters := map[string]bool{}
	if s.clusterID != "" {
		clusters[s.clusterID] = true
	}
	for _, a := range answers {
		if a.GetClusterId() != "" {
			clusters[a.GetClusterId()] = true
		}
		switch conflict := s.conflictingSetting(a); {
		case conflict != nil:
			conflicts = append(conflicts, fmt.Errorf("%s: %w", a.addr, conflict))
		case a.err != nil:
			problems = append(problems, fmt.Errorf("%s: %w", a.addr, a.err))
		case a.GetClusterId() != "" && a.GetProcessId() != s.processID:
			d.members, d.lockedOut = append(d.members, a.addr), d.lockedOut || a.GetLockedOut()
		}
	}
	problems = append(conflicts, problems...)
	switch {
	case len(conflicts) > len(answers)/2:
		return decision{fatal: fmt.Errorf("the settings of most nodes in --join differ from this node's: %s", oneLine(conflicts))}
	case len(clusters) > 1:
		return decision{wait: errors.New("this node and the nodes in --join belong to more than one cluster: check their --data-dir")}
	case len(d.members) > 0:
		return d
	case len(problems) > 0:
		return decision{wait: fmt.Errorf("no cluster is reachable, and a new one is created only when all nodes in --join answer and agree: %s", oneLine(problems))}
	case len(clusters) > 0:
		return decision{wait: errors.New("this node belongs to a cluster that no other node in --join knows: check --join, and the --data-dir of those nodes")}
	}
	return s.decideFounder(answers)
}

// conflictingSetting returns the setting in which a peer contradicts this node, or nil. The settings for founding are compared only
// with empty nodes, because a cluster's metadata nodes may change later.
func (s self) conflictingSetting(a answer) error {
	switch {
	case errors.Is(a.err, mtls.ErrOtherSecret):
		return a.err
	case a.err != nil || a.GetClusterId() != "":
		return nil
	case s.expect == 0 || a.GetExpect() == 0:
		return nil
	case int(a.GetExpect()) != s.expect:
		return fmt.Errorf("its bootstrap-expect is %d, and this node's is %d", a.GetExpect(), s.expect)
	case !slices.Equal(a.GetPeers(), s.peers):
		return fmt.Errorf("its --join is %s, and this node's is %s", strings.Join(a.GetPeers(), ","), strings.Join(s.peers, ","))
	}
	return nil
}

// decideFounder decides between peers that have all answered, and that belong to no cluster.
func (s self) decideFounder(answers []answer) decision {
	first := slices.IndexFunc(answers, func(a answer) bool { return a.GetExpect() > 0 })
	founder := answers[max(first, 0)]
	addrs := map[string]string{}
	for _, a := range answers {
		otherRegion := a.GetRegion() != founder.GetRegion()
		if otherRegion && a.GetExpect() > 0 {
			return decision{wait: fmt.Errorf("%s and %s both have bootstrap-expect, but the regions %q and %q: set it only in the region that is to be active",
				founder.addr, a.addr, founder.GetRegion(), a.GetRegion())}
		}
		standby := otherRegion && a.GetRegion() != ""
		if a.GetExpect() == 0 && !standby {
			return decision{wait: fmt.Errorf("no cluster exists, and none will be created, because %s has no bootstrap-expect", a.addr)}
		}
		// Two names may resolve to one node for a while after addresses have changed.
		if other, twice := addrs[a.GetNodeId()]; twice {
			return decision{wait: fmt.Errorf("%s and %s both have the node-id %q", other, a.addr, a.GetNodeId())}
		}
		addrs[a.GetNodeId()] = a.addr
		if !standby && a.GetNodeId() < founder.GetNodeId() {
			founder = a
		}
	}
	if founder.GetProcessId() != s.processID {
		return decision{wait: fmt.Errorf("node %q at %s is about to create the cluster", founder.GetNodeId(), founder.addr)}
	}
	return decision{found: true}
}

// oneLine joins errors for a log line or a probe's response.
func oneLine(errs []error) string {
	return strings.ReplaceAll(errors.Join(errs...).Error(), "\n", "; ")
}
