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
	"github.com/atolldb/atoll/internal/base/retry"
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

// rollbacks give a node the files that it had at the start of the episode.
const rollbacks pattern = "*,*,files,older*"

// abortedMax is the number of switchovers that faults may interrupt in one episode.
const abortedMax = 2

// episodeRun is one run of an episode.
//
// An episode begins and ends with a healthy cluster whose operations have been checked. A finding can thus be blamed on the few faults of
// one episode, and the losses that a fault permits are confined to it. The cluster lives on, so later episodes meet the logs, epochs
// and shards that earlier ones have left.
type episodeRun struct {
	episode
	bed             *testbed
	monitor         *monitor
	groupsBefore    []adminapi.Group
	shardsBefore    []adminapi.Shard
	actors          sync.WaitGroup // The change, the faults and their bursts.
	stopAdminLoad   func() error
	disturbed       time.Time     // When the change and the faults could begin.
	requested       chan struct{} // It is closed when the request of the change has returned, or the episode has no change.
	outlasted       chan struct{} // It is closed when the episode has no prolonged fault, or none any more.
	faultEvents     atomic.Int32  // The number of times that a fault has begun or ended.
	noticed         atomic.Bool   // Something has used a broken part.
	made            []madeCopy    // By the episode's change.
	upgradeFinished bool          // By the episode's change.

	losses
	responder
}

// play runs an episode, and returns what the checks have found.
func (b *testbed) play(e episode) []finding {
	cluster.Logf("episode: %v", e)
	r := &episodeRun{episode: e, bed: b, requested: make(chan struct{}), outlasted: make(chan struct{})}
	r.prepare()
	stopSupervisors := r.startSupervisors()
	defer stopSupervisors()
	recovered := r.perform()
	b.exposures = append(b.exposures, r.permittedLosses()...)
	b.periods = append(b.periods, r.period())
	if r.promoted {
		b.promotions++
	}
	r.checkPromises(recovered && r.keptInSyncSets())
	aborted := b.abortedSwitchovers()
	if aborted > abortedMax && !r.has("*,*,*,flaps") {
		b.findings.addf(pauses, "%d switchovers were begun and aborted", aborted)
	}
	for _, tenant := range b.load.Tenants {
		b.findings.addViolations(tenant.Check(directEndpoints(b.nodes), b.exposures, agreementWait))
	}
	if recovered {
		for _, mirror := range r.mirrors() {
			b.findings.addViolations(mirror.Check(directEndpoints(b.nodes)[0], agreementWait))
		}
		b.findings.addViolations(b.operator.Check(agreementWait))
		r.checkFormat()
	}
	found := b.findings.take()
	if len(found) == 0 {
		r.useRecoveryTools()
	}
	return append(found, b.findings.take()...)
}

// prepare gives the cluster the roles, data and copies that the faults need.
func (r *episodeRun) prepare() {
	b := r.bed
	cluster.Must(b.t, b.refreshRoles())
	b.beginEpisode()
	b.operator.Replaced.Clear()
	for _, n := range b.nodes {
		n.older.Store(false)
		n.lostFiles.Store(false)
	}
	b.logsIntact.Store(!r.has(losesFiles) && !r.mayNeedOperator())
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
	cluster.Must(b.t, b.refreshRoles())
	r.groupsBefore = b.knownGroups()
	var err error
	r.shardsBefore, err = r.shards()
	cluster.Must(b.t, err)
	harmful := episode{faults: r.harmful()}
	r.monitor = &monitor{bed: b, began: time.Now()}
	r.monitor.multipleFaults = len(harmful.faults) > 1 || harmful.has(severalVictims) || harmful.has(wholeRegions)
	r.monitor.awaitsOperator.Store(r.losesRegionFiles())
	if r.change.name == regionSwitch.name { // Writes wait for both regions, and the switch waits for every node.
		r.monitor.multipleFaults = len(harmful.faults) > 0
	}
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
	r.startAdminLoad()
	time.Sleep(leadIn)
	r.burst()
	time.Sleep(stepPause)
	r.disturbed = time.Now()
	r.startActors()
	r.actors.Wait()
	if r.mustBeHit && !r.noticed.Load() {
		b.findings.addf(ineffective, "nothing has used the broken parts")
	}

	err := r.recover()
	if err == nil {
		err = b.load.DoEach(recoveryBound)
	}
	r.monitor.draining.Store(true)
	stopClients()
	adminLoadErr := r.stopAdminLoad()
	err = cmp.Or(err, adminLoadErr)
	if err != nil {
		b.findings.addf(recovery, "%v", err)
	}
	return err == nil
}

// startAdminLoad starts the changes of namespaces and tokens.
func (r *episodeRun) startAdminLoad() {
	var err error
	r.monitor.idleAdminLoad.Store(r.has(needsIdleAdminLoad))
	stop := inBackground(func(ctx context.Context) {
		if !r.has(needsIdleAdminLoad) {
			err = r.bed.operator.Run(ctx)
		}
	})
	r.stopAdminLoad = func() error {
		stop()
		return err
	}
}

// pauseAdminLoad stops the changes of namespaces and tokens until the cluster has recovered, because a recovery forgets their idempotency keys.
func (r *episodeRun) pauseAdminLoad() error {
	r.adminLoadPaused = true
	r.monitor.idleAdminLoad.Store(true)
	r.bed.operator.Abandon()
	return r.stopAdminLoad()
}

func (r *episodeRun) startActors() {
	if !r.has(prolongedFaults) {
		close(r.outlasted)
	}
	for _, f := range r.faults {
		r.at(f.step, f.skip, func(bool) {
			time.Sleep(f.delay)
			r.strike(f)
		})
	}
	if r.change.request == nil {
		close(r.requested)
		return
	}
	undisturbed := len(r.faults) == 0 && r.cancelAt == nil
	for _, s := range r.change.steps {
		r.at(&s, 0, func(reached bool) {
			r.burst()
			// The source of a split may see the switch in its view before it can log it.
			optional := r.change.name == split.name && s.name == "switched"
			if undisturbed && !reached && !optional {
				r.bed.findings.addf(ineffective, "the %s has not reached the step %s: has a log message changed?", r.change.name, s.name)
			}
		})
	}
	if r.churn {
		r.at(&catchingUp, 0, func(bool) { cluster.Logf("flushed a database during the copy; error: %v", r.writeChurn()) })
	}
	if r.cancelAt != nil {
		r.at(r.cancelAt, 0, func(bool) { cluster.Logf("requested the cancellation; error: %v", viaAPI((*episodeRun).cancel)(r)) })
	}
	r.actors.Go(func() {
		err := r.change.request(r)
		close(r.requested)
		cluster.Logf("requested the %s; error: %v", r.change.name, err)
		if err != nil && undisturbed { // A fault is a good reason to refuse a change.
			r.bed.findings.addf(recovery, "the %s has failed without a fault: %v", r.change.name, err)
		}
	})
}

// at calls act in the background when a node reaches the step, or stepWait after the end of what should have caused the step.
// Without a step it calls act at once.
func (r *episodeRun) at(s *step, skip int, act func(reached bool)) {
	if s == nil {
		r.actors.Go(func() { act(true) })
		return
	}
	reached := r.bed.breakAt(*s, skip)
	r.actors.Go(func() {
		cause := r.requested
		if s.followsOperator() {
			cause = r.outlasted
		}
		select {
		case <-reached:
		case <-cause:
		}
		select {
		case <-reached:
			act(true)
		case <-time.After(stepWait):
			act(false)
		}
	})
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
