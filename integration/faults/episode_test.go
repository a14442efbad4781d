package faults

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// Requests cost processor time and waiting doesn't, so the load is light, with a burst whenever something happens.
	requestPause  = 60 * time.Millisecond
	burstRequests = 24

	// leadIn is the time before an episode's first fault. It lets the nodes fsync the writes of earlier episodes.
	leadIn = 1500 * time.Millisecond
	// stepWait is how long a fault waits for its step. It then strikes anyway, since another fault may have prevented the step.
	stepWait = 8 * time.Second
	// agreementWait is how long the nodes of a healthy cluster may differ.
	agreementWait = 10 * time.Second
)

// blackouts cut the power of a whole group, which only durable writes survive.
const blackouts pattern = "*,group|all,power"

// rollbacks give a node the files that it had at the start of the episode.
const rollbacks pattern = "*,*,files,older*"

// episodeRun is one run of an episode.
//
// An episode begins and ends with a healthy cluster whose history has been checked. A finding can thus be blamed on the few faults of
// one episode, and the losses that a fault permits are confined to it. The cluster lives on, so later episodes meet the logs, epochs
// and shards that earlier ones have left.
type episodeRun struct {
	episode
	bed          *testbed
	monitor      *monitor
	shardsBefore []adminapi.Shard
	actors       sync.WaitGroup // The change, the faults and their bursts.
	exposuresMu  sync.Mutex
	stopOperator func() error

	olderVoterAt time.Time   // The earliest time at which a metadata node may have started from older files, or zero.
	voterFaulted atomic.Bool // Another fault has hit a metadata node or its links.
	recovering   atomic.Bool // It is set from the start of `meta recover` until the cluster is healthy.
}

// play runs an episode, and returns what the checks have found.
func (b *testbed) play(e episode) []finding {
	cluster.Logf("episode: %v", e)
	r := &episodeRun{episode: e, bed: b}
	r.prepare()
	stopSupervisors := r.startSupervisors()
	defer stopSupervisors()
	recovered := r.perform()
	if replaced := b.lastReplacement(); len(e.faults) > 0 && replaced.After(r.monitor.began) { // A plain switchover may lose nothing.
		r.permitLoss(workload.Replicated, replaced.Add(workload.FailoverAfter))
	}
	for _, tenant := range b.load.Tenants {
		b.findings.addViolations(tenant.Check(directEndpoints(b.nodes), b.exposures, agreementWait))
	}
	if recovered {
		for _, mirror := range r.mirrors() {
			b.findings.addViolations(mirror.Check(directEndpoints(b.nodes)[0], agreementWait))
		}
		b.findings.addViolations(b.operator.Check(agreementWait))
	}
	return b.findings.take()
}

// prepare gives the cluster the roles, data and copies that the faults need.
func (r *episodeRun) prepare() {
	b := r.bed
	b.clearBreakpoints()
	b.operator.Replaced.Clear()
	for _, n := range b.nodes {
		n.older.Store(false)
	}
	b.logsIntact.Store(!r.has(losesFiles))
	if r.churn {
		cluster.Must(b.t, workload.Within(recoveryBound, r.writeChurn))
	}
	if r.has("servers") {
		together := r.has("*,leading-primary") || r.has("*,*,to-leading-primary") || r.has("*,replica,to-replica")
		cluster.Must(b.t, b.placeLeader(together))
		cluster.Must(b.t, b.awaitHealth())
	}
	if r.has(needsColdReads) {
		b.writeColdKeys()
	}
	if r.has(rollbacks) {
		for _, n := range b.nodes {
			n.olderFiles = b.t.TempDir()
			n.CopyFiles(n.olderFiles)
		}
	}
	var err error
	r.shardsBefore, err = r.shards()
	cluster.Must(b.t, err)
	r.monitor = &monitor{bed: b, began: time.Now(), multipleFaults: len(r.faults) > 1 || r.has(severalVictims)}
	r.monitor.idleOperator = r.has(needsIdleOperator)
}

func (r *episodeRun) startSupervisors() (stop func()) {
	var supervisors []func(context.Context)
	for _, n := range r.bed.nodes {
		n.harmed.Store(false)
		supervisors = append(supervisors, func(ctx context.Context) { n.supervise(ctx, &r.bed.findings) })
	}
	return inBackground(supervisors...)
}

// perform runs the clients from before the first fault until the cluster has recovered from the last.
func (r *episodeRun) perform() (recovered bool) {
	b := r.bed
	stopMonitor := inBackground(r.monitor.checkProgress, r.monitor.checkHonesty, r.checkRedundancy)
	defer stopMonitor()
	defer b.load.Close() // It waits for the last requests, while the monitor still watches them.
	stopClients := inBackground(func(ctx context.Context) { b.load.Run(ctx, requestPause) }, r.probeLeases, r.runMirrors)
	r.startOperator()
	time.Sleep(leadIn)
	r.burst()
	time.Sleep(stepPause)
	r.startActors()
	r.actors.Wait()

	err := r.awaitRecovery()
	if err == nil {
		err = b.load.DoEach(recoveryBound)
	}
	r.monitor.draining.Store(true)
	stopClients()
	operatorErr := r.stopOperator()
	err = cmp.Or(err, operatorErr)
	if err != nil {
		b.findings.addf(recovery, "%v", err)
	}
	return err == nil
}

func (r *episodeRun) startOperator() {
	var err error
	stop := inBackground(func(ctx context.Context) {
		if !r.monitor.idleOperator {
			err = r.bed.operator.Run(ctx)
		}
	})
	r.stopOperator = func() error {
		stop()
		return err
	}
}

func (r *episodeRun) startActors() {
	for _, f := range r.faults {
		r.at(f.step, func(bool) {
			time.Sleep(f.delay)
			r.strike(f)
		})
	}
	if r.change.request == nil {
		return
	}
	undisturbed := len(r.faults) == 0 && r.cancelAt == nil
	for _, s := range r.change.steps {
		r.at(&s, func(reached bool) {
			r.burst()
			// The source of a split may see the switch in its view before it can log it.
			optional := r.change.name == split.name && s.name == "switched"
			if undisturbed && !reached && !optional {
				r.bed.findings.addf(ineffective, "the %s has not reached the step %s: has a log message changed?", r.change.name, s.name)
			}
		})
	}
	if r.churn {
		r.at(&catchingUp, func(bool) { cluster.Logf("flushed a database during the copy; error: %v", r.writeChurn()) })
	}
	if r.cancelAt != nil {
		r.at(r.cancelAt, func(bool) { r.request("cancellation", (*episodeRun).cancel) })
	}
	r.actors.Go(func() { r.request(r.change.name, r.change.request) })
}

// at calls act in the background when a node reaches the step, or after stepWait. Without a step it calls act at once.
func (r *episodeRun) at(s *step, act func(reached bool)) {
	if s == nil {
		r.actors.Go(func() { act(true) })
		return
	}
	reached := r.bed.breakAt(*s)
	r.actors.Go(func() {
		select {
		case <-reached:
			act(true)
		case <-time.After(stepWait):
			act(false)
		}
	})
}

// request only logs an error, because a fault is a good reason to refuse a change.
func (r *episodeRun) request(name string, send func(*episodeRun, context.Context, *adminapi.Client) error) {
	err := r.bed.admin.Try(context.Background(), func(ctx context.Context, client *adminapi.Client) error { return send(r, ctx, client) })
	cluster.Logf("requested the %s; error: %v", name, err)
}

// burst sends requests in the background. With several groups they all go to the tenant that moves.
func (r *episodeRun) burst() {
	tenants := r.bed.load.Tenants
	if r.bed.groups > 1 {
		tenants = tenants[r.tenant:][:1]
	}
	r.actors.Go(func() { r.bed.load.Burst(burstRequests, tenants...) })
}

// mirrors returns the readers of the feed for the tenant that may lose most writes, and for the tenant that moves.
func (r *episodeRun) mirrors() []*workload.Mirror {
	return slices.Compact([]*workload.Mirror{r.bed.mirrors[workload.Async], r.bed.mirrors[r.tenant]})
}

func (r *episodeRun) runMirrors(ctx context.Context) {
	const every = 500 * time.Millisecond
	var all sync.WaitGroup
	for _, mirror := range r.mirrors() {
		all.Go(func() { mirror.Run(ctx, allEndpoints(r.bed.nodes), every) })
	}
	all.Wait()
}

// probeLeases writes through a new primary and reads through all nodes, for as long as an earlier primary's lease can last. Random
// requests are too sparse to notice two primaries in that time.
func (r *episodeRun) probeLeases(ctx context.Context) {
	const every = 300 * time.Millisecond
	b := r.bed
	for retry.Sleep(ctx, every) {
		replaced := b.lastReplacement()
		if replaced.Before(r.monitor.began) || time.Since(replaced) > workload.FailoverAfter {
			continue
		}
		primary, _ := b.primaryAndLeader(1)
		writer := workload.Endpoint{Node: primary.id, Addr: primary.RESPAddr}
		b.load.WriteThenRead(b.load.Tenants[workload.Async], writer, directEndpoints(b.nodes))
	}
}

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
	for _, victim := range victims {
		in := &injection{bed: r.bed, victim: victim, group: group, random: newRandom(random.Uint64())}
		in.mayBeUnreachable = r.has("*,*,process|disk-*|fsync|from-all|all-links|metadata-links") || r.has("*,lead*,to-*")
		length := f.length
		if len(victims) > 1 {
			length += between(random, time.Millisecond, 2*workload.FailoverAfter)
		}
		r.actors.Go(func() { r.inject(f.cell, in, length) })
	}
	r.burst()
}

// inject does a cell's harm to one node, waits, and repairs it.
func (r *episodeRun) inject(c cell, in *injection, length time.Duration) {
	cluster.Logf("fault on %s: %v", in.victim.id, c)
	primary, _ := r.bed.primaryAndLeader(in.victim.group)
	if !c.harm.link {
		in.victim.harmed.Store(true)
	}
	isVoter := in.victim.Kind != "data"
	if isVoter && !rollbacks.matches(c) {
		r.voterFaulted.Store(true)
	}
	r.monitor.faulty.Add(1)
	defer r.monitor.faulty.Add(-1)
	if !c.harm.answers {
		in.victim.disabled.Add(1)
		defer in.victim.disabled.Add(-1)
	}
	deadline := time.Now().Add(lastingMax)
	repair := c.harm.inflict(in)
	var pressure []func(context.Context)
	if needsBulkWrites.matches(c) {
		pressure = append(pressure, r.bed.writeBulk)
	}
	if needsColdReads.matches(c) {
		pressure = append(pressure, in.readCold)
	}
	stopPressure := inBackground(pressure...)

	time.Sleep(length)
	if c.duration == lasting && !r.monitor.multipleFaults {
		for !r.monitor.calm.Load() && time.Now().Before(deadline) {
			time.Sleep(monitorEvery)
		}
	}
	cluster.Logf("repairing %s: %v", in.victim.id, c)
	if isVoter && rollbacks.matches(c) {
		r.olderVoterAt = time.Now()
	}
	repair()
	r.actors.Go(stopPressure)
	if blackouts.matches(c) {
		r.permitLoss(workload.Durable, time.Now())
	} else if in.victim == primary {
		r.permitLoss(c.harm.survives, time.Now())
	}
	r.burst()
	if r.mustBeHit && in.unnoticed() {
		r.bed.findings.addf(ineffective, "nothing has used the broken part of %s", in.victim.id)
	}
}

// permitLoss records that guarantee P4 lets the episode's writes below a durability be lost, up to a time.
func (r *episodeRun) permitLoss(survives workload.Durability, until time.Time) {
	r.exposuresMu.Lock()
	defer r.exposuresMu.Unlock()
	r.bed.exposures = append(r.bed.exposures, workload.Exposure{From: r.monitor.began, To: until, Survives: survives})
}
