package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A token's origin names the person who was given its secret. The audit log can't serve for that, because it forgets, and a
// link to the creating token can't either, because that token may be revoked first. So each token gets a copy of its
// creator's origin. The state machine takes the creator from the proposal, which covers every command that creates a token.

// personActorPrefix is adminapi.PersonPrefix.
const personActorPrefix = "user:"

// originOf returns a token's origin, or nil if no person is behind the token, which may be nil.
func (r reader) originOf(token *atollpb.Token) *atollpb.TokenOrigin {
	if token == nil || token.Origin != nil {
		return token.GetOrigin()
	}
	if token.CreatedMs <= r.Cluster().GetOriginsAfterMs() && !r.isFirstToken(token) {
		return &atollpb.TokenOrigin{Incomplete: true}
	}
	return nil
}

// isFirstToken reports whether a token was created together with the cluster.
func (r reader) isFirstToken(token *atollpb.Token) bool {
	return token.Role == atollpb.Role_ROLE_ADMIN && token.CreatedMs == r.Cluster().GetCreatedMs()
}

// inheritOrigin returns the origin of a token that another token creates, or nil if no person is behind that.
func inheritOrigin(parent *atollpb.TokenOrigin, parentID string) *atollpb.TokenOrigin {
	if parent.GetPerson() == "" && !parent.GetIncomplete() {
		return nil
	}
	return &atollpb.TokenOrigin{Person: parent.Person, Subject: parent.Subject, Incomplete: parent.Incomplete, Parent: parentID}
}

// originOfCaller returns the origin of the tokens that a proposal creates, or nil if no person is behind it.
func (r reader) originOfCaller(p Proposal) *atollpb.TokenOrigin {
	if p.TokenID == "" {
		return nil
	}
	grant, isGrant := parseGrant(p.TokenID)
	if !isGrant {
		return inheritOrigin(r.originOf(r.Token(p.TokenID)), p.TokenID)
	}
	// A grant that was encoded just before the format version was raised doesn't name its person.
	return &atollpb.TokenOrigin{Person: cmp.Or(grant.Person, strings.TrimPrefix(p.Actor, personActorPrefix)), Subject: grant.Subject}
}

// originOfNewToken returns the origin to store with a token, or nil. A reused secret inherits the person of its former
// token, so this must be called before reclaimRevokedHash.
func (t *txn) originOfNewToken(n NewToken) *atollpb.TokenOrigin {
	origin := &atollpb.TokenOrigin{}
	if t.creator != nil {
		origin = clone(t.creator)
	}
	var former *atollpb.TokenOrigin
	if r := first[*revoked](t.reader, tableRevoked, indexID, string(n.Hash)); r != nil {
		former = r.origin
	}
	if former.GetIncomplete() || former == nil && n.fromHash {
		origin.Incomplete = true
	}
	if former.GetPerson() != "" && former.Person != origin.Person {
		if origin.Person != "" && !n.fromHash { // Two people know the secret.
			origin.Incomplete = true
		}
		origin.Person = former.Person
		origin.Subject = former.Subject
	}
	origin.EndsWith = n.endsWith
	if origin.Person == "" && origin.EndsWith == "" && !origin.Incomplete {
		return nil
	}
	return origin
}

// recoverOrigins runs once, when the cluster leaves the format version of feature.SignIn. It saves what the audit log still knows about the creators
// of tokens and invitations. The tokens that are older than the log may be very many, so one time in the cluster's record
// stands for them.
func (t *txn) recoverOrigins() {
	origins := t.originsInAuditLog()
	cluster := clone(t.Cluster())
	for _, token := range slices.Collect(t.AllTokens()) {
		origin, known := origins[token.Id]
		if !known {
			cluster.OriginsAfterMs = max(cluster.OriginsAfterMs, token.CreatedMs)
		}
		if origin != nil {
			token = clone(token)
			token.Origin = origin
			t.putToken(token)
		}
	}
	for _, invite := range slices.Collect(t.Invites()) {
		origin, known := origins[invite.Id]
		if !known {
			origin = &atollpb.TokenOrigin{Incomplete: true}
		}
		if origin != nil {
			invite = clone(invite)
			invite.Origin = origin
			t.putInvite(invite)
		}
	}
	t.putCluster(cluster)
}

// originsInAuditLog returns the origins of the first token, and of the tokens and invitations whose creation is in the audit
// log, by id. A nil value means that no person is behind it.
func (r reader) originsInAuditLog() map[string]*atollpb.TokenOrigin {
	origins := map[string]*atollpb.TokenOrigin{}
	for token := range r.Tokens(r.Cluster().DefaultNamespaceId) {
		if r.isFirstToken(token) {
			origins[token.Id] = nil
		}
	}
	for record := range r.Audit(0) {
		for _, c := range record.Changes {
			isCredential := c.Record == "token" || c.Record == "invite"
			isCreation := c.Field == "id" && c.Before == ""
			if isCredential && isCreation { // A token that comes back by its hash has its former id.
				origins[c.ID] = cmp.Or(origins[c.ID], originOfActor(record.Actor, record.Source, origins))
			}
		}
	}
	return origins
}

// originOfActor is originOfCaller for the actor and the source of an audit record.
func originOfActor(actor, source string, origins map[string]*atollpb.TokenOrigin) *atollpb.TokenOrigin {
	if name, ok := strings.CutPrefix(actor, personActorPrefix); ok {
		return &atollpb.TokenOrigin{Person: name}
	}
	id, _, forwarded := strings.Cut(actor, "@")
	parent, known := origins[id]
	if !known && (forwarded || source != "") { // Without a client's address, the actor is a node.
		return &atollpb.TokenOrigin{Parent: id, Incomplete: true}
	}
	return inheritOrigin(parent, id)
}
