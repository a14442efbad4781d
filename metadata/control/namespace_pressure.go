package control

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/metadata/internal/nameindex"
	"github.com/atolldb/atoll/metadata/internal/pressure"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// rankingIdleMax is how long the leader maintains the ranking after its last use.
	rankingIdleMax = 15 * time.Minute
	// usesPerStep is the number of namespaces whose usage is read in one request to the leader, or under one hold of mu.
	usesPerStep = 1000
)

// ranker maintains the leader's ranking of all namespaces by pressure, so that a request needn't read all of them.
//
// The first request builds the ranking. From then on, reports and changes of the metadata update the scores of the
// namespaces that they name. A change of leader, of a primary, or of a node's liveness affects every score. It discards
// the ranking, and the next request builds it again, so that a failover has no extra work.
type ranker struct {
	mu       sync.Mutex        // Taken before Controller.mu.
	ranking  *pressure.Ranking // Nil while nobody uses it.
	revision uint64
	nodes    []rankedNode
	usedAt   time.Time
	expireAt time.Time // When recent refusals are next checked for their age.
}

// rankedNode holds the facts about a node on which all scores depend.
type rankedNode struct {
	id        string
	uses      *nodeUsage
	live      bool
	primaryOf uint32 // 0 on a replica.
}

// Names returns this node's index of the namespaces' names and labels.
func (c *Controller) Names() *nameindex.Index { return c.names }

// ByPressure returns the ids of at most limit namespaces that match, in the order of package pressure. It omits
// namespaces without any usage.
func (c *Controller) ByPressure(ctx context.Context, search string, labels []raftfsm.SetLabel, limit int) ([]uint64, error) {
	query := &atollpb.PressureQuery{Search: search, Limit: uint32(limit)}
	for _, l := range labels {
		query.Labels = append(query.Labels, &atollpb.Label{Key: l.Key, Value: l.Value})
	}
	response, err := c.askLeader(ctx, &atollpb.ReportsRequest{Pressure: query})
	if err != nil || response.Selected {
		return response.GetNamespaceIds(), err
	}
	// The leader runs an earlier release, so fetch the usage of every match.
	found, ranking := c.names.Search(nameindex.NewQuery(search, labels), ""), pressure.NewRanking()
	all := idsOf(found)
	for ids := range slices.Chunk(all, usesPerStep) {
		reports, err := c.UsesOf(ctx, ids)
		if err != nil {
			return nil, err
		}
		uses := map[uint64][]pressure.Use{}
		for _, r := range reports {
			clock, _ := r.clock()
			for _, use := range r.NamespaceUses {
				primary := found.State.GroupWith(found.State.Namespace(use.NamespaceId)).GetPrimary()
				uses[use.NamespaceId] = append(uses[use.NamespaceId], pressure.Use{NamespaceUse: use, Live: r.Live, Primary: r.NodeId == primary, ClockMs: clock.UnixMilli()})
			}
		}
		for _, id := range ids {
			ranking.Set(pressure.Of(found.State.Namespace(id), uses[id]))
		}
	}
	return ranking.TopOf(limit, all), nil
}

func idsOf(found nameindex.Result) (ids []uint64) {
	for n := range found.Namespaces {
		ids = append(ids, n.Id)
	}
	return ids
}

// AtLimit returns the ids of the namespaces that may be at a hard limit, or had a command refused recently. It may repeat
// ids. If the leader runs an earlier release, it returns every namespace of state that has limits.
func (c *Controller) AtLimit(ctx context.Context, state *raftfsm.State) (ids []uint64, err error) {
	response, err := c.askLeader(ctx, &atollpb.ReportsRequest{AtLimit: true})
	if err != nil || response.Selected {
		return response.GetNamespaceIds(), err
	}
	for n := range state.Namespaces("") {
		if n.Limits != nil {
			ids = append(ids, n.Id)
		}
	}
	return ids, nil
}

func (c *Controller) localAtLimit() []uint64 {
	c.ranker.mu.Lock()
	defer c.ranker.mu.Unlock()
	c.updateRanking(true)
	return c.ranker.ranking.AtLimit()
}

func (c *Controller) localByPressure(q *atollpb.PressureQuery) []uint64 {
	var labels []raftfsm.SetLabel
	for _, l := range q.Labels {
		labels = append(labels, raftfsm.SetLabel{Key: l.Key, Value: l.Value})
	}
	query := nameindex.NewQuery(q.Search, labels)
	found := c.names.Search(query, "")
	c.ranker.mu.Lock()
	defer c.ranker.mu.Unlock()
	c.updateRanking(true)
	// If many namespaces match, the top of the ranking has enough of them. If few do, it is cheaper to sort them all.
	if ids, ok := c.ranker.ranking.Top(int(q.Limit), found.Cost, query.Matches); ok {
		return ids
	}
	return c.ranker.ranking.TopOf(int(q.Limit), idsOf(found))
}

// maintainRanking updates the ranking after a report, if there is a ranking and no request is using it.
func (c *Controller) maintainRanking() {
	if c.ranker.mu.TryLock() {
		defer c.ranker.mu.Unlock()
		if c.ranker.ranking != nil {
			c.updateRanking(false)
		}
	}
}

// updateRanking brings the ranking up to date. If that takes building it anew, it does so only if needed is set, and
// otherwise discards it. The caller must hold ranker.mu.
func (c *Controller) updateRanking(needed bool) {
	r, now := &c.ranker, time.Now()
	if needed {
		r.usedAt = now
	}
	state, changes, ok := nameindex.Changes(c.node, r.revision)
	c.mu.Lock()
	nodes := c.rankedNodes(state, now)
	ok = ok && r.ranking != nil && slices.Equal(nodes, r.nodes) && now.Sub(r.usedAt) < rankingIdleMax
	ids := slices.Collect(maps.Keys(c.rescore))
	if c.rescore = nil; ok || needed {
		c.rescore = map[uint64]struct{}{}
	}
	c.mu.Unlock()
	r.revision, r.nodes = state.Revision(), nodes
	switch {
	case ok:
		for _, change := range changes {
			for _, n := range change.Namespaces {
				ids = append(ids, n.Id)
			}
		}
		if now.After(r.expireAt) {
			ids, r.expireAt = append(ids, r.ranking.Expiring()...), now.Add(10*tick)
		}
		var changed []*atollpb.Namespace
		for _, id := range ids {
			if n := state.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
				changed = append(changed, n)
			} else {
				r.ranking.Remove(id)
			}
		}
		c.score(changed)
	case needed:
		r.ranking = pressure.NewRanking()
		c.score(slices.Collect(state.Namespaces("")))
	default:
		r.ranking, r.nodes = nil, nil
	}
}

// rankedNodes lists the registered nodes that have reported. The caller must hold mu.
func (c *Controller) rankedNodes(state *raftfsm.State, now time.Time) (nodes []rankedNode) {
	primaries := map[string]uint32{}
	for g := range state.Groups() {
		primaries[g.Primary] = g.Id
	}
	for node := range state.Nodes() {
		if last, ok := c.reports[node.Id]; ok && last.report.Incarnation == node.Incarnation {
			nodes = append(nodes, rankedNode{node.Id, last.uses, now.Sub(last.at) <= c.liveMax(), primaries[node.Id]})
		}
	}
	return nodes
}

// score puts namespaces into the ranking. It holds mu only briefly at a time, because leases need that lock too. The
// caller must hold ranker.mu.
func (c *Controller) score(namespaces []*atollpb.Namespace) {
	var uses []pressure.Use
	var scores []pressure.Score
	for part := range slices.Chunk(namespaces, usesPerStep) {
		scores = scores[:0]
		c.mu.Lock()
		now := time.Now()
		for _, n := range part {
			uses = uses[:0]
			for _, node := range c.ranker.nodes {
				if use := node.uses.of(n.Id); use != nil {
					last := c.reports[node.id]
					uses = append(uses, pressure.Use{
						NamespaceUse: use, Live: node.live, Primary: node.primaryOf == placement.Owner(n.Placement),
						ClockMs: last.report.GetTimeMs() + now.Sub(last.at).Milliseconds(),
					})
				}
			}
			scores = append(scores, pressure.Of(n, uses))
		}
		c.mu.Unlock()
		for _, s := range scores {
			c.ranker.ranking.Set(s)
		}
	}
}
