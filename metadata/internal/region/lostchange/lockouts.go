package lostchange

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/metadata/internal/region/lockout"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// describeLockouts lists the lost tokens that have taken the place of others. p.tokens must be complete. Only a rotation with an overlap
// records the successor, so any lost token with the role of an ended one counts, and any of a namespace that has no other left.
func (p *plan) describeLockouts() {
	ended := map[string]bool{}
	for _, end := range p.tokens {
		ended[end.ID] = true
	}
	endedRoles := map[uint64][]atollpb.Role{} // By namespace, as is the next.
	hasOther := map[uint64]bool{}
	for _, token := range p.all.Winner.Tokens {
		if ended[token.Id] {
			endedRoles[token.NamespaceId] = append(endedRoles[token.NamespaceId], token.Role)
		} else {
			hasOther[token.NamespaceId] = true
		}
	}
	namespaces := branchdiff.ByID(p.all.Winner.Namespaces, (*atollpb.Namespace).GetId)
	isShared := func(token *atollpb.Token) bool {
		return token.NamespaceId <= p.all.Fork && isActive(namespaces[token.NamespaceId])
	}
	var lines []string
	describe := func(token *atollpb.Token) {
		hasOther[token.NamespaceId] = true
		lines = append(lines, inRegion(p.all.Loser, lockout.Describe(token, namespaces[token.NamespaceId].Name)))
	}
	lost := p.lostSuccessors()
	for _, token := range lost {
		id := token.NamespaceId
		if i := slices.Index(endedRoles[id], token.Role); i >= 0 && isShared(token) {
			endedRoles[id] = slices.Delete(endedRoles[id], i, i+1)
			describe(token)
		}
	}
	for _, token := range lost {
		isNews := len(endedRoles[token.NamespaceId]) > 0 || token.ModifiedRevision > p.recent.Fork
		if isNews && isShared(token) && !hasOther[token.NamespaceId] {
			describe(token)
		}
	}
	p.changes = append(lines, p.changes...)
}

// lostSuccessors returns the tokens that only the abandoned branch has created, except temporary and replaced ones. Those that a rotation
// names come first.
func (p *plan) lostSuccessors() []*atollpb.Token {
	isNamed := map[string]bool{}
	for _, token := range p.all.Loser.Tokens {
		isNamed[token.ReplacedBy] = true
	}
	var named, others []*atollpb.Token
	for _, pair := range p.all.ChangedTokens() {
		token := pair.Loser
		switch {
		case pair.Winner != nil, cmp.Or(token.FirstRevision, token.ModifiedRevision) <= p.all.Fork:
		case token.ReplacedBy != "", token.Origin.GetEndsWith() != "":
		case isNamed[token.Id]:
			named = append(named, token)
		default:
			others = append(others, token)
		}
	}
	return append(named, others...)
}
