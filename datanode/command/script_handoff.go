package command

import (
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/scripting/scriptsync"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// A connection that stays open keeps its scripts.
//
// Forwarding and routing send a script's source along, so only a handoff changes the cache that a session uses. The session then names
// its former cache, and the next node fetches that (package scriptsync). A crash needs no care, because a node's sessions end with
// its caches. If scripts stay behind, the connection is closed, which tells clients to load them again:
//
//   - It is closed at once if the namespace's clients are known to call scripts by their SHA.
//   - Otherwise it is closed after its first call of a missing script, and a transaction with such a call is refused as a whole. That
//     covers a namespace that has only used EVAL so far, and a session from a release that doesn't say whether it had scripts.

const errScriptsLost = "NOSCRIPT the namespace's scripts were lost when this connection was transferred to another node, " +
	"nothing was executed: reconnect, and load them again"

// sessionScripts is what a session knows about the scripts that it had on other nodes.
type sessionScripts struct {
	inTransit bool // The session has come from another node, and may only be passing through.
	maybeLost bool // Scripts may have stayed behind.
	lost      bool // The connection must be closed after the current pipeline.
	// former is the cache that the session has used before, until it is merged into this node's by transfer.
	former   *atollpb.ScriptsVersion
	transfer atomic.Pointer[scriptsync.Transfer]
	proxied  atomic.Bool // A copy of handoffState.proxied for other goroutines.
}

// reset is for a session that enters another namespace.
func (state *sessionScripts) reset() {
	state.inTransit = false
	state.maybeLost = false
	state.former = nil
	state.transfer.Store(nil)
}

// copiesScripts reports whether scripts follow their namespace in view v, which may be nil.
func (e *Executor) copiesScripts(v *tenant.View) bool {
	return e.scriptSync != nil && v != nil && feature.ScriptCopies.EnabledAt(v.FormatVersion())
}

// usesScriptsBySHA reports whether the session's client may rely on cached scripts. Such a session follows a move while it is idle, so
// that it is closed in time if they are lost.
func (s *Session) usesScriptsBySHA() bool {
	return s.scripts.former.GetUsedBySha() || s.ns.state != nil && s.ns.state.scripts.State().UsedBySHA
}

// losesScripts reports whether a session must be closed instead of being handed off for grant next.
func (e *Executor) losesScripts(s *Session, next *tenant.Grant) bool {
	s.collectScriptTransfer()
	switch {
	case s.scripts.lost:
		return true
	case e.copiesScripts(s.auth.view), s.scripts.inTransit, next.NamespaceID != s.auth.grant.NamespaceID:
		return false
	case s.Subscribed(), s.pinnedByClient(): // A subscriber would miss messages, and NAMESPACE PIN could never succeed.
		return false
	}
	return s.usesScriptsBySHA() && (e.belongsElsewhere(s, s.auth.view, &s.auth.grant) || e.isOnFormerPrimary(s))
}

// isOnFormerPrimary reports whether a proxy has handed the session to this node, which is no longer the primary. The session could
// stay and forward its writes. But its client's new connections go to the new primary, so it must follow them to share their scripts.
func (e *Executor) isOnFormerPrimary(s *Session) bool {
	if !s.handoff.proxied() || !s.auth.grant.Valid() || s.place.foreign || s.staysOnNode() || s.followsPrimary(&s.auth.grant) {
		return false
	}
	primary := s.group().GetPrimary()
	return primary != "" && primary != e.nodeID()
}

// followsScriptsToPrimary reports whether an idle session leaves a former primary. One that would miss messages stays until it needs a
// script.
func (e *Executor) followsScriptsToPrimary(s *Session) bool {
	return e.isOnFormerPrimary(s) && s.usesScriptsBySHA() && !s.Subscribed() && !s.boundToNode(false)
}

// wakeOnFormerPrimary makes a namespace's sessions check followsScriptsToPrimary.
func (e *Executor) wakeOnFormerPrimary(st *namespaceState) {
	if !st.scripts.State().UsedBySHA {
		return
	}
	for _, s := range st.sessionsWhere(func(s *Session) bool { return s.scripts.proxied.Load() }) {
		s.handoff.mustRelocate.Store(true)
		s.push.Notify()
	}
}

// scriptsForHandoff returns what the next node needs to fetch the scripts of a session that leaves for grant next.
func (e *Executor) scriptsForHandoff(s *Session, next *tenant.Grant) *atollpb.HandoffScripts {
	if !e.copiesScripts(e.view()) {
		return nil
	}
	state := &atollpb.HandoffScripts{Used: s.scripts.former, MaybeLost: s.scripts.maybeLost}
	if state.Used == nil && !s.scripts.inTransit && s.auth.grant.Valid() {
		state.Used = e.scriptSync.Offer(s.auth.grant.NamespaceID)
	}
	if next.NamespaceID != s.auth.grant.NamespaceID && !s.handoff.balanced && !s.handoff.proxied() {
		state.Proxy = e.scriptSync.Offer(next.NamespaceID)
	}
	return state
}

// resumeScripts is the part of ResumeAfterHandoff for scripts. state is nil if the other node doesn't copy them.
func (e *Executor) resumeScripts(s *Session, state *atollpb.HandoffScripts) {
	if e.scriptSync == nil {
		return
	}
	s.scripts.proxied.Store(s.handoff.proxied())
	e.scriptSync.Prefetch(state.GetProxy())
	if s.auth.grant.Valid() {
		s.scripts.inTransit = true
		s.scripts.maybeLost = state == nil || state.MaybeLost
		s.scripts.former = state.GetUsed()
		e.fetchScriptsIfArrived(s)
	}
}

// fetchScriptsIfArrived begins to fetch a session's scripts, once it is clear that the session stays on this node.
func (e *Executor) fetchScriptsIfArrived(s *Session) {
	if !s.scripts.inTransit || s.auth.view == nil || !s.auth.grant.Valid() || e.belongsElsewhere(s, s.auth.view, &s.auth.grant) {
		return
	}
	s.scripts.inTransit = false
	transfer := e.scriptSync.Require(s.scripts.former)
	if transfer == nil {
		s.scripts.former = nil
	}
	s.scripts.transfer.Store(transfer)
	s.collectScriptTransfer()
}

// collectScriptTransfer acts on the result of the session's transfer, if that has ended.
func (s *Session) collectScriptTransfer() {
	transfer := s.scripts.transfer.Load()
	if transfer == nil || !transfer.Done() {
		return
	}
	if transfer.Failed() {
		s.scripts.maybeLost = true
		if s.scripts.former.GetUsedBySha() {
			s.closeForLostScripts()
		}
	}
	s.scripts.former = nil
	s.scripts.transfer.Store(nil)
}

// closeForLostScripts makes Relocate close the connection. The current pipeline is answered first, because a client might send all of
// it again.
func (s *Session) closeForLostScripts() {
	s.scripts.lost = true
	s.handoff.mustRelocate.Store(true)
	s.push.Notify()
}

// countBeforeScriptWait returns how many of the commands may be planned now. The next one must wait for scripts that are on their way to
// this node, or must run on the new primary. Planning looks scripts up, so this check comes first.
func (e *Executor) countBeforeScriptWait(s *Session, handle StoreHandle, cmds []redcon.Command) int {
	if s.scripts.inTransit {
		e.fetchScriptsIfArrived(s)
	}
	leaves := s.handoff.proxied() && !handle.Primary() && e.isOnFormerPrimary(s)
	if leaves || !e.scriptSync.Idle() {
		// Pending takes a lock of the whole node and may compare two full views, so other commands don't call it.
		n := e.countBeforeCacheUse(s, cmds)
		if n < len(cmds) && (leaves || e.scriptSync.Pending(s.auth.grant.NamespaceID)) {
			return n
		}
	}
	if s.scripts.former != nil {
		s.collectScriptTransfer()
	}
	return len(cmds)
}

// countBeforeCacheUse returns the number of commands before the first that would have to wait for scripts.
func (e *Executor) countBeforeCacheUse(s *Session, cmds []redcon.Command) int {
	if s.kind.has(secondSession) || !s.auth.grant.Valid() || s.request.gaveUp != noRefusal {
		return len(cmds)
	}
	for i := range cmds {
		cmd := e.table.resolve(cmds[i].Args)
		if cmd.has(family.TraitScriptCache) || cmd.isExec() && s.multi.traits&family.TraitScriptCache != 0 {
			return i
		}
	}
	return len(cmds)
}

// stopForScripts ends the attempt at a command that countBeforeScriptWait has held back.
func (e *Executor) stopForScripts(s *Session) {
	if e.isOnFormerPrimary(s) {
		s.handOffTo(s.auth.grant)
		return
	}
	s.holdForMove(placement.ErrNotArrived)
}

// checkLostScripts is the last precheck of a session whose scripts may have stayed behind.
func (c *candidate) checkLostScripts() string {
	s := c.session
	var calls []redcon.Command
	switch {
	case c.cmd.isExec():
		calls = s.multi.cmds
	case c.cmd.isEvalSHA() && !s.multi.open:
		calls = []redcon.Command{{Args: c.args}}
	}
	if !c.callsMissingScript(calls) {
		return ""
	}
	s.closeForLostScripts()
	return errScriptsLost
}

// callsMissingScript reports whether a command names a script that is neither cached, nor sent by one of the earlier commands.
func (c *candidate) callsMissingScript(calls []redcon.Command) bool {
	sent := make(map[script.SHA]bool)
	for i := range calls {
		args := calls[i].Args
		switch c.ex.table.resolve(args).Kind {
		case family.KindEval:
			sent[script.Sum(args[1])] = true
		case family.KindScriptLoad:
			sent[script.Sum(args[2])] = true
		case family.KindEvalSHA:
			sha, valid := script.ParseSHA(args[1])
			if valid && !sent[sha] && !c.session.ns.state.scripts.Has(sha) {
				return true
			}
		}
	}
	return false
}

// repeatOnSuccessor reports whether SCRIPT LOAD or SCRIPT FLUSH must run again, because another node has taken over during the
// command. That node may have fetched the scripts already, and serve the client's other connections.
func (c *Ctx) repeatOnSuccessor() bool {
	s, newest := c.Session, c.ex.view()
	if newest == nil || newest == s.auth.view || s.multi.running || newest.Namespace(s.auth.grant.NamespaceID) == nil {
		return false
	}
	if !c.ex.belongsElsewhere(s, newest, &s.auth.grant) {
		return false
	}
	s.stopAttempt(replan)
	return true
}

// flushScripts empties the cache of the session's namespace. In cluster mode, clients flush and load each node by themselves.
func (e *Executor) flushScripts(s *Session) {
	cache := &s.ns.state.scripts
	cache.Flush()
	s.scripts.maybeLost = false
	if e.scriptSync != nil && !s.ns.clusterMode {
		e.scriptSync.AnnounceFlush(s.ns.state.id, cache.State().Flushed)
	}
}
