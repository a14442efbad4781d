package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/handler/rdbexport"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
)

// A transaction that fails, or is executed again, must leave its session as EXEC has found it.

// connSettings holds the settings that a client can change for its connection, apart from its token and its
// subscriptions.
type connSettings struct {
	db, proto    int
	attributes   clientAttributes
	tracking     *tracking.Mode
	replconf     rdbexport.Options
	replies      replySettings
	caching      bool
	noTouch      bool
	replicaReads bool
	scriptDebug  bool
}

func (s *Session) settings() connSettings {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return connSettings{
		db: s.DB, proto: s.Out.Proto(), attributes: s.info.clientAttributes, tracking: s.tracking.Mode(), replconf: s.replconf,
		replies: s.output.replySettings, caching: s.tracking.Caching, noTouch: s.noTouch.Load(), replicaReads: s.replicaReads,
		scriptDebug: s.script.debug,
	}
}

func (s *Session) restoreSettings(to connSettings) {
	s.selectDB(to.db)
	s.setProto(to.proto)
	s.setTracking(to.tracking)
	s.replconf = to.replconf
	s.output.replySettings = to.replies
	s.tracking.Caching = to.caching
	s.noTouch.Store(to.noTouch)
	s.replicaReads = to.replicaReads
	s.script.debug = to.scriptDebug
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	s.info.clientAttributes = to.attributes
}

// saveGrantForUndo is called before the session gets another token.
func (s *Session) saveGrantForUndo() {
	if s.multi.running && s.multi.formerGrant == nil {
		s.multi.formerGrant = new(s.auth.grant)
	}
}

// restoreGrantIfUndone gives the session its former token back if the attempt at a transaction with AUTH has failed.
func (e *Executor) restoreGrantIfUndone(s *Session, handle StoreHandle) {
	former := s.multi.formerGrant
	if former == nil || !s.multi.undone {
		return
	}
	s.multi.formerGrant = nil
	grant, valid := handle.View().RenewGrant(*former, e.env.NowMS())
	if !valid {
		s.conn.closing = true
		return
	}
	e.applyGrant(s, handle.View(), grant)
	if !s.CredentialsValid(handle.Newest(), e.env.NowMS()) { // The scan for revoked tokens may have seen only the other token.
		s.conn.closing = true
	}
}

// restoreGrantAfterWait is restoreGrantIfUndone for a caller that holds no store handle.
func (e *Executor) restoreGrantAfterWait(s *Session) {
	if s.multi.formerGrant == nil {
		return
	}
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		s.conn.closing = true
		return
	}
	defer handle.Release()
	e.restoreGrantIfUndone(s, handle)
}
