package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// Cause is the reason why a group needs a new epoch. The new epoch usually has a different primary.
type Cause string

// The causes. Their values appear in GroupState and as metric labels.
const (
	Gone      Cause = "gone"      // The primary's port refuses connections, so its process has probably ended.
	Silent    Cause = "silent"    // The primary has not renewed its lease for failover_after.
	Restarted Cause = "restarted" // The primary's process or machine has restarted, so its disk may have lost writes.
	Refused   Cause = "refused"   // A node rejects the current epoch, because an earlier failover was not completed.
	Stalled   Cause = "stalled"   // The primary's disk hangs or crawls.
	Isolated  Cause = "isolated"  // The replicas can reach each other, but not the primary.
	Planned   Cause = "planned"   // A switchover was requested, or the primary is stopping, draining or unfit to lead.
)

const (
	// How long to wait for the first member to promise that it accepts no more entries from the old primary.
	promiseTimeout     = time.Second
	latePromiseTimeout = 200 * time.Millisecond // How long to wait for the other members' promises after the first has arrived.
	stuckAfter         = 2 * time.Second        // After this time, an unfinished failover is reported as stuck.
)

const startOneOf = "only in-sync nodes may become primary, and none of them is reachable: start one of "

// failoverCause returns why the current epoch must end, with an explanation for operators. It returns "" if the epoch may
// continue.
func (fc *failoverController) failoverCause(r group.Record) (Cause, string) {
	revision := fc.state().Revision()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	refused := fc.nodeThatLeftEpoch(r, revision)
	if !fc.watch.FailoverDue(r, refused != "", fc.now()) {
		return "", ""
	}
	if fc.progress.isEnding(r.Epoch) { // A failover in progress keeps its original cause.
		return Cause(fc.progress.report.Cause), fc.progress.report.Reason
	}
	primary := r.Primary.Node
	switch {
	case r.IsStale(r.Primary):
		return Restarted, fmt.Sprintf("node %s has come back after a reboot of its machine, or without its data", primary)
	case fc.liveHeartbeat(r.Primary).GetRestarted():
		return Restarted, fmt.Sprintf("node %s has restarted", primary)
	case fc.watch.Gone, fc.contactWith(primary) == atollpb.Contact_CONTACT_REFUSED:
		return Gone, fmt.Sprintf("the process of node %s seems gone: its port refuses connections", primary)
	case refused != "":
		return Refused, fmt.Sprintf("node %s has already left the current epoch, because of an earlier failover that didn't finish", refused)
	}
	return Silent, fmt.Sprintf("node %s has not renewed its lease as primary for %v", primary, r.FailoverAfter)
}

// nodeThatLeftEpoch returns the id of a node that accepts no more entries of the current epoch, or "" if none is known. revision is the
// metadata's current revision. The caller must hold mu.
func (fc *failoverController) nodeThatLeftEpoch(r group.Record, revision uint64) (id string) {
	if promises := fc.watch.Promises; len(promises) > 0 {
		return promises[len(promises)-1].Member.Node
	}
	for _, n := range r.Nodes {
		live := fc.nodes[n.Node]
		if live == nil {
			continue
		}
		// Epochs are metadata revisions, so a value beyond the next revision is invalid and is ignored.
		lowestAccepted := live.last.GetObeys()
		if lowestAccepted > r.Epoch && lowestAccepted <= revision+1 {
			id = n.Node
		}
	}
	return id
}

// failOver makes one attempt at a failover. It asks the members to promise that they accept no more entries of the
// current epoch, and then proposes the member with the most up-to-date log as the primary. It reports whether a new
// epoch has begun.
func (fc *failoverController) failOver(ctx context.Context, r group.Record, cause Cause, reason string) bool {
	fc.recordFailoverStart(r, cause, reason)
	if cause == Silent || cause == Stalled {
		fc.fencePrimaryFirst(ctx, r)
	}
	fc.collectPromises(ctx, r)
	if fc.proposePrimary(ctx, r.Epoch, "") {
		return true
	}
	// Probe the primary again. Its process counts as gone only if its port refuses a connection after the last member
	// has fenced it off. Before that, it could have restarted and obtained a lease.
	if !fc.hasPromised(r.Primary) && fc.trustsRefusal(r) {
		probe, cancel := context.WithTimeout(ctx, fc.scale.Scale(probeTimeout))
		fc.streamLiveness(probe, r.Primary.Node)
		cancel()
		if fc.proposePrimary(ctx, r.Epoch, "") {
			return true
		}
	}
	fc.recordStuckReason(r)
	return false
}

// fencePrimaryFirst tries to stop a primary that answers before its replicas stop following it, so that they get its last writes.
func (fc *failoverController) fencePrimaryFirst(ctx context.Context, r group.Record) {
	fc.mu.Lock()
	answers := fc.liveHeartbeat(r.Primary) != nil && time.Since(fc.nodes[r.Primary.Node].lastAt) < r.FailoverAfter/2
	begun := len(fc.watch.Promises) > 0
	fc.mu.Unlock()
	if !answers || begun {
		return
	}
	timeout := fc.scale.Scale(promiseTimeout)
	stopping, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stopped, err := fc.requestPromise(stopping, r.Primary.Node, &atollpb.PromiseRequest{Epoch: r.Epoch})
	if err != nil && stopped.Log.History == "" { // A primary whose disk has stalled refuses, but has stopped.
		return
	}
	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, m := range r.InSync {
		if m != r.Primary {
			// collectPromises asks again after an error.
			wg.Go(func() { _, _ = fc.requestPromise(ctx, m.Node, promiseAfter(r, stopped.Log, timeout)) })
		}
	}
}

// promiseAfter returns a request for a promise that the member makes only once it has the whole log.
func promiseAfter(r group.Record, log group.Log, wait time.Duration) *atollpb.PromiseRequest {
	end := log.End()
	return &atollpb.PromiseRequest{
		Epoch: r.Epoch, WaitMs: wait.Milliseconds(), Reach: &atollpb.Position{HistoryId: end.History, Epoch: end.Epoch, Index: end.Index},
	}
}

// collectPromises asks the primary and all in-sync members, concurrently, to promise that they accept no more entries
// of the current epoch. Members that have already promised are skipped. One promise is usually enough for safety, but further
// replies may reveal a longer log. So it waits up to latePromiseTimeout after the first reply.
func (fc *failoverController) collectPromises(ctx context.Context, r group.Record) {
	ctx, cancel := context.WithTimeout(ctx, fc.scale.Scale(promiseTimeout))
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	asked := []string{r.Primary.Node}
	for _, m := range r.InSync {
		asked = append(asked, m.Node)
	}
	slices.Sort(asked)
	for _, id := range slices.Compact(asked) {
		if fc.hasPromised(memberOf(r, id)) {
			continue
		}
		wg.Go(func() {
			if _, err := fc.requestPromise(ctx, id, &atollpb.PromiseRequest{Epoch: r.Epoch}); err != nil {
				fc.log.Debug("no promise", "node_id", id, "epoch", r.Epoch, "err", err)
				return
			}
			time.AfterFunc(fc.scale.Scale(latePromiseTimeout), cancel)
		})
	}
}

// memberOf returns a node's current identity in the group: its id, the id of its data directory, and its boot id.
func memberOf(r group.Record, id string) group.Member {
	i := slices.IndexFunc(r.Nodes, func(n group.Node) bool { return n.Node == id })
	if i < 0 {
		return group.Member{Node: id}
	}
	return r.Nodes[i].Member
}

func (fc *failoverController) hasPromised(m group.Member) bool {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	_, promised := fc.promiseOf(m)
	return promised
}

// promiseOf returns a member's promise for the current epoch. The caller must hold mu.
func (fc *failoverController) promiseOf(m group.Member) (promise group.Promise, promised bool) {
	for _, p := range fc.watch.Promises {
		if p.Member == m {
			return p, true
		}
	}
	return group.Promise{}, false
}

// nodeHasPromised reports whether a node has promised, with any data directory and boot id. The caller must hold mu.
func (fc *failoverController) nodeHasPromised(id string) bool {
	return slices.ContainsFunc(fc.watch.Promises, func(p group.Promise) bool { return p.Member.Node == id })
}

// requestPromise asks a node to promise that it accepts no more entries of an epoch, and records the reply in fc.watch. After a
// refusal, the result has only the node's log, if the node has described it.
func (fc *failoverController) requestPromise(ctx context.Context, id string, request *atollpb.PromiseRequest) (group.Promise, error) {
	conn := fc.streamConn(id)
	if conn == nil {
		var err error
		conn, err = fc.dialer.connect(fc.state().Node(id).GetClusterAddr())
		if err != nil {
			return group.Promise{}, err
		}
		defer func() { _ = conn.Close() }()
	}
	request.ClusterId = fc.cluster
	request.ToNodeId = id
	request.GroupId = fc.id
	answer, err := atollpb.NewReplicationClient(conn).Promise(ctx, request)
	fc.recordRefusal(id, answer.GetRefused())
	log := group.Log{History: answer.GetHistoryId(), Epochs: group.StartsOf(answer.GetEpochs()), Last: answer.GetLastIndex()}
	switch {
	case err != nil:
		return group.Promise{}, err
	case answer.Epoch == 0:
		return group.Promise{Log: log}, errors.New(answer.Refused)
	case answer.Member.GetNode() != id:
		return group.Promise{}, fmt.Errorf("node %q answered at the address of node %q", answer.Member.GetNode(), id)
	}
	promise := group.Promise{Member: group.MemberOf(answer.Member), Epoch: answer.Epoch, Opened: answer.Opened, Restarted: answer.Restarted, Log: log}
	fc.recordPromise(promise)
	return promise, nil
}

func (fc *failoverController) recordPromise(promise group.Promise) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if len(fc.watch.Promises) == 0 {
		fc.health.promisedAt = time.Now()
	}
	fc.watch = fc.watch.RecordPromise(promise)
	fc.promiseCount++
	if report := fc.progress.reportOf(promise.Epoch); report != nil {
		report.PromisedUs = fc.progress.elapsedUs()
	}
}

// recordRefusal stores the reason why a node has refused its promise, or "" if it hasn't.
func (fc *failoverController) recordRefusal(id, reason string) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if node := fc.nodes[id]; node != nil {
		node.promiseRefusal = reason
	}
}

// proposePrimary proposes the next primary to Raft, if one can be chosen, and reports whether the epoch has ended. If
// the proposal conflicts with a concurrent change of the in-sync set, it chooses again. target is the target of a
// switchover, or "" in a failover.
func (fc *failoverController) proposePrimary(ctx context.Context, epoch uint64, target string) bool {
	for ctx.Err() == nil {
		_, r, ok := fc.refreshFailoverConfig()
		if !ok || r.Epoch != epoch {
			return true
		}
		fc.mu.Lock()
		next, change, chosen := fc.watch.ChoosePrimary(r, target, fc.now())
		fc.watch = next
		if chosen {
			fc.recordProposedPrimary(r, change)
		}
		fc.mu.Unlock()
		if !chosen {
			return false
		}
		_, err := fc.proposeChange(ctx, change)
		if err == nil {
			fc.recordFailoverComplete(r)
			return true
		}
		refusal, refused := errors.AsType[*raftfsm.Error](err)
		if !refused || refusal.Code != raftfsm.CodeConflict {
			fc.log.Warn("the new primary is not decided yet", "node_id", change.Member.Node, "err", err)
			return false
		}
	}
	return false
}

// recordStuckReason records why no node can become the primary, once the failover has taken longer than stuckAfter.
func (fc *failoverController) recordStuckReason(r group.Record) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if time.Since(fc.progress.noticedAt) < stuckAfter || fc.leaseLeft(r) > 0 {
		return
	}
	var missing, refusals []string
	for _, m := range r.InSync {
		if fc.nodeHasPromised(m.Node) {
			continue
		}
		if node := fc.nodes[m.Node]; node != nil && node.promiseRefusal != "" {
			refusals = append(refusals, fmt.Sprintf("; node %s can't take part, and answers %q", m.Node, node.promiseRefusal))
		} else {
			missing = append(missing, m.Node)
		}
	}
	why := startOneOf + strings.Join(missing, ", ")
	fc.forcible = fc.bestRestartedNode(r)
	switch {
	case r.IsOrphan():
		why = "no node of the promoted region had the group's data, so an operator must choose its primary"
	case r.AllStale() && len(missing) > 0:
		why = "the machines of all in-sync nodes have restarted, and all of them are needed to find the longest log: start " + strings.Join(missing, ", ")
	case fc.forcible != "" && len(missing) > 0:
		why = fmt.Sprintf("node %s has restarted, and another in-sync node must confirm that its disk is not an older copy: start one of %s", fc.forcible, strings.Join(missing, ", "))
	case len(missing) == 0:
		why = "the in-sync nodes are reachable, but none of them is eligible to become primary"
	case len(refusals) > 0:
		why = "no in-sync node that is reachable can become primary: start one of " + strings.Join(missing, ", ")
	}
	fc.setStuck(why + strings.Join(refusals, ""))
}

// leaseLeft returns how long a failover may still have to wait for the last lease of a primary that gets no more leases. The caller must
// hold mu.
func (fc *failoverController) leaseLeft(r group.Record) time.Duration {
	if !fc.watch.Deposed && !r.IsStale(r.Primary) {
		return 0
	}
	return fc.untilLeaseExpires(r)
}

// setStuck stores why the group has no working primary, and logs the reason if it is new. An empty reason clears it.
// The caller must hold mu.
func (fc *failoverController) setStuck(why string) {
	if fc.stuck == why {
		return
	}
	fc.stuck = why
	if why != "" {
		fc.log.Warn("the group has no primary, and waits", "why", why)
	}
}

// markStuckIfPrimaryLost marks the group as stuck if its primary is unreachable and can't be replaced, because failover is
// off or no other member is in sync. It clears the mark when the primary responds.
func (fc *failoverController) markStuckIfPrimaryLost(r group.Record) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	contact := fc.contactWith(r.Primary.Node)
	lost := contact == atollpb.Contact_CONTACT_REFUSED || contact == atollpb.Contact_CONTACT_SILENT
	switch {
	case !lost:
		fc.setStuck("")
	case r.Failover == group.Off:
		fc.setStuck(fmt.Sprintf("failover is off, and the primary, node %s, can't be reached: start it, or make another node the primary", r.Primary.Node))
	case r.PrimaryIsAlone():
		fc.setStuck(startOneOf + r.Primary.Node)
	}
}
