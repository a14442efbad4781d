package raftfsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/access/person"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A request is authenticated when it arrives, and its command is applied later. The token may be revoked in between. So
// a proposal carries the token's id, and the state machine checks it again at the command's place in the log.

// tokenPrefixID takes the place of the command's id in an entry that carries a token. The token's id follows, and then
// the usual envelope. No command has this id.
const tokenPrefixID = 0

// CheckToken returns a refusal with CodeUnauthorized unless the token exists and is unexpired at timeMs, in Unix
// milliseconds. An empty id stands for a request that needs no token, and is accepted. The id may also be that of a
// SignInGrant.
func (r reader) CheckToken(id string, timeMs int64) *Error {
	if id == "" {
		return nil
	}
	if strings.HasPrefix(id, grantPrefix) {
		return r.checkGrant(id, timeMs)
	}
	if token := r.Token(id); token == nil || token.ExpiresMs != 0 && token.ExpiresMs <= timeMs {
		return refuse(CodeUnauthorized, "", "the token was revoked or has expired")
	}
	return nil
}

// SignInGrant authorizes a request of a person who has signed in, and so has no token.
type SignInGrant struct {
	Rule        uint64 // the ModifiedRevision of the sign-in rule that allows the request
	NamespaceID uint64 // the namespace that the rule must cover, or 0 for a cluster role
	ExpiresMs   int64  // when the sign-in expires, in Unix milliseconds

	// The log has the following fields since format version 5.
	Person    string // the person's name
	Subject   string // see atollpb.TokenOrigin
	SessionID string // empty for a token of the provider, and for a session that is not recorded
	IssuedMs  int64  // when the provider issued its token, in Unix milliseconds; 0 for a session

	Fingerprint string // identifies the issuer's settings; it must be empty below format version 6
}

// No token id has a colon.
const (
	grantPrefix       = "rule:"
	grantFormat       = grantPrefix + "%d:%d:%d"
	grantPersonFormat = "%q %q %q %d" // follows after a space
)

// ID returns the text that stands for the grant in Proposal.TokenID.
func (g SignInGrant) ID() string {
	id := fmt.Sprintf(grantFormat, g.Rule, g.NamespaceID, g.ExpiresMs)
	if g.Person == "" {
		return id
	}
	id += " " + fmt.Sprintf(grantPersonFormat, g.Person, g.Subject, g.SessionID, g.IssuedMs)
	if g.Fingerprint != "" {
		id += " " + g.Fingerprint
	}
	return id
}

// parseGrant is the inverse of SignInGrant.ID.
func parseGrant(id string) (g SignInGrant, ok bool) {
	rule, who, named := strings.Cut(id, " ")
	_, err := fmt.Sscanf(rule, grantFormat, &g.Rule, &g.NamespaceID, &g.ExpiresMs)
	if err == nil && named {
		rest := strings.NewReader(who)
		_, err = fmt.Fscanf(rest, grantPersonFormat, &g.Person, &g.Subject, &g.SessionID, &g.IssuedMs)
		g.Fingerprint = strings.TrimSpace(who[len(who)-rest.Len():])
	}
	return g, err == nil
}

// tokenIDInFormat returns the part of Proposal.TokenID that the log can carry in a format version.
func tokenIDInFormat(id string, format uint64) string {
	if !feature.ProposalTokenCheck.EnabledAt(format) {
		return ""
	}
	if !feature.PersonRecords.EnabledAt(format) {
		id, _, _ = strings.Cut(id, " ")
	}
	return id
}

func (r reader) checkGrant(id string, timeMs int64) *Error {
	g, ok := parseGrant(id)
	allows := func(rule *atollpb.SignInRule) bool {
		return rule.ModifiedRevision == g.Rule && (len(rule.NamespaceLabels) == 0 || RuleCovers(rule, r.Namespace(g.NamespaceID)))
	}
	if !ok || g.ExpiresMs <= timeMs || !slices.ContainsFunc(r.Cluster().GetSignInRules(), allows) {
		return refuse(CodeUnauthorized, "", "the sign-in has expired, or its rule no longer allows the request")
	}
	return r.CheckSignIn(g)
}

// CheckSignIn returns a refusal with CodeUnauthorized if the grant's session has ended, or its person's access was revoked.
// It ignores the rule and the expiry.
func (r reader) CheckSignIn(g SignInGrant) *Error {
	if g.SessionID != "" {
		if r.session(g.SessionID) == nil {
			return refuse(CodeUnauthorized, "", "the session has ended, because it was signed out or revoked")
		}
		return nil
	}
	for _, revocation := range r.Cluster().GetPersonRevocations() {
		who := person.Selector{Names: revocation.Names, Subjects: revocation.Subjects}
		if g.IssuedMs <= revocation.RevokedMs && who.Matches(g.Person, g.Subject) {
			return refuse(CodeUnauthorized, "", "the access of %s was revoked after this sign-in", g.Person)
		}
	}
	return nil
}

// encodeOrDecodePrefix encodes or decodes the optional first part of an envelope.
func (e *envelope) encodeOrDecodePrefix(f *fields) {
	present := e.proposal.TokenID != ""
	if f.reading {
		present = len(f.buf) > 0 && f.buf[0] == tokenPrefixID
	}
	if !present {
		return
	}
	f.u64(new(uint64(tokenPrefixID)))
	f.str(&e.proposal.TokenID)
	if e.proposal.TokenID == "" { // a second encoding of a proposal without a token
		f.fail()
	}
}
