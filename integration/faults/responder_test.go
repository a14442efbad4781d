package faults

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The operator who is on call knows nothing of the faults, except which nodes won't be back in time. It runs `atoll status`, then the
// first command that status recommends, and then whatever that command's output recommends. So the cluster recovers only if the advice is
// right, and the checks of the data show whether the advice has kept the newest.

const (
	pagedMessage = "the operator is paged"
	// statusEvery is the pause between two runs of `atoll status`.
	statusEvery = 2 * time.Second
	// patience is how long the operator waits for nodes that are starting.
	patience = 10 * time.Second
	// probeBound is how long a token is tried on a node that doesn't answer.
	probeBound = time.Second
	// commandsMax is the number of commands after the last repair that may each restart recoveryBound.
	commandsMax = 6
)

// responder is what the operator on call has done in an episode. Only one goroutine at a time acts as that operator.
type responder struct {
	asked           int         // The number of times that it has run status.
	firstAttempt    time.Time   // When it first tried a command that accepts a loss.
	interrupted     *attempt    // The last remedy that has failed amid a fault, unless a later one has succeeded.
	recovering      atomic.Bool // It is set from the first remedy on.
	promoted        bool        // It has promoted a region.
	metadataLosses  []string    // What `meta recover` has reported.
	adminLoadPaused bool
}

// mayNeedOperator reports whether the guarantees let the cluster wait for an operator. In any other episode it must recover by itself.
func (r *episodeRun) mayNeedOperator() bool {
	// A voter with older files and a voter that lags because of another fault are a majority, and can elect a leader that lacks committed
	// entries (P14).
	mayFork := r.has(rollbacks) && r.voterFaulted.Load()
	return mayFork || r.has(prolongedFaults) || r.has("*,*-region,files") || r.change.name == drill.name
}

// outlast returns when writes succeed without the victims of a prolonged fault.
func (r *episodeRun) outlast(f fault) {
	b := r.bed
	s := situation{givenUp: true, regionLost: f.role == activeRegion}
	works := func(id string) bool { return b.node(id) != nil && b.node(id).faults.Load() == 0 }
	restored := func() bool { return b.load.WritesSucceed(time.Now().Add(-calmWithin), works) }
	pagedAfter := writeBound
	if s.regionLost { // Nothing replaces a region by itself.
		pagedAfter = lastingMin
	}
	began := time.Now()
	time.Sleep(2 * calmWithin)
	for !restored() && time.Since(began) < pagedAfter {
		time.Sleep(monitorEvery)
	}
	if restored() {
		return
	}
	if err := r.pauseAdminLoad(); err != nil {
		b.findings.addf(recovery, "%v", err)
	}
	cluster.Logf(pagedMessage)
	b.hitBreakpoints(pagedMessage)
	time.Sleep(stepPause)
	isCritical := func(p adminapi.ClusterProblem) bool {
		return p.Severity == adminapi.SeverityCritical || p.Code == "region_switch_stuck"
	}
	var problems []adminapi.ClusterProblem
	for deadline := time.Now().Add(operatorBound); !restored(); time.Sleep(statusEvery) {
		if time.Now().After(deadline) {
			b.findings.addf(advice, "writes still fail %v after the operator was paged; status says %+v", operatorBound, problems)
			return
		}
		problems, _ = r.followStatus(s, isCritical)
	}
	if r.promoted {
		for _, e := range directEndpoints(r.survivors(r.firstAttempt)) {
			b.findings.addViolations(b.operator.CheckSurvivor(e, probeBound))
		}
	}
}

// recover waits until the cluster is healthy after the last repair, and deals with what a recovery has left.
func (r *episodeRun) recover() error {
	b := r.bed
	if err := r.awaitHealthWithOperator(); err != nil {
		return err
	}
	r.monitor.awaitsOperator.Store(false)
	r.accountForInterruption()
	hadDisaster := r.promoted || r.losesRegionFiles()
	if hadDisaster {
		if err := r.reviewDisaster(); err != nil {
			return err
		}
	}
	if r.adminLoadPaused {
		b.operator.Recovered(cmp.Or(r.rolledBack, time.Now()), r.metadataLosses)
	}
	if hadDisaster {
		if err := b.operator.CheckRotatingTenant(agreementWait); err != nil {
			b.findings.addf(access, "%v", err)
		}
	}
	if r.adminLoadPaused {
		r.startAdminLoad()
	}
	if r.promoted && r.switchBack {
		return r.switchRegionBack()
	}
	return nil
}

func (r *episodeRun) awaitHealthWithOperator() error {
	b := r.bed
	wiped := r.losesRegionFiles() && r.has("*,*-region,files,wiped")
	s := situation{givenUp: wiped, regionLost: wiped, drilled: r.change.name == drill.name}
	wanted := func(p adminapi.ClusterProblem) bool {
		isAcute := len(b.acuteProblems(adminapi.Diagnosis{Problems: []adminapi.ClusterProblem{p}})) > 0
		return isAcute && (r.mayNeedOperator() || strings.HasPrefix(p.Code, "backup_")) // A failed backup is retried only much later.
	}
	err := b.admin.Retry(patience, b.checkHealth)
	deadline := time.Now().Add(recoveryBound - patience)
	for commands := 0; err != nil && time.Now().Before(deadline); {
		_, acted := r.followStatus(s, wanted)
		if acted && commands < commandsMax {
			commands++
			deadline = time.Now().Add(recoveryBound)
		}
		time.Sleep(statusEvery)
		err = b.admin.Try(context.Background(), b.checkHealth)
	}
	return err
}

// reviewDisaster tells the checks what the loss of a region may have cost, and does what status says about the lost changes.
func (r *episodeRun) reviewDisaster() error {
	b := r.bed
	if err := r.pauseAdminLoad(); err != nil {
		return err
	}
	if err := b.refreshRoles(); err != nil {
		return err
	}
	if len(r.forced) == 0 { // The cluster has gone on by itself, or has needed only `meta recover`.
		r.force(forcedLoss{survives: anyDurability, survivors: r.survivors(r.disturbed)})
	}
	disaster := workload.Disaster{Began: r.monitor.began, FilesLost: r.losesRegionFiles()}
	for _, n := range r.forced[0].survivors {
		disaster.Survivors = append(disaster.Survivors, n.id)
	}
	_, leader := b.primaryAndLeader(1)
	for range commandsMax {
		var commands [][]string
		for _, p := range leader.status() {
			if p.Code == "lost_changes" {
				disaster.LostChanges = append(disaster.LostChanges, p.Summary)
				commands = append(commands, commandsIn(p.Action, situation{})...)
			}
		}
		if len(commands) == 0 {
			b.operator.Survived(disaster)
			return nil
		}
		if _, err := leader.run(commands[0]...); err != nil {
			b.findings.addf(advice, "%v", err)
		}
	}
	return fmt.Errorf("status still lists lost changes: %v", leader.status())
}

// switchRegionBack follows the manual after a failback.
func (r *episodeRun) switchRegionBack() error {
	b := r.bed
	if err := workload.Within(recoveryBound, func() error { return b.runCommand("region", "switch", b.active) }); err != nil {
		return err
	}
	return b.awaitHealth()
}

// status returns the problems that `atoll status` lists. There are none if the node doesn't answer.
func (n *node) status() []adminapi.ClusterProblem {
	stdout, _, _ := n.cli("status", "--output", "json")
	var d adminapi.Diagnosis
	_ = json.Unmarshal([]byte(stdout), &d) // A command that has failed prints nothing.
	return d.Problems
}

// followStatus asks all metadata nodes that work, and follows the first advice that has a command for the situation. Each call begins with
// another node's answer, because a node may refuse the command that it recommends.
func (r *episodeRun) followStatus(s situation, wanted func(adminapi.ClusterProblem) bool) (problems []adminapi.ClusterProblem, acted bool) {
	nodes := slices.DeleteFunc(r.bed.metadataNodes(), func(n *node) bool { return n.faults.Load() > 0 })
	answers := make([][]adminapi.ClusterProblem, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		asking.Go(func() { answers[i] = n.status() })
	}
	asking.Wait()
	r.asked++
	for i := range nodes {
		at := (r.asked + i) % len(nodes)
		for _, p := range answers[at] {
			commands := commandsIn(p.Action, s)
			if wanted(p) && len(commands) > 0 && !nodes[at].noLongerAdvises(p, commands[0]) {
				cluster.Logf("status on %s says: %s: %s; %s", nodes[at].id, p.Code, p.Summary, p.Action)
				r.follow(nodes[at], commands[0], s)
				return answers[at], true
			}
		}
	}
	return slices.Concat(answers...), false
}

// noLongerAdvises reports whether status no longer lists a problem whose command is incomplete. The replacement of a wiped metadata node
// leaves a moment without that node, and the answer from that moment may have waited for a slower node's.
func (n *node) noLongerAdvises(p adminapi.ClusterProblem, command []string) bool {
	if !slices.ContainsFunc(command, placeholder.MatchString) {
		return false
	}
	time.Sleep(statusEvery)
	stdout, _, code := n.cli("status", "--output", "json")
	return code == 0 && !strings.Contains(stdout, strconv.Quote(p.Code))
}

// follow runs a command, and then those that its output leads to.
func (r *episodeRun) follow(n *node, command []string, s situation) {
	const depthMax = 3
	for range depthMax {
		if slices.ContainsFunc(command, placeholder.MatchString) {
			r.bed.findings.addf(advice, "the advice is incomplete: atoll %s", strings.Join(command, " "))
			return
		}
		execute := r.execute
		if slices.Contains(command, "region") && slices.Contains(command, "promote") {
			execute = r.promoteRegion
		}
		err := execute(n, command)
		if tookEffect(err) {
			return
		}
		command = nextCommand(command, err, s)
		if command == nil {
			return
		}
	}
}

// promoteRegion begins with a dry run, as the manual does. The promotion must then be accepted too, unless a fault has begun or ended since.
func (r *episodeRun) promoteRegion(n *node, command []string) error {
	command = slices.DeleteFunc(slices.Clone(command), func(word string) bool { return word == "--accept-loss" || word == "--dry-run" })
	events := r.faultEvents.Load()
	if _, err := n.run(append(slices.Clone(command), "--dry-run")...); err != nil {
		return err
	}
	err := r.execute(n, append(command, "--accept-loss"))
	if !tookEffect(err) && r.faultEvents.Load() == events && !r.has("*,*,*,slow|crawls|flaps") {
		r.bed.findings.addf(advice, "the dry run has passed, and %v", err)
	}
	return err
}

// nextCommand returns the command that a refusal recommends, or nil.
func nextCommand(refused []string, refusal error, s situation) []string {
	_, text, _ := strings.Cut(refusal.Error(), ": ") // After the command itself.
	if other := otherBranch.FindStringSubmatch(text); other != nil {
		// No episode puts a newer disk back, so the running service is the branch from the older disk.
		return append(slices.Clone(refused), "--from-node", other[1])
	}
	for _, command := range commandsIn(text, s) {
		if !slices.Equal(command, refused) && !slices.ContainsFunc(command, placeholder.MatchString) {
			return command
		}
	}
	return nil
}
