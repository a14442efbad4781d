package raftfsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	sessionsMax       = 30_000
	personSessionsMax = 32 // One more ends the person's oldest session.
	personBytesMax    = 64 // of a name or a subject

	// sessionRecord is the kind of record under which the audit log lists a session's fields.
	sessionRecord = "session"
)

func (r reader) session(id string) *atollpb.SignInSession {
	return first[*atollpb.SignInSession](r, tableSessions, indexID, id)
}

func (r reader) sessions() iter.Seq[*atollpb.SignInSession] {
	return all[*atollpb.SignInSession](r, tableSessions, indexID)
}

func (t *txn) removeSession(s *atollpb.SignInSession) {
	t.auditChange(sessionRecord, s.Id, s, nil)
	t.delete(tableSessions, s)
}

func (t *txn) endAllSessions() {
	for _, s := range slices.Collect(t.sessions()) {
		t.removeSession(s)
	}
}

// BeginSession records a sign-in, and removes the sessions that have expired. The fields are those of atollpb.SignInSession.
type BeginSession struct {
	ID              string
	Person          string
	Subject         string
	ExpiresMs       int64
	Rules           []uint64
	UnverifiedEmail bool
}

// unaudited keeps a person without any right to make changes from displacing the audit log's records.
func (*BeginSession) unaudited() bool { return true }

func (c *BeginSession) encodeOrDecode(f *fields) {
	f.str(&c.ID)
	f.str(&c.Person)
	f.str(&c.Subject)
	f.i64(&c.ExpiresMs)
	list(f, &c.Rules, f.u64)
	f.boolean(&c.UnverifiedEmail)
}

func (c *BeginSession) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := cmp.Or(validateID("id", c.ID), validatePerson(c.Person, c.Subject)); err != nil {
		return Result{}, err
	}
	if t.session(c.ID) != nil {
		return t.result(), nil
	}
	var own []*atollpb.SignInSession
	others := 0
	for _, s := range slices.Collect(t.sessions()) {
		switch {
		case s.ExpiresMs <= t.timeMs:
			t.removeSession(s)
		case s.Subject == c.Subject:
			own = append(own, s)
		default:
			others++
		}
	}
	if len(own) >= personSessionsMax {
		t.removeSession(slices.MinFunc(own, func(a, b *atollpb.SignInSession) int { return cmp.Compare(a.CreatedMs, b.CreatedMs) }))
	} else if len(own)+others >= sessionsMax {
		return Result{}, refuse(CodePrecondition, "", "the cluster has the maximum of %d sessions: sign in again when some have expired", sessionsMax)
	}
	session := &atollpb.SignInSession{
		Id: c.ID, Person: c.Person, Subject: c.Subject, CreatedMs: t.timeMs, ExpiresMs: c.ExpiresMs, Rules: c.Rules, UnverifiedEmail: c.UnverifiedEmail,
	}
	t.auditChange(sessionRecord, c.ID, nil, session)
	t.insert(tableSessions, session)
	return t.result(), nil
}

func validatePerson(name, subject string) *Error {
	if name == "" {
		return refuse(CodeInvalid, "person", "the person's name is empty")
	}
	return cmp.Or(validateText("person", name, personBytesMax), validateText("subject", subject, personBytesMax))
}

// EndSession ends a session, and with it its temporary tokens. It changes nothing if the session has ended already.
type EndSession struct {
	ID string
}

func (*EndSession) unaudited() bool { return true }

func (c *EndSession) encodeOrDecode(f *fields) { f.str(&c.ID) }

func (c *EndSession) apply(t *txn) (Result, *Error) {
	if s := t.session(c.ID); s != nil {
		t.removeSession(s)
	}
	return t.result(), nil
}
