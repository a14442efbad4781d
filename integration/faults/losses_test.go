package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
)

// anyDurability is the value of Exposure.Survives if no durability protects a write.
const anyDurability = workload.Durable + 1

// losesNothing are the faults that leave a primary able to send all that it has acknowledged, so that its replacement costs no write.
const losesNothing pattern = "*,*primary,fsync,hangs|slow|crawls"

// erasesLog are the faults that take log entries from a node even if it has fsynced them.
const erasesLog pattern = "*,*,files,older*|wiped"

// losses collects what permits an episode to lose acknowledged writes. Whatever isn't permitted here must survive.
type losses struct {
	mu         sync.Mutex
	exposures  []workload.Exposure
	forced     []forcedLoss
	lastRepair time.Time
	rolledBack time.Time // When the first node started from older files, or zero.
	singleCopy bool      // The operator has lowered min-insync.

	voterFaulted atomic.Bool // A fault other than a rollback has hit a metadata node or its links.
}

// forcedLoss is an operator's decision to go on without some nodes. It may cost only the writes that no survivor has.
type forcedLoss struct {
	survives  workload.Durability // Such writes must survive in any case, because the guarantees cover the faults.
	survivors []*node             // The data nodes that worked while the operator decided.
	ended     time.Time
	report    string // What the command has said is lost besides, such as the writes since a move.
}

// affects reports whether the command has said that a namespace loses more, because a move or a split had not reached the survivors.
func (l forcedLoss) affects(namespace string) bool {
	subject := "namespace " + namespace
	return strings.Contains(l.report, subject+" returns to ") || strings.Contains(l.report, subject+" is not served")
}

// discardsCopy reports whether the command has said that a namespace's move is cancelled, and the group is not the one in which it stays. That
// group's log may have writes that the source's survivors lack, but only as part of an incomplete copy.
func (l forcedLoss) discardsCopy(namespace string, group uint32) bool {
	stays := "namespace " + namespace + " stays in group "
	return strings.Contains(l.report, stays) && !strings.Contains(l.report, fmt.Sprint(stays, group, ":"))
}

// permitLoss records that guarantee P4 lets the episode's writes below a durability be lost, up to a time.
func (r *episodeRun) permitLoss(survives workload.Durability, until time.Time) {
	r.expose(workload.Exposure{From: r.monitor.began, To: until, Survives: survives})
}

func (l *losses) expose(e workload.Exposure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.exposures = append(l.exposures, e)
}

// isBlackout reports whether a fault cuts the power of a whole in-sync set, which only durable writes survive.
func (e episode) isBlackout(f fault) bool {
	return f.matchesAny("*,group|all|active-region,power") || f.matchesAny("*,standby-region,power") && e.change.name == regionSwitch.name
}

// losesRegionFiles reports whether a region that is or becomes the active one loses what its disks have got in the episode.
func (e episode) losesRegionFiles() bool {
	return e.has("*,active-region,files") || e.has("*,standby-region,files") && e.change.name == regionSwitch.name
}

// noteRepair records what a fault may have cost. It is called just before the repair.
func (r *episodeRun) noteRepair(f fault, wasPrimary bool) {
	now := time.Now()
	if r.isBlackout(f) {
		r.expose(workload.Exposure{From: r.monitor.began, To: now, Survives: workload.Durable, Holders: r.otherRegion(f)})
	} else if wasPrimary {
		r.permitLoss(f.harm.survives, now)
	}
	r.losses.mu.Lock()
	defer r.losses.mu.Unlock()
	r.lastRepair = now
	if rollbacks.matches(f.cell) && r.rolledBack.IsZero() {
		r.rolledBack = now
	}
}

// noteErasedEpoch records that a primary's fault may have erased the epoch that began at the given time. It is called once the primary is down.
// The epoch matters only if another fault of the episode may have cost writes at its start.
func (r *episodeRun) noteErasedEpoch(f fault, began time.Time) {
	if !erasesLog.matches(f.cell) || !began.After(r.monitor.began) || len(r.harmful()) < 2 {
		return
	}
	r.expose(workload.Exposure{From: began, To: time.Now(), Survives: workload.Replicated, Erased: true})
}

// forkedAt returns the earliest time at which a second branch of the metadata can have begun.
func (r *episodeRun) forkedAt() time.Time {
	r.losses.mu.Lock()
	defer r.losses.mu.Unlock()
	return cmp.Or(r.rolledBack, r.monitor.began)
}

// otherRegion returns the nodes in the region that a blackout spares, in the form of Exposure.Holders.
func (r *episodeRun) otherRegion(f fault) map[string]time.Time {
	spared := standbyRegion
	if f.role == standbyRegion {
		spared = activeRegion
	}
	holders := map[string]time.Time{}
	for _, n := range r.bed.nodesOf(spared, 0, nil, nil) {
		holders[n.id] = time.Time{}
	}
	return holders
}

// survivors returns the data nodes that have worked since a time, and whose logs then had all that they had received in the episode. A later
// full sync doesn't disqualify a node, because that is how a wrong recovery would replace the newest data.
func (r *episodeRun) survivors(since time.Time) []*node {
	return slices.DeleteFunc(slices.Clone(r.bed.nodes), func(n *node) bool {
		return n.group == 0 || !n.hasWorkedSince(since) || n.lostFiles.Load() || n.disk.hadFullSyncBetween(r.monitor.began, since)
	})
}

func (r *episodeRun) force(loss forcedLoss) {
	r.losses.mu.Lock()
	defer r.losses.mu.Unlock()
	loss.ended = time.Now()
	r.forced = append(r.forced, loss)
}

// survivesForcedFailover returns the durability that `group set-primary --accept-loss` must not lose. While one node is away, another member
// of the in-sync set is left, and has what the set has acknowledged.
func (r *episodeRun) survivesForcedFailover() workload.Durability {
	switch {
	case !r.has("*,*primary,*,*,prolonged") || r.has("*,*,files") || r.singleCopy:
		return anyDurability
	case r.has("*,*,power"):
		return workload.Durable
	}
	return workload.Replicated
}

// leastInSync returns the least number of copies that a replicated write has had in the episode.
func (r *episodeRun) leastInSync() int {
	if r.singleCopy {
		return 1
	}
	return min(2, r.bed.groupSize)
}

// permittedLosses returns the episode's exposures. The cluster must have recovered.
func (r *episodeRun) permittedLosses() []workload.Exposure {
	harmful := r.harmful()
	replaced := r.bed.lastReplacement()
	lossless := len(harmful) == 0 || len(harmful) == 1 && losesNothing.matches(harmful[0].cell) // A plain switchover loses nothing.
	if replaced.After(r.monitor.began) && !lossless {
		r.permitLoss(workload.Replicated, replaced.Add(workload.FailoverAfter))
	}
	if r.singleCopy && r.has(losesFiles) {
		r.permitLoss(anyDurability, time.Now())
	}
	for _, loss := range r.forced {
		until := r.lastRepair.Add(contactBound) // The nodes that were given up take writes until they have contact.
		if loss.ended.After(until) {
			until = loss.ended
		}
		r.expose(workload.Exposure{
			From: r.monitor.began, To: until, Survives: loss.survives, Forked: true, Kept: r.keptBy(loss), Holders: r.syncedSince(loss.ended),
		})
	}
	now := time.Now()
	for i, e := range r.exposures {
		if e.To.After(now) { // The next episode must not inherit the permission.
			r.exposures[i].To = now
		}
	}
	return r.exposures
}

// syncedSince returns the nodes that have taken a full sync since a time, each with the end of its last one.
func (r *episodeRun) syncedSince(since time.Time) map[string]time.Time {
	synced := map[string]time.Time{}
	for _, n := range r.bed.nodes {
		if last := n.disk.lastInstall(); last.After(since) {
			synced[n.id] = last
		}
	}
	return synced
}

// keptBy returns the writes that the survivors have. After a rollback, they may have followed the older branch until the operator's command.
func (r *episodeRun) keptBy(loss forcedLoss) map[string]bool {
	kept := map[string]bool{}
	for _, n := range loss.survivors {
		ids := map[string]bool{}
		n.disk.collect(ids, func(written time.Time) bool {
			return r.rolledBack.IsZero() || written.Before(r.rolledBack) || written.After(loss.ended)
		})
		for _, tenant := range r.bed.load.Tenants {
			if loss.affects(tenant.Name) || loss.discardsCopy(tenant.Name, n.group) {
				maps.DeleteFunc(ids, func(id string, _ bool) bool { return tenant.Owns(id) })
			}
		}
		maps.Copy(kept, ids)
	}
	return kept
}
