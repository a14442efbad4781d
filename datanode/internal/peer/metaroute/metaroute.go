// Package metaroute chooses the metadata nodes that a data node calls, in a cluster with several regions.
//
// Callers try one address after another. During an election all near nodes fail for a moment, and a caller that went on to a standby
// region would hang there if the link is cut, or stay there if it works. But the other regions can't be left out, because the
// caller's view may be from before a switch. So a round has all nodes of the caller's region, and one of the active region.
// It has one node of a standby region only after those have failed for a while, and the caller doesn't stay with that node.
package metaroute

import (
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lastResortAfter is longer than an election.
const lastResortAfter = 5 * time.Second

type rank int

const (
	near       rank = iota // In the caller's region, or in the active one if the caller's has no metadata node.
	active                 // In another region that has voters.
	lastResort             // In another standby region, or not in the view.
	ranks
)

// Router orders the addresses for one caller. It is safe for concurrent use.
type Router struct {
	Region string // The caller's configured region.

	mu           sync.Mutex
	failingSince time.Time  // Zero if the last attempt succeeded. Last resorts don't count.
	failures     [ranks]int // They rotate the choice among distant nodes.
}

func (r *Router) rankOf(cluster *atollpb.ClusterInfo, address string) rank {
	own := region.Of(cluster, r.Region)
	isLocal := func(n *atollpb.MetadataNode) bool { return region.Of(cluster, n.GetRegion()) == own }
	nodes := cluster.GetMetadataNodes()
	if !slices.ContainsFunc(nodes, isLocal) {
		own = region.Active(cluster)
	}
	unlisted := near
	for _, n := range nodes {
		if !isLocal(n) {
			unlisted = lastResort // The address may be another name of this distant node.
		}
		switch {
		case n.GetClusterAddr() != address:
		case isLocal(n):
			return near
		case region.IsStandby(cluster, n.GetRegion()):
			return lastResort
		default:
			return active
		}
	}
	return unlisted
}

// Round returns the addresses to try now, in order. With one region, or if cluster is nil, those are all the given ones.
func (r *Router) Round(cluster *atollpb.ClusterInfo, addresses []string) []string {
	var byRank [ranks][]string
	for _, address := range addresses {
		rank := r.rankOf(cluster, address)
		byRank[rank] = append(byRank[rank], address)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	round := byRank[near]
	addOne := func(of rank) {
		if list := byRank[of]; len(list) > 0 {
			round = append(round, list[r.failures[of]%len(list)])
		}
	}
	addOne(active)
	overdue := !r.failingSince.IsZero() && time.Since(r.failingSince) >= lastResortAfter
	if overdue || len(round) == 0 {
		addOne(lastResort)
	}
	return round
}

// IsLastResort reports whether the caller should leave an address after one use.
func (r *Router) IsLastResort(cluster *atollpb.ClusterInfo, address string) bool {
	return r.rankOf(cluster, address) == lastResort
}

// Record notes the outcome of an attempt.
func (r *Router) Record(cluster *atollpb.ClusterInfo, address string, answered bool) {
	rank := r.rankOf(cluster, address)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !answered {
		r.failures[rank]++
	}
	switch {
	case rank == lastResort:
	case answered:
		r.failingSince = time.Time{}
	case r.failingSince.IsZero():
		r.failingSince = time.Now()
	}
}
