package faults

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
)

// strike begins a fault on the nodes that have its role now. Several victims return one by one, in a random order.
func (r *episodeRun) strike(f fault) {
	random := newRandom(f.seed)
	group := r.shard().Group
	if f.onTarget {
		group = otherGroup(group)
	}
	victims := r.bed.nodesOf(f.role, group, nil, random)
	if len(victims) == 0 {
		r.bed.findings.addf(ineffective, "no node has the role %s", f.role)
	}
	var inflicted sync.WaitGroup
	inflicted.Add(len(victims))
	for _, victim := range victims {
		in := &injection{bed: r.bed, victim: victim, group: group, random: newRandom(random.Uint64())}
		in.mayBeUnreachable = r.has("*,*,process|disk-*|fsync|from-all|all-links|metadata-links|other-region") || r.has("*,lead*|standby*|*-region,to-*")
		var stagger time.Duration
		if len(victims) > 1 {
			stagger = between(random, time.Millisecond, 2*workload.FailoverAfter)
		}
		r.actors.Go(func() {
			r.inject(f, in, func() {
				inflicted.Done()
				r.awaitEnd(f)
				time.Sleep(stagger)
			})
		})
	}
	if f.duration == prolonged {
		r.actors.Go(func() {
			defer close(r.outlasted)
			inflicted.Wait()
			r.outlast(f)
		})
	}
	r.burst()
	inflicted.Wait()
	r.probeUncommitted(group, random)
}

// probeUncommitted reads a write that a fault may keep from committing. Random requests rarely do, since their clients wait for writes too.
func (r *episodeRun) probeUncommitted(group uint32, random *rand.Rand) {
	b := r.bed
	tenant := b.load.Tenants[pick(random, []workload.Durability{workload.Replicated, workload.Durable})]
	primary, _ := b.primaryAndLeader(group)
	writer := workload.Endpoint{Node: primary.id, Addr: primary.RESPAddr}
	b.load.ReadDuringWrite(tenant, writer, directEndpoints(b.nodes), stepPause)
}

// awaitEnd waits for as long as a fault lasts.
func (r *episodeRun) awaitEnd(f fault) {
	if f.duration == prolonged {
		<-r.outlasted
		return
	}
	deadline := time.Now().Add(lastingMax)
	time.Sleep(f.length)
	if f.duration == lasting && !r.monitor.multipleFaults {
		for !r.monitor.calm.Load() && time.Now().Before(deadline) {
			time.Sleep(monitorEvery)
		}
	}
}

// inject does a fault's harm to one node, calls wait, and repairs it.
func (r *episodeRun) inject(f fault, in *injection, wait func()) {
	victim := in.victim
	cluster.Logf("fault on %s: %v", victim.id, f.cell)
	primary, _ := r.bed.primaryAndLeader(victim.group)
	primarySince := r.bed.primarySince(victim.group)
	defer r.trackFault(f, victim)()
	repair := f.harm.inflict(in)
	if victim == primary {
		r.noteErasedEpoch(f, primarySince)
	}
	var pressure []func(context.Context)
	if needsBulkWrites.matches(f.cell) {
		pressure = append(pressure, r.bed.writeBulk)
	}
	if needsColdReads.matches(f.cell) {
		pressure = append(pressure, in.readCold)
	}
	if r.mustBeHit && needsLogLines.matches(f.cell) { // In a schedule, these lines would count for faults that are aimed at some line.
		pressure = append(pressure, in.causeLogLines)
	}
	stopPressure := inBackground(pressure...)

	wait()
	cluster.Logf("repairing %s: %v", victim.id, f.cell)
	r.noteRepair(f, victim == primary)
	repair()
	r.actors.Go(stopPressure)
	r.burst()
	if !in.unnoticed() {
		r.noticed.Store(true)
	} else if r.mustBeHit && !wholeRegions.matches(f.cell) { // A region has nodes of both kinds, and some parts belong to one kind.
		r.bed.findings.addf(ineffective, "nothing has used the broken part of %s", victim.id)
	}
}

// trackFault tells the monitor, the supervisor and the operator of a fault, until end is called.
func (r *episodeRun) trackFault(f fault, victim *node) (end func()) {
	if !f.harm.works {
		victim.harmed.Store(true)
	}
	if victim.Kind != "data" && !f.matchesAny(rollbacks, logFaults) {
		r.voterFaulted.Store(true)
	}
	count := func(change int32) {
		r.faultEvents.Add(1)
		if !r.isHarmless(f) {
			r.monitor.faulty.Add(change)
		}
		for _, n := range r.excusedBy(f, victim) {
			n.disabled.Add(change)
		}
		if !logFaults.matches(f.cell) {
			victim.lastFaultEvent.Store(time.Now().UnixNano())
			victim.faults.Add(change)
		}
	}
	count(1)
	return func() { count(-1) }
}

// excusedBy returns the nodes that need not answer during a fault. If no node of the active region has a working disk, none can replace the
// primary, and the requests that standbys have passed on wait with it.
func (r *episodeRun) excusedBy(f fault, victim *node) []*node {
	switch {
	case f.harm.answers:
		return nil
	case f.matchesAny("*,*-region,disk-*|fsync") && !r.isHarmless(f):
		return r.bed.nodes
	}
	return []*node{victim}
}
