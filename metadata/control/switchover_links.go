package control

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A sharded namespace needs the links between its groups' primaries. A primary that lacks them looks healthy within its own group, so
// no failover happens. A switchover loses nothing, and gives the group another node's links.

// linkBrokenFor is how long a link must be reported before a switchover. If the other end has really failed, it is replaced sooner.
const linkBrokenFor = 6 * time.Second

// brokenLinks has, for each primary, the primaries that it can't connect to or that can't connect to it.
type brokenLinks map[string][]string

func (l brokenLinks) add(a, b string) {
	if !slices.Contains(l[a], b) {
		l[a] = append(l[a], b)
		l[b] = append(l[b], a)
	}
}

// suspects reports whether a node may be the cause of a broken link, because the other end has no more broken links than it has.
func (l brokenLinks) suspects(id string) bool {
	return slices.ContainsFunc(l[id], func(peer string) bool { return len(l[peer]) <= len(l[id]) })
}

// findBrokenLinks returns the broken links between primaries that are both reporting.
func (c *Controller) findBrokenLinks() brokenLinks {
	state := c.node.State()
	c.mu.Lock()
	defer c.mu.Unlock()
	isLivePrimary := func(id string) bool {
		return state.GroupOfNode(id).GetPrimary() == id && time.Since(c.reports[id].at) <= c.livenessTimeout()
	}
	links := brokenLinks{}
	for id, last := range c.reports {
		for _, peer := range last.report.GetHealth().GetUnreachable() {
			if isLivePrimary(id) && isLivePrimary(peer) {
				links.add(id, peer)
			}
		}
	}
	return links
}

// linkWatch decides when broken links cause a switchover. Only the failover controller's own goroutine uses it.
type linkWatch struct {
	epoch        uint64
	suspectSince time.Time // Zero unless the epoch's primary is suspected.
	limit        deposeLimit
}

// observe records whether the primary is suspected now, and reports whether a switchover must begin.
func (w *linkWatch) observe(r group.Record, suspected bool, delay time.Duration) bool {
	if !suspected || w.epoch != r.Epoch {
		w.suspectSince = time.Time{}
	}
	w.epoch = r.Epoch
	if suspected && w.suspectSince.IsZero() {
		w.suspectSince = time.Now()
	}
	if !w.limit.mayDepose(suspected && time.Since(w.suspectSince) >= delay) {
		return false
	}
	w.limit.recordDepose()
	return true
}
