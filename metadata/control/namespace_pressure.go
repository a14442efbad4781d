package control

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/metadata/internal/usage/pressure"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// rankingWarmMax is how long the leader updates the ranking in the background after a request for the order.
	rankingWarmMax = 2 * time.Minute
	// rankingIdleMax is how long the leader keeps the ranking in memory after any request.
	rankingIdleMax = 15 * time.Minute
	// usesPerRequest bounds the size of a response from a leader of an earlier release.
	usesPerRequest = 1000
)

// ranker maintains the leader's ranking of all namespaces by pressure, so that a request needn't read all of them.
//
// The first request builds the ranking. From then on, reports only note which namespaces have changed, and each request
// scores those again, together with the namespaces whose metadata has changed. While somebody watches the order, this is
// also done once per tick, which leaves little work for a request. The diagnosis doesn't start these background updates,
// because every scrape of the metrics runs it.
//
// A change of leader, of a primary, or of a node's liveness affects every score. It discards the ranking, and the next
// request builds it again, so that a failover has no extra work.
type ranker struct {
	mu        sync.Mutex        // Taken before Controller.mu.
	ranking   *pressure.Ranking // Nil while nobody uses it.
	revision  uint64
	nodes     []rankedNode
	usedAt    time.Time // The time of the last request of either kind.
	orderedAt time.Time // The time of the last request for the order.
	expireAt  time.Time // When recent refusals are next checked for their age.
}

// rankedNode holds the facts about a node on which all scores depend.
type rankedNode struct {
	id        string
	uses      *nodeUsage
	live      bool
	primaryOf uint32 // 0 on a replica.
}

// NameIndex returns this node's index of the namespaces' names and labels.
func (c *Controller) NameIndex() *nameindex.Index { return c.names }

// NamespacesByPressure returns the ids of at most limit namespaces that match, in the order of package pressure. It omits
// namespaces without any usage.
func (c *Controller) NamespacesByPressure(ctx context.Context, search string, labels []raftfsm.SetLabel, limit int) ([]uint64, error) {
	return c.NamespacesByLoad(ctx, "", search, labels, limit)
}

// orderFormat returns the format version from which every leader either knows an order or says that it doesn't.
func orderFormat(sort string) uint64 {
	switch sort {
	case "":
		return 1
	case adminapi.SortBytes:
		return feature.OrderByBytes.Format()
	default:
		return feature.NamespaceOrders.Format()
	}
}

// NamespacesByLoad is like NamespacesByPressure, in the order of adminapi.SortBytes or one of adminapi.LoadSorts. It omits the
// namespaces whose figure is 0. If sort is empty, the order is by pressure.
func (c *Controller) NamespacesByLoad(ctx context.Context, sort, search string, labels []raftfsm.SetLabel, limit int) ([]uint64, error) {
	query := &atollpb.PressureQuery{Search: search, Limit: uint32(limit), Order: sort}
	for _, l := range labels {
		query.Labels = append(query.Labels, &atollpb.Label{Key: l.Key, Value: l.Value})
	}
	if c.node.State().Format() >= orderFormat(sort) {
		response, err := c.requestReportsFromLeader(ctx, &atollpb.ReportsRequest{Pressure: query})
		if err != nil || response.Selected {
			return response.GetNamespaceIds(), err
		}
	}
	// The leader may run an earlier release, so fetch the usage of every match.
	found, ranking := c.names.Search(nameindex.NewQuery(search, labels), ""), pressure.NewRanking()
	all, primaries := idsOf(found), groupsByPrimary(found.State)
	for ids := range slices.Chunk(all, usesPerRequest) {
		reports, err := c.UsesOf(ctx, ids)
		if err != nil {
			return nil, err
		}
		scores := newScores(found.State, ids)
		for _, r := range reports {
			clock, _ := r.estimateNodeTime()
			for _, use := range r.NamespaceUses {
				if s := scores[use.NamespaceId]; s != nil {
					s.Add(pressure.Use{NamespaceUse: use, Live: r.Live, PrimaryOf: primaries[r.NodeId], ClockMs: clock.UnixMilli()})
				}
			}
		}
		for _, s := range scores {
			ranking.Set(s)
		}
	}
	if sort != "" {
		return ranking.TopByLoad(sort, limit, func(*atollpb.Namespace) bool { return true }), nil
	}
	return ranking.TopAmong(limit, all), nil
}

func idsOf(found nameindex.Result) (ids []uint64) {
	for n := range found.Namespaces {
		ids = append(ids, n.Id)
	}
	return ids
}

// NamespacesAtLimit returns the ids of the namespaces that may be at a hard limit, or had a command refused recently. It may repeat
// ids. If the leader runs an earlier release, it returns every namespace of state that has limits.
func (c *Controller) NamespacesAtLimit(ctx context.Context, state *raftfsm.State) (ids []uint64, err error) {
	response, err := c.requestReportsFromLeader(ctx, &atollpb.ReportsRequest{AtLimit: true})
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

func (c *Controller) localNamespacesAtLimit() []uint64 {
	c.ranker.mu.Lock()
	defer c.ranker.mu.Unlock()
	c.updateRanking(true)
	return c.ranker.ranking.AtLimit()
}

func (c *Controller) localNamespacesByPressure(q *atollpb.PressureQuery) []uint64 {
	var labels []raftfsm.SetLabel
	for _, l := range q.Labels {
		labels = append(labels, raftfsm.SetLabel{Key: l.Key, Value: l.Value})
	}
	query := nameindex.NewQuery(q.Search, labels)
	found := c.names.Search(query, "")
	c.ranker.mu.Lock()
	defer c.ranker.mu.Unlock()
	c.ranker.orderedAt = time.Now()
	c.updateRanking(true)
	if q.Order != "" {
		return c.ranker.ranking.TopByLoad(q.Order, int(q.Limit), query.Matches)
	}
	// If many namespaces match, the top of the ranking has enough of them. If few do, it is cheaper to sort them all.
	if ids, ok := c.ranker.ranking.Top(int(q.Limit), found.Cost, query.Matches); ok {
		return ids
	}
	return c.ranker.ranking.TopAmong(int(q.Limit), idsOf(found))
}

// runRanking maintains the ranking, and logs exceeded soft limits, until ctx ends.
func (c *Controller) runRanking(ctx context.Context) {
	minutes := time.Tick(time.Minute)
	for {
		select {
		case <-ctx.Done():
			return
		case <-minutes:
			c.logSoftLimits()
		case now := <-time.After(tick):
			c.maintainRanking(now)
		}
	}
}

// maintainRanking updates the ranking while somebody watches the order, and discards it once nobody uses it.
func (c *Controller) maintainRanking(now time.Time) {
	r := &c.ranker
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.ranking == nil:
	case now.Sub(r.usedAt) >= rankingIdleMax:
		c.discardRanking()
	case now.Sub(r.orderedAt) < rankingWarmMax:
		c.updateRanking(false)
	}
}

// discardRanking frees the ranking. The caller must hold ranker.mu.
func (c *Controller) discardRanking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ranker.ranking, c.ranker.nodes, c.rescore = nil, nil, nil
}

// updateRanking brings the ranking up to date. If it has to be rebuilt, that is done only for a request, and otherwise
// it is discarded. The caller must hold ranker.mu.
func (c *Controller) updateRanking(forRequest bool) {
	r, now := &c.ranker, time.Now()
	if forRequest {
		r.usedAt = now
	}
	state, changes, ok := nameindex.Changes(c.node, r.revision)
	c.mu.Lock()
	nodes, reported := c.reportingNodes(state, now), c.rescore
	c.rescore = map[uint64]struct{}{}
	c.mu.Unlock()
	ok = ok && r.ranking != nil && slices.Equal(nodes, r.nodes)
	r.revision, r.nodes = state.Revision(), nodes
	switch {
	case ok:
		ids := slices.Collect(maps.Keys(reported))
		for _, change := range changes {
			for _, n := range change.Namespaces {
				ids = append(ids, n.Id)
			}
		}
		if now.After(r.expireAt) {
			ids, r.expireAt = append(ids, r.ranking.WithExpiringScores()...), now.Add(10*tick)
		}
		scores := newScores(state, ids)
		for _, id := range ids {
			if scores[id] == nil {
				r.ranking.Remove(id)
			}
		}
		c.scoreNamespaces(scores)
	case forRequest:
		scores := make(map[uint64]*pressure.Score, state.NamespaceCount())
		for n := range state.Namespaces("") {
			scores[n.Id] = &pressure.Score{Namespace: n}
		}
		r.ranking = pressure.NewRanking()
		c.scoreNamespaces(scores)
	default:
		c.discardRanking()
	}
}

// newScores returns an empty score for each of the namespaces that is active, by id.
func newScores(state *raftfsm.State, ids []uint64) map[uint64]*pressure.Score {
	scores := make(map[uint64]*pressure.Score, len(ids))
	for _, id := range ids {
		if n := state.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			scores[id] = &pressure.Score{Namespace: n}
		}
	}
	return scores
}

func groupsByPrimary(state *raftfsm.State) map[string]uint32 {
	primaries := map[string]uint32{}
	for g := range state.Groups() {
		primaries[g.Primary] = g.Id
	}
	return primaries
}

// reportingNodes lists the registered nodes that have reported. The caller must hold mu.
func (c *Controller) reportingNodes(state *raftfsm.State, now time.Time) (nodes []rankedNode) {
	primaries := groupsByPrimary(state)
	for node := range state.Nodes() {
		if last, ok := c.reports[node.Id]; ok && last.report.Incarnation == node.Incarnation {
			nodes = append(nodes, rankedNode{node.Id, last.uses, now.Sub(last.at) <= c.livenessTimeout(), primaries[node.Id]})
		}
	}
	return nodes
}

// scoreNamespaces adds the nodes' reports to empty scores, and puts these into the ranking. Leases need mu too, so it is held only
// to copy one node's references; a storedUse never changes. The caller must hold ranker.mu.
func (c *Controller) scoreNamespaces(scores map[uint64]*pressure.Score) {
	var uses []storedUse
	for _, node := range c.ranker.nodes {
		uses = uses[:0]
		c.mu.Lock()
		last := c.reports[node.id]
		// Read the smaller map. With many groups, each node has reported only a small part of the namespaces.
		if len(node.uses.namespaces) <= len(scores) {
			uses = slices.AppendSeq(uses, maps.Values(node.uses.namespaces))
		} else {
			for id := range scores {
				uses = append(uses, node.uses.namespaces[id])
			}
		}
		c.mu.Unlock()
		clockMs := last.report.GetTimeMs() + time.Since(last.at).Milliseconds()
		for _, stored := range uses {
			use := stored.load()
			if s := scores[use.GetNamespaceId()]; s != nil && use != nil {
				s.Add(pressure.Use{NamespaceUse: use, Live: node.live, PrimaryOf: node.primaryOf, ClockMs: clockMs})
			}
		}
	}
	for _, s := range scores {
		c.ranker.ranking.Set(s)
	}
}
