package grouptest

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// stepMetadata executes a step of the metadata service or of an operator.
func (w *World) stepMetadata(s Step) bool {
	switch s.op {
	case commit:
		if int(s.n) >= len(w.pending) {
			return false
		}
		c := w.pending[s.n]
		r, err := w.record.Apply(c, w.revision+1)
		silent := c.Kind == group.Add && !w.nodes[slices.Index(ids[:], c.Member.Node)].up
		if err != nil || w.healing && silent {
			return false
		}
		if c.Kind == group.Lead {
			w.recordElection(c)
		}
		w.commitRecord(r)
	case end:
		planned := s.n == 1 && w.operations < w.Operations
		promised := slices.ContainsFunc(w.watch.Promises, func(p group.Promise) bool { return p.Member == w.nodes[s.a].Member })
		if w.epochLimitReached() || promised || !w.nodes[s.a].up || w.inSyncMember(ids[s.a]).Node == "" || !planned && !w.watch.FailoverDue(w.record, w.epochIsFenced(), w.clock) {
			return false
		}
		if planned {
			w.operations++
		}
		w.send(message{kind: askEnd, from: w.Nodes, to: int(s.a), epoch: w.record.Epoch})
	case lost:
		if w.epochLimitReached() || w.nodes[s.a].up || w.watch.Gone && int(s.a) == w.primary() {
			return false
		}
		w.watch = w.watch.MarkProcessDead(w.record, ids[s.a])
	case choose, switchover:
		target := ""
		if s.op == switchover {
			target = ids[s.a]
		}
		next, c, ok := w.watch.ChoosePrimary(w.record, target, w.clock)
		if !ok || w.epochLimitReached() || slices.ContainsFunc(w.pending, func(d group.Change) bool { return d.Kind == group.Lead && d.Revision == c.Revision }) {
			return false
		}
		w.watch = next
		if w.requestChange(c); w.search && w.FailoverAfter == 0 { // Commit at once: no step in between can affect the outcome.
			return w.stepMetadata(Step{op: commit, n: uint16(len(w.pending) - 1)})
		}
	case shorten:
		return w.proposeLowerFailoverAfter()
	case term:
		if w.terms++; w.terms > w.Epochs {
			return false
		}
		// A proposal of the previous Raft leader is either committed before the new leader reads the state, or never
		// committed. So drop the pending ones.
		w.pending = slices.DeleteFunc(slices.Clone(w.pending), func(c group.Change) bool { return c.Kind == group.Lead })
		w.watch = w.record.NewFailoverWatch(w.clock)
	default:
		return w.stepOperator(s)
	}
	return true
}

func (w *World) proposeLowerFailoverAfter() bool {
	wait, ok := w.watch.LoweringWait(w.record, w.clock)
	proposed := slices.ContainsFunc(w.pending, func(c group.Change) bool { return c.Kind == group.FinishLowering })
	if !ok || wait > 0 || proposed {
		return false
	}
	w.requestChange(group.Change{Kind: group.FinishLowering, Revision: w.record.Revision})
	return true
}

func (w *World) stepOperator(s Step) bool {
	if w.operations == w.Operations {
		return false
	}
	next, err := w.record, error(nil)
	switch last := !w.CanContinueWithout(int(s.a)); { // The simulated operator never removes the last member that has all entries.
	case s.op == minimum && s.n > 0 && int(s.n) != w.record.MinInSync:
		next, err = w.record.Configure(int(s.n), w.record.FailoverAfter*time.Duration(4+s.a)/4, w.revision+1)
	case s.op == retime:
		next = w.record.SetFailoverAfter(time.Duration(s.n)*time.Millisecond, w.revision+1)
	case s.op == takeOut && !last:
		next, err = w.record.Apply(group.Change{Kind: group.Remove, Revision: w.record.Revision, Member: w.inSyncMember(ids[s.a]), Operator: true}, w.revision+1)
	case s.op == forget && !last:
		next, err = w.record.RemoveNode(ids[s.a], w.revision+1)
	}
	if err != nil || next.Revision == w.record.Revision {
		return false
	}
	w.commitRecord(next)
	w.operations++
	return true
}

// epochLimitReached reports whether the group has reached the setup's limit of epochs.
func (w *World) epochLimitReached() bool { return w.elections+1 >= w.Epochs }

func (w *World) inSyncMember(id string) group.Member {
	for _, m := range w.record.InSync {
		if m.Node == id {
			return m
		}
	}
	return group.Member{}
}

func (w *World) primary() int { return slices.Index(ids[:], w.record.Primary.Node) }

// epochIsFenced reports whether a running node has fenced off the current epoch.
func (w *World) epochIsFenced() bool {
	for i := range w.nodes {
		if n := &w.nodes[i]; n.up && !n.vote.AcceptsEpoch(w.record.Epoch) {
			return true
		}
	}
	return false
}

// stepFault executes a step that injects a fault (kill, power cut, disk loss, pause) or recovers from one.
func (w *World) stepFault(s Step) bool {
	n := &w.nodes[s.a]
	switch s.op {
	case kill:
		// A search without leases doesn't kill replicas, because a killed replica behaves like a replica that receives
		// no messages.
		if !n.up || w.faults == w.Faults || w.search && w.FailoverAfter == 0 && n.lead == nil {
			return false
		}
		w.faults++
		n.kill()
	case power:
		if w.faults == w.Faults {
			return false
		}
		w.faults++
		w.cuts++
		n.cutPower(int(s.n))
	case blackout:
		if w.faults == w.Faults {
			return false
		}
		w.faults++
		w.cuts++
		for i := range w.nodes {
			w.nodes[i].cutPower(int(s.n) >> (2 * i) & 3)
		}
	case wipe:
		if w.faults == w.Faults || w.OlderDisk || !w.survivesWipe(int(s.a)) {
			return false
		}
		w.faults++
		w.wiped++
		n.kill()
		disk := node{Member: n.Member, boot: n.boot, clock: n.clock, drift: n.drift, view: &group.Record{}}
		disk.Incarnation = numbers[w.wiped+1]
		*n = disk
	case start:
		if n.up {
			return false
		}
		n.up, n.paused, n.given = true, false, group.Began(n.clock)
		w.starts++
		n.started = w.starts
		w.applyRecord(n) // The node starts from its stored copy of the record.
		w.sendJoinRequest(int(s.a))
	case register:
		if !n.up || n.paused || n.process.Joined && !w.record.IsStale(n.Member) {
			return false
		}
		w.sendJoinRequest(int(s.a))
	case pause:
		n.paused = !n.paused
	}
	return true
}

// survivesWipe reports whether the group is guaranteed to survive the loss of a node's disk. No other in-sync member
// may have just lost its disk, and a member that is known to have all entries must have fsynced the `durable` ones. (A
// new primary assumes that its predecessor has fsynced them.)
func (w *World) survivesWipe(gone int) bool {
	last := 0
	for i, e := range w.required {
		if e.kind == durable {
			last = i + 1
		}
	}
	safe := false
	for _, m := range w.record.InSync {
		i := slices.Index(ids[:], m.Node)
		if w.nodes[i].Incarnation != m.Incarnation {
			return false
		}
		safe = safe || i != gone && w.nodes[i].Member == m && !w.record.IsStale(m) && w.nodes[i].synced >= last
	}
	return safe
}

func (w *World) sendJoinRequest(i int) {
	w.send(message{kind: askToJoin, from: i, to: w.Nodes, member: w.nodes[i].Member})
}

// kill ends the node's process. Its unsynced writes survive in the page cache.
func (n *node) kill() {
	n.up, n.paused, n.lead, n.given = false, false, nil, group.Given{}
	n.process = group.Process{}
}

// cutPower simulates a power cut. The argument kept is the most unsynced entries that survive.
func (n *node) cutPower(kept int) {
	n.kill()
	n.boot++
	n.Boot = numbers[n.boot]
	n.log = n.log[:min(len(n.log), n.synced+kept)]
	n.synced, n.rows = len(n.log), min(n.rows, len(n.log))
}
