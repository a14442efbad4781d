package faults

import (
	"cmp"
	"context"
	"slices"
	"sync"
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

// performance is one run of an episode.
//
// An episode begins and ends with a healthy cluster whose history has been checked. A finding can thus be blamed on the few faults of
// one episode, and the losses that a fault permits are confined to it. The cluster lives on, so later episodes meet the logs, epochs
// and shards that earlier ones have left.
type performance struct {
	episode
	bed          *testbed
	monitor      *monitor
	shardsBefore []adminapi.Shard
	actors       sync.WaitGroup // The change, the faults and their bursts.
}

// play runs an episode, and returns what the checks have found.
func (b *testbed) play(e episode) []finding {
	cluster.Logf("episode: %v", e)
	p := &performance{episode: e, bed: b}
	p.prepare()
	stopSupervisors := p.startSupervisors()
	defer stopSupervisors()
	if p.perform() {
		b.exposures = append(b.exposures, p.exposures()...)
		for _, tenant := range b.load.Tenants {
			b.findings.addViolations(tenant.Check(directEndpoints(b.nodes), b.exposures, agreementWait))
		}
		b.findings.addViolations(b.operator.Check(agreementWait))
	}
	return b.findings.take()
}

// prepare gives the cluster the roles, data and copies that the faults need.
func (p *performance) prepare() {
	b := p.bed
	if p.has("servers") {
		together := p.has("*,leading-primary") || p.has("*,*,to-leading-primary") || p.has("*,replica,to-replica")
		cluster.Must(b.t, b.placeLeader(together))
		cluster.Must(b.t, b.awaitHealth())
	}
	if p.has(needsColdReads) {
		b.writeColdKeys()
	}
	if p.has("*,*,files,older*") {
		for _, n := range b.nodes {
			n.olderFiles = b.t.TempDir()
			n.copyFiles(n.olderFiles)
		}
	}
	var err error
	p.shardsBefore, err = p.shards()
	cluster.Must(b.t, err)
	p.monitor = &monitor{bed: b, began: time.Now(), overwhelming: len(p.faults) > 1 || p.has("*,group|metadata|all")}
}

func (p *performance) startSupervisors() (stop func()) {
	var supervisors []func(context.Context)
	for _, n := range p.bed.nodes {
		n.harmed.Store(false)
		supervisors = append(supervisors, func(ctx context.Context) { n.supervise(ctx, &p.bed.findings) })
	}
	return inBackground(supervisors...)
}

// perform runs the clients from before the first fault until the cluster has recovered from the last.
func (p *performance) perform() (recovered bool) {
	b := p.bed
	defer b.load.Close()
	var operatorErr error
	stop := inBackground(
		func(ctx context.Context) { b.load.Run(ctx, requestPause) },
		func(ctx context.Context) { operatorErr = b.operator.Run(ctx) },
		p.monitor.checkProgress,
		p.monitor.checkHonesty,
		p.checkRedundancy)
	time.Sleep(leadIn)
	p.burst()
	time.Sleep(stepPause)
	p.startActors()
	p.actors.Wait()
	repaired := time.Now()

	err := b.awaitHealth()
	if err == nil {
		err = b.load.DoEach(recoveryBound)
	}
	isOld := func(r workload.Request) bool { return r.Since.Before(repaired) }
	for slices.ContainsFunc(b.load.Pending(), isOld) { // The monitor watches them.
		time.Sleep(monitorEvery)
	}
	stop()
	err = cmp.Or(err, operatorErr)
	if err != nil {
		b.findings.addf(recovery, "%v", err)
	}
	return err == nil
}

func (p *performance) startActors() {
	for _, f := range p.faults {
		p.at(f.step, func(bool) {
			time.Sleep(f.delay)
			p.strike(f)
		})
	}
	if p.change.request == nil {
		return
	}
	undisturbed := len(p.faults) == 0 && p.cancelAt == nil
	for _, s := range p.change.steps {
		p.at(&s, func(reached bool) {
			p.burst()
			if undisturbed && !reached {
				p.bed.findings.addf(ineffective, "the %s has not reached the step %s: has a log message changed?", p.change.name, s.name)
			}
		})
	}
	if p.cancelAt != nil {
		p.at(p.cancelAt, func(bool) { p.request("cancellation", (*performance).cancel) })
	}
	p.actors.Go(func() { p.request(p.change.name, p.change.request) })
}

// at calls act in the background when a node reaches the step, or after stepWait. Without a step it calls act at once.
func (p *performance) at(s *step, act func(reached bool)) {
	if s == nil {
		p.actors.Go(func() { act(true) })
		return
	}
	reached := p.bed.breakAt(*s)
	p.actors.Go(func() {
		select {
		case <-reached:
			act(true)
		case <-time.After(stepWait):
			act(false)
		}
	})
}

// request only logs an error, because a fault is a good reason to refuse a change.
func (p *performance) request(name string, send func(*performance, context.Context, *adminapi.Client) error) {
	err := p.bed.admin.Try(context.Background(), func(ctx context.Context, client *adminapi.Client) error { return send(p, ctx, client) })
	cluster.Logf("requested the %s; error: %v", name, err)
}

// burst sends requests in the background. With several groups they all go to the tenant that moves.
func (p *performance) burst() {
	tenants := p.bed.load.Tenants
	if p.bed.groups > 1 {
		tenants = tenants[p.tenant:][:1]
	}
	p.actors.Go(func() { p.bed.load.Burst(burstRequests, tenants...) })
}

// strike begins a fault on the nodes that have its role now. Several victims return one by one, in a random order.
func (p *performance) strike(f fault) {
	random := newRandom(f.seed)
	group := p.shard().Group
	if f.onTarget {
		group = otherGroup(group)
	}
	victims := p.bed.nodesOf(f.role, group, nil, random)
	for _, victim := range victims {
		in := &injection{bed: p.bed, victim: victim, group: group, random: newRandom(random.Uint64())}
		length := f.length
		if len(victims) > 1 {
			length += between(random, time.Millisecond, 2*workload.FailoverAfter)
		}
		p.actors.Go(func() { p.inject(f.cell, in, length) })
	}
	p.burst()
}

// inject does a cell's harm to one node, waits, and repairs it.
func (p *performance) inject(c cell, in *injection, length time.Duration) {
	cluster.Logf("fault on %s: %v", in.victim.id, c)
	in.victim.harmed.Store(true)
	p.monitor.faulty.Add(1)
	defer p.monitor.faulty.Add(-1)
	if !c.harm.answers {
		in.victim.disabled.Add(1)
		defer in.victim.disabled.Add(-1)
	}
	deadline := time.Now().Add(lastingMax)
	repair := c.harm.inflict(in)
	var pressure []func(context.Context)
	if needsBulkWrites.matches(c) {
		pressure = append(pressure, p.bed.writeBulk)
	}
	if needsColdReads.matches(c) {
		pressure = append(pressure, in.readCold)
	}
	stopPressure := inBackground(pressure...)
	defer stopPressure()

	time.Sleep(length)
	if c.duration == lasting && !p.monitor.overwhelming {
		for !p.monitor.calm.Load() && time.Now().Before(deadline) {
			time.Sleep(monitorEvery)
		}
	}
	cluster.Logf("repairing %s: %v", in.victim.id, c)
	repair()
	p.burst()
	if p.mustBite && in.unnoticed() {
		p.bed.findings.addf(ineffective, "nothing has used the broken part of %s", in.victim.id)
	}
}

// checkRedundancy watches the in-sync sets. A set that is too small loses nothing until a further fault, so clients rarely notice it.
func (p *performance) checkRedundancy(ctx context.Context) {
	if p.has("*,*,files,wiped") { // A member without its disk leaves the set in any case.
		return
	}
	for retry.Sleep(ctx, monitorEvery) {
		_ = p.bed.admin.Try(ctx, func(ctx context.Context, client *adminapi.Client) error { // The service may be down.
			list, err := client.Groups(ctx)
			for _, g := range list.Groups {
				if len(g.InSync) < int(g.MinInSync) {
					p.bed.findings.addf(redundancy, "group %d has only %v in sync", g.ID, g.InSync)
				}
			}
			return err
		})
	}
}

// exposures returns the losses that guarantee P4 permits in this episode. A switchover without a fault permits none.
func (p *performance) exposures() (list []workload.Exposure) {
	began := p.monitor.began
	if replaced := p.bed.lastReplacement(); len(p.faults) > 0 && replaced.After(began) {
		list = append(list, workload.Exposure{From: began, To: replaced.Add(workload.FailoverAfter), Survives: workload.Replicated})
	}
	for _, f := range p.faults {
		list = append(list, workload.Exposure{From: began, To: time.Now(), Survives: f.harm.survives})
	}
	if p.has("*,group|all,power") {
		list = append(list, workload.Exposure{From: began, To: time.Now(), Survives: workload.Durable})
	}
	return list
}
