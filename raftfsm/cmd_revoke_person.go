package raftfsm

import (
	"slices"

	"github.com/atolldb/atoll/internal/access/person"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

const (
	// revocationLifeMs is the least time for which a revocation is kept. See MayHaveDroppedRevocation for older tokens.
	revocationLifeMs = 25 * 60 * 60 * 1000
	revocationsMax   = 1000
	// revokedIDsMax bounds the ids in the result of RevokePerson.
	revokedIDsMax = 10_000
)

// Credentials are the means of access that the state records, each list ordered by id. They may have expired.
type Credentials struct {
	Sessions []*atollpb.SignInSession
	Tokens   []*atollpb.Token
	Invites  []*atollpb.Invite
}

// selectPerson returns the selector for the arguments of RevokePerson.
func (r reader) selectPerson(name, subject string) person.Selector {
	who := person.Selector{Names: []string{name}, Subjects: []string{subject}}
	for range 2 { // The first pass finds the name's subjects, and the second their other names.
		for s := range r.sessions() {
			who.Widen(s.Person, s.Subject)
		}
		for token := range r.AllTokens() {
			who.Widen(token.Origin.GetPerson(), token.Origin.GetSubject())
		}
		for invite := range r.Invites() {
			who.Widen(invite.Origin.GetPerson(), invite.Origin.GetSubject())
		}
		for former := range all[*revoked](r, tableRevoked, indexID) {
			who.Widen(former.origin.GetPerson(), former.origin.GetSubject())
		}
	}
	return who
}

// CredentialsOf returns what RevokePerson would revoke, and what it would leave although the person may have the secret.
func (r reader) CredentialsOf(name, subject string) (own, unattributed Credentials) {
	return r.credentialsOf(r.selectPerson(name, subject))
}

func (r reader) credentialsOf(who person.Selector) (own, unattributed Credentials) {
	for s := range r.sessions() {
		if who.Matches(s.Person, s.Subject) {
			own.Sessions = append(own.Sessions, s)
		}
	}
	for token := range r.AllTokens() {
		if isFrom(token.Origin, who) {
			own.Tokens = append(own.Tokens, token)
		} else if r.originOf(token).GetIncomplete() {
			unattributed.Tokens = append(unattributed.Tokens, token)
		}
	}
	for invite := range r.Invites() {
		if isFrom(invite.Origin, who) {
			own.Invites = append(own.Invites, invite)
		} else if invite.Origin.GetIncomplete() {
			unattributed.Invites = append(unattributed.Invites, invite)
		}
	}
	return own, unattributed
}

func isFrom(origin *atollpb.TokenOrigin, who person.Selector) bool {
	return who.Matches(origin.GetPerson(), origin.GetSubject())
}

// RevokePerson ends a person's sessions, revokes their tokens and invitations, and invalidates the tokens that the identity
// provider has issued to them so far. It does so in one step, so that none of these can create another meanwhile. It is
// refused if it would revoke the last admin token. Result.TokenIDs lists the first 10,000 revoked tokens.
type RevokePerson struct {
	// A record is the person's if it has this name or this subject, or the subject of another record with this name.
	Name    string
	Subject string
}

func (c *RevokePerson) encodeOrDecode(f *fields) {
	f.str(&c.Name)
	f.str(&c.Subject)
}

func (c *RevokePerson) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := validatePerson(c.Name, c.Subject); err != nil {
		return Result{}, err
	}
	who := t.selectPerson(c.Name, c.Subject)
	if err := t.recordRevocation(who); err != nil {
		return Result{}, err
	}
	result := t.result()
	own, _ := t.credentialsOf(who)
	for _, token := range own.Tokens {
		if err := t.checkNotLastAdmin(token); err != nil {
			return Result{}, err
		}
		t.removeToken(token)
		if len(result.TokenIDs) < revokedIDsMax {
			result.TokenIDs = append(result.TokenIDs, token.Id)
		}
	}
	for _, invite := range own.Invites {
		t.removeInvite(invite)
	}
	for _, session := range own.Sessions {
		t.removeSession(session)
	}
	// The tokens of deleted namespaces could otherwise come back by their hashes.
	for _, r := range slices.Collect(all[*revoked](t.reader, tableRevoked, indexID)) {
		if r.deleted && isFrom(r.origin, who) {
			final := *r
			final.deleted = false
			t.insert(tableRevoked, &final)
		}
	}
	return result, nil
}

// recordRevocation drops an expired revocation only to make room. Otherwise one proposer whose clock is ahead would drop them all, and
// the revoked people would have access again.
func (t *txn) recordRevocation(who person.Selector) *Error {
	cluster := clone(t.Cluster())
	hasExpired := func(r *atollpb.PersonRevocation) bool { return r.RevokedMs+revocationLifeMs < t.timeMs }
	for len(cluster.PersonRevocations) >= revocationsMax {
		oldest := slices.IndexFunc(cluster.PersonRevocations, hasExpired)
		if oldest < 0 {
			return refuse(CodePrecondition, "", "%d people were revoked in the last 25 hours, which is the maximum: remove the person's sign-in rules and tokens instead", revocationsMax)
		}
		cluster.PersonRevocations = slices.Delete(cluster.PersonRevocations, oldest, oldest+1)
	}
	revocation := &atollpb.PersonRevocation{Names: who.Names, Subjects: who.Subjects, RevokedMs: t.timeMs, Revision: t.index}
	cluster.PersonRevocations = append(cluster.PersonRevocations, revocation)
	t.putCluster(cluster)
	t.details = append(t.details, audit.FieldChange{Record: "person", ID: who.Names[0], Field: "access", After: "revoked"})
	return nil
}

// MayHaveDroppedRevocation reports whether a provider's token is so old that its revocation may have made room for another. That can
// only happen if its issuer's tokens are accepted until their own expiry. The times are Unix milliseconds.
func (r reader) MayHaveDroppedRevocation(issuedMs, nowMs int64) bool {
	kept := r.Cluster().GetPersonRevocations()
	if len(kept) < revocationsMax {
		return false
	}
	return issuedMs+revocationLifeMs < nowMs && issuedMs <= kept[0].RevokedMs
}
