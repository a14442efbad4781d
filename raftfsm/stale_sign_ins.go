package raftfsm

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// StaleSignIns returns the commands that end the temporary tokens and the sessions of the sign-ins that admits refuses. Its rule is nil
// if the sign-in has lost all its rules. A session's fingerprint is the part of its id after a hyphen.
func (r reader) StaleSignIns(admits func(person, fingerprint string, rule *atollpb.SignInRule) bool) []Command {
	var commands []Command
	for token := range all[*atollpb.Token](r, tableTokens, indexTemporary) {
		grant, isGrant := parseGrant(token.Origin.EndsWith)
		if isGrant && !admits(grant.Person, grant.Fingerprint, r.firstRuleOf(grant.Rule)) {
			commands = append(commands, &RevokeToken{TokenRef{ID: token.Id}})
		}
	}
	for session := range r.sessions() {
		_, fingerprint, _ := strings.Cut(session.Id, "-")
		if !admits(session.Person, fingerprint, r.firstRuleOf(session.Rules...)) {
			commands = append(commands, &EndSession{ID: session.Id})
		}
	}
	return commands
}

func (r reader) firstRuleOf(revisions ...uint64) *atollpb.SignInRule {
	for _, rule := range r.Cluster().GetSignInRules() {
		if slices.Contains(revisions, rule.ModifiedRevision) {
			return rule
		}
	}
	return nil
}
