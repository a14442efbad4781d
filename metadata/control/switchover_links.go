package control

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A sharded namespace needs the links between its groups' primaries. A primary that lacks them looks healthy within its own group, so
// no failover happens. A switchover loses nothing, and gives the group another node's links.

const (
	// linkBrokenFor is how long a link must be reported before a switchover. If the other end has really failed, it is replaced sooner.
	linkBrokenFor = 6 * time.Second
	// No switchover repairs a firewall between whole groups. So each attempt doubles that time, until all links have worked for
	// linkHealedAfter.
	linkHealedAfter = 5 * time.Minute
)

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
	unreachable := map[string][]string{} // Has an element for each live primary.
	c.mu.Lock()
	for g := range state.Groups() {
		last := c.reports[g.Primary]
		if time.Since(last.at) <= c.livenessTimeout() {
			unreachable[g.Primary] = last.report.GetHealth().GetUnreachable()
		}
	}
	c.mu.Unlock()
	links := brokenLinks{}
	for id, peers := range unreachable {
		for _, peer := range peers {
			if _, live := unreachable[peer]; live {
				links.add(id, peer)
			}
		}
	}
	return links
}

// linkWatch decides when broken links cause a switchover. Only the failover controller's own goroutine uses it.
type linkWatch struct {
	// suspectSince is when the primary of epoch began to be suspected without a break. It is zero while the primary is not suspected.
	// A new epoch starts the wait over, so that a new primary doesn't inherit the suspicion.
	suspectSince time.Time
	epoch        uint64

	// attempts counts the switchovers that broken links have caused, over all epochs. Each doubles the next wait. The count is reset
	// when a suspicion arises more than linkHealedAfter after lastSuspectedAt.
	attempts        int
	lastSuspectedAt time.Time // When any primary was last suspected.
}

// observe records whether the primary is suspected now, and reports whether a switchover must begin.
func (w *linkWatch) observe(r group.Record, suspected bool, delay time.Duration) bool {
	if !suspected {
		w.suspectSince = time.Time{}
		return false
	}
	if w.suspectSince.IsZero() || w.epoch != r.Epoch {
		w.suspectSince = time.Now()
		w.epoch = r.Epoch
	}
	if time.Since(w.lastSuspectedAt) > linkHealedAfter {
		w.attempts = 0
	}
	w.lastSuspectedAt = time.Now()
	if time.Since(w.suspectSince) < delay<<w.attempts {
		return false
	}
	w.attempts++
	w.suspectSince = time.Time{} // The next wait starts over, even if this switchover fails.
	return true
}
