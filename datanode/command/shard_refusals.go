package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/shard/shardrefusal"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// This file predicts the refusals of shard_choice.go for the dry run of a first split, and counts the real ones for status.
// TestDryRunPredictsRefusals compares the two for every command. A request counts on the node that executes or refuses it.

// countShardRefusals counts the part's requests that shards have refused or, in a namespace with one shard, would have refused.
func (part *batchPart) countShardRefusals() {
	s := part.session
	if s.ns.state == nil || s.kind.has(servesOperator) || s.isExempt() || s.multi.committedOnPrimary() {
		return
	}
	if part.isMulti && !s.ns.sharded {
		part.countUnshardableTransaction()
		return
	}
	for i := range part.plan[:part.done] {
		switch p := &part.plan[i]; {
		case p.kind == kindRefused:
			s.countIfShardRefusal(p, p.refusal)
		case s.ns.sharded || p.kind != kindData && p.kind != kindStandalone:
		case p.cmd.slots.Kind >= slotspan.AllKeys:
			if reason := s.unshardableReason(p, part.cmds[i].Args); reason != shardrefusal.Accepted {
				s.addToTally(&s.ns.state.usage.Unshardable, p.tallyRequest(reason))
			}
		}
	}
}

// unshardableReason says why shards would refuse a command that has been executed outside a transaction.
func (s *Session) unshardableReason(p *planned, args [][]byte) shardrefusal.Reason {
	if p.cmd.route != nil || p.cmd.has(family.TraitImport) { // The Router or the importer divides it.
		return shardrefusal.Accepted
	}
	if p.script != nil && !p.unshardable { // A script has been checked while it ran.
		return shardrefusal.Accepted
	}
	var span slotspan.Span
	if p.flags&family.FlagWatch != 0 {
		span = s.multi.watchedSpan
	}
	s.addToSpan(&span, p.cmd, args)
	if p.unshardable && span.OneSlot() {
		return shardrefusal.ScriptLeavesSlot
	}
	return reasonOfSpan(&span)
}

func reasonOfSpan(span *slotspan.Span) shardrefusal.Reason {
	switch {
	case span.OneSlot():
		return shardrefusal.Accepted
	case span.Whole != nil:
		return shardrefusal.ReasonForAllKeys(span.Whole.Name)
	}
	return shardrefusal.CrossSlot
}

func (part *batchPart) countUnshardableTransaction() {
	s := part.session
	span := s.multi.span()
	request := shardrefusal.Request{Command: "MULTI", Reason: reasonOfSpan(&span)}
	if span.Whole != nil {
		request.AddQueued(span.Whole.Name)
	}
	mayBeRouted := span.HasKeys && !s.ns.clusterMode
	for i := range part.plan[:part.done] {
		p := &part.plan[i]
		if p.cmd == nil {
			continue
		}
		request.AddQueued(p.cmd.slots.Name)
		switch {
		case request.Reason != shardrefusal.Accepted:
		case p.unshardable:
			request.Reason = shardrefusal.ScriptLeavesSlot
		case mayBeRouted && p.cmd.logsIn():
			request.Reason = shardrefusal.Authentication
		}
	}
	if part.done > 0 && request.Reason != shardrefusal.Accepted {
		s.addToTally(&s.ns.state.usage.Unshardable, request)
	}
}

// countIfShardRefusal counts the command if the server's error reply refuses it because the namespace is sharded.
func (s *Session) countIfShardRefusal(p *planned, reply string) {
	if s.ns.sharded && p.cmd != nil && shardrefusal.IsRefusal(reply) {
		s.addToTally(&s.ns.state.usage.Refused, p.tallyRequest(""))
	}
}

func (p *planned) tallyRequest(reason shardrefusal.Reason) shardrefusal.Request {
	request := shardrefusal.Request{Command: p.cmd.slots.Name, Reason: reason}
	if p.script != nil {
		request.Script = p.script.SHA
		request.Function = p.script.Function
	}
	return request
}

func (s *Session) addToTally(tally *shardrefusal.Tally, request shardrefusal.Request) {
	s.info.mu.Lock()
	client := shardrefusal.Client{Addr: s.displayAddr(), TokenID: s.auth.grant.TokenID, Name: s.info.name, Library: s.info.libName}
	s.info.mu.Unlock()
	usage := &s.ns.state.usage
	tally.Add(&usage.Queue.Clock, request, client)
	usage.MarkForReport()
}

// listUnshardable returns this node's part of the dry run of a namespace's first split.
func (n *nodeStats) listUnshardable(namespace uint64) adminapi.RefusedCount {
	clock := &n.active.Clock
	out := adminapi.RefusedCount{WatchedMs: clock.Watched().Milliseconds()}
	if st, packed := n.namespaces.findInAnyStage(namespace); st != nil || packed != nil {
		out.WindowMs = clock.Window().Milliseconds()
		out.Requests, out.Commands = n.namespaces.acquire(namespace).usage.Unshardable.List(clock)
	}
	return out
}
