package admin

import (
	"context"
	"slices"

	"github.com/atolldb/atoll/internal/access/person"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// credentialsMax bounds each list of adminapi.PersonAccess.
const credentialsMax = 10_000

// PersonInput names a person.
type PersonInput struct {
	Person string `path:"id" maxLength:"1024" doc:"the person's name, their claim sub, or the subject of one of their credentials; a name or sub of a named issuer is prefixed with the issuer's name and '~'" example:"ada@example.com"`
}

func (a *api) getPerson(ctx context.Context, in *PersonInput) (*reply[adminapi.PersonAccess], error) {
	state := callerOf(ctx).state
	if !feature.PersonRecords.EnabledAt(state.Format()) {
		return nil, a.explainUpgradePending(ctx, newProblem(adminapi.CodeUpgradePending,
			"people's tokens and sessions are recorded from format version %d, but the cluster stays at version %d until its upgrade is finished", feature.PersonRecords.Format(), state.Format()))
	}
	return &reply[adminapi.PersonAccess]{a.describeAccess(state, in.Person, a.Now().UnixMilli())}, nil
}

type revokePersonInput struct {
	PersonInput
	ChangeParams
}

func (a *api) revokePerson(ctx context.Context, in *revokePersonInput) (*reply[adminapi.RevokedPerson], error) {
	name, subject := a.issuers().ParsePerson(in.Person)
	result, err := a.propose(ctx, &raftfsm.RevokePerson{Name: name, Subject: subject}, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	before := callerOf(ctx).state
	out := adminapi.RevokedPerson{PersonAccess: a.describeAccess(before, in.Person, a.Now().UnixMilli())}
	if result.Revision <= before.Revision() { // This is a retry, and it has not revoked what the person has got since.
		out.Credentials = []adminapi.Credential{}
	}
	for _, id := range result.TokenIDs {
		if before.Token(id) == nil { // It was created while the request ran, or revoked by the first attempt.
			out.Credentials = append(out.Credentials, adminapi.Credential{Kind: "token", ID: id})
			out.Known = true
		}
	}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.RevokedPerson]{out}, nil
}

func (a *api) describeAccess(state *raftfsm.State, who string, nowMs int64) adminapi.PersonAccess {
	name, subject := a.issuers().ParsePerson(who)
	own, unattributed := state.CredentialsOf(name, subject)
	out := adminapi.PersonAccess{Person: name}
	out.Known = len(own.Sessions)+len(own.Tokens)+len(own.Invites) > 0 || auditMentions(state, name)
	describe := func(c raftfsm.Credentials) []adminapi.Credential {
		list := credentialsJSON(state, c, nowMs)
		out.Omitted += max(len(list)-credentialsMax, 0)
		return list[:min(len(list), credentialsMax)]
	}
	out.Credentials = describe(own)
	out.Unattributed = describe(unattributed)
	return out
}

// auditMentions reports whether the audit log has an act of a person, or the revocation of one of their credentials.
func auditMentions(state *raftfsm.State, name string) bool {
	for r := range state.Audit(0) {
		if actorIs(r.Actor, adminapi.PersonPrefix+name) {
			return true
		}
		for _, c := range r.Changes {
			if (c.Field == "person" || c.Field == "origin.person") && person.SameName(name, c.Before) {
				return true
			}
		}
	}
	return false
}

// credentialsJSON describes the credentials that still give access.
func credentialsJSON(state *raftfsm.State, c raftfsm.Credentials, nowMs int64) []adminapi.Credential {
	list := []adminapi.Credential{}
	add := func(out adminapi.Credential, origin *atollpb.TokenOrigin, createdMs, expiresMs int64) {
		if expiresMs != 0 && expiresMs <= nowMs {
			return
		}
		out.Person = origin.GetPerson()
		out.CreatedBy = origin.GetParent()
		out.CreatedAt = new(timeOf(createdMs))
		if origin.GetSubject() != "" {
			out.Subject = signin.SubjectPrefix + origin.Subject
		}
		if expiresMs != 0 {
			out.ExpiresAt = new(timeOf(expiresMs))
		}
		list = append(list, out)
	}
	for _, s := range c.Sessions {
		out := adminapi.Credential{Kind: "session", ID: s.Id}
		for _, rule := range state.Cluster().GetSignInRules() {
			if slices.Contains(s.Rules, rule.ModifiedRevision) {
				out.Rules = append(out.Rules, rule.Name)
			}
		}
		if len(out.Rules) > 0 {
			add(out, &atollpb.TokenOrigin{Person: s.Person, Subject: s.Subject}, s.CreatedMs, s.ExpiresMs)
		}
	}
	for _, t := range c.Tokens {
		out := adminapi.Credential{Kind: "token", ID: t.Id, Namespace: state.Namespace(t.NamespaceId).GetName(), Role: roleWord(t.Role), Label: t.Label}
		if t.Origin.GetEndsWith() != "" {
			out.Kind = "temporary-token"
		}
		add(out, t.Origin, t.CreatedMs, t.ExpiresMs)
	}
	for _, i := range c.Invites {
		add(adminapi.Credential{Kind: "join-token", ID: i.Id}, i.Origin, i.CreatedMs, i.ExpiresMs)
	}
	return list
}
