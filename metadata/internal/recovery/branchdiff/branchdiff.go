// Package branchdiff finds what a losing branch of the metadata has changed since it forked from the winning one.
//
// No node keeps the state at the fork. But a record has the revision of its last change, and a record that the winner has from
// before the fork can only be missing in the loser if the loser has removed it.
package branchdiff

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Branches are two full views, each in one frame. The methods change neither, and return their records.
type Branches struct {
	Winner, Loser *atollpb.ViewFrame
	Fork          uint64 // The last common revision.
}

// Pair is a record that the loser has created or changed, and the winner's record with the same id, which may be nil.
type Pair[R any] struct{ Winner, Loser R }

// ByID indexes records.
func ByID[K comparable, R any](records []R, id func(R) K) map[K]R {
	index := make(map[K]R, len(records))
	for _, record := range records {
		index[id(record)] = record
	}
	return index
}

type modifiable interface{ GetModifiedRevision() uint64 }

func changed[K comparable, R modifiable](winner, loser []R, id func(R) K, fork uint64) (pairs []Pair[R]) {
	kept := ByID(winner, id)
	for _, record := range loser {
		if record.GetModifiedRevision() > fork {
			pairs = append(pairs, Pair[R]{Winner: kept[id(record)], Loser: record})
		}
	}
	return pairs
}

// removed returns the winner's records that the loser has had, and lacks.
func removed[K comparable, R any](winner, loser []R, id func(R) K, loserHad func(R) bool) (records []R) {
	remaining := ByID(loser, id)
	for _, record := range winner {
		if _, ok := remaining[id(record)]; !ok && loserHad(record) {
			records = append(records, record)
		}
	}
	return records
}

// RevokedTokens returns the winner's tokens that the loser has revoked. remembered, which may be nil, reports whether the loser is
// known to have revoked a secret.
func (b Branches) RevokedTokens(remembered func(hash []byte) bool) []*atollpb.Token {
	return removed(b.Winner.Tokens, b.Loser.Tokens, (*atollpb.Token).GetId, func(token *atollpb.Token) bool {
		return b.existedAtFork(token) || remembered != nil && remembered(token.Hash)
	})
}

// existedAtFork reports whether one of the winner's tokens is known to be from before the fork. Only in a cluster with regions does a
// token record an earlier revision than that of its last change. Otherwise the time decides for one that has changed since.
func (b Branches) existedAtFork(token *atollpb.Token) bool {
	if cmp.Or(token.FirstRevision, token.ModifiedRevision) <= b.Fork {
		return true
	}
	return slices.ContainsFunc(b.Winner.Cluster.GetLineage().GetSegments(), func(s *atollpb.Segment) bool {
		return s.Cause != lineage.Promotion && s.AfterRevision == b.Fork && token.CreatedMs < s.BeganMs
	})
}

// ChangedTokens returns the tokens that the loser has created or changed.
func (b Branches) ChangedTokens() []Pair[*atollpb.Token] {
	return changed(b.Winner.Tokens, b.Loser.Tokens, (*atollpb.Token).GetId, b.Fork)
}

// ExpiresEarlier reports whether a token that both branches have ends sooner in the loser. That is how a rotation revokes a token.
func ExpiresEarlier(token Pair[*atollpb.Token]) bool {
	if token.Winner == nil || token.Loser.ExpiresMs == 0 {
		return false
	}
	return token.Winner.ExpiresMs == 0 || token.Loser.ExpiresMs < token.Winner.ExpiresMs
}

// RevokedPeople returns the loser's revocations of people.
func (b Branches) RevokedPeople() []*atollpb.PersonRevocation {
	return slices.DeleteFunc(slices.Clone(b.Loser.Cluster.PersonRevocations), func(r *atollpb.PersonRevocation) bool { return r.Revision <= b.Fork })
}

// ChangedNamespaces returns the namespaces that the loser has created, changed or deleted.
func (b Branches) ChangedNamespaces() []Pair[*atollpb.Namespace] {
	return changed(b.Winner.Namespaces, b.Loser.Namespaces, (*atollpb.Namespace).GetId, b.Fork)
}

// DeletedNamespaces returns the winner's namespaces that the loser is known to have deleted. It leaves out a namespace that the winner
// may have undeleted, and that the loser has merely kept deleted.
func (b Branches) DeletedNamespaces() (deleted []*atollpb.Namespace) {
	gone := b.PurgedNamespaces()
	for _, n := range b.ChangedNamespaces() {
		isCommon := n.Winner != nil && n.Winner.Id <= b.Fork
		if isCommon && n.Loser.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			gone = append(gone, n.Winner)
		}
	}
	hadToken := map[uint64]bool{} // A deleted namespace has no tokens, so one with an old token was active at the fork.
	for _, token := range b.Winner.Tokens {
		if b.existedAtFork(token) {
			hadToken[token.NamespaceId] = true
		}
	}
	for _, n := range gone {
		if n.ModifiedRevision <= b.Fork || hadToken[n.Id] {
			deleted = append(deleted, n)
		}
	}
	return deleted
}

// PurgedNamespaces returns the winner's namespaces of which the loser has not even a tombstone left.
func (b Branches) PurgedNamespaces() []*atollpb.Namespace {
	return removed(b.Winner.Namespaces, b.Loser.Namespaces, (*atollpb.Namespace).GetId, func(n *atollpb.Namespace) bool {
		return n.Id <= b.Fork && n.State != atollpb.NamespaceState_NAMESPACE_STATE_DELETED
	})
}

// RemovedNodes returns the winner's data nodes that the loser has removed.
func (b Branches) RemovedNodes() []*atollpb.Node {
	return removed(b.Winner.Nodes, b.Loser.Nodes, (*atollpb.Node).GetId, func(n *atollpb.Node) bool { return n.RegisteredRevision <= b.Fork })
}

// ChangedGroups returns the groups that the loser has created or changed.
func (b Branches) ChangedGroups() []Pair[*atollpb.Group] {
	return changed(b.Winner.Groups, b.Loser.Groups, (*atollpb.Group).GetId, b.Fork)
}

// RemovedGroups returns the winner's groups that the loser has removed.
func (b Branches) RemovedGroups() []*atollpb.Group {
	return removed(b.Winner.Groups, b.Loser.Groups, (*atollpb.Group).GetId, func(g *atollpb.Group) bool { return g.CreatedRevision <= b.Fork })
}

// ChangedRules returns the sign-in rules that the loser has created or changed.
func (b Branches) ChangedRules() []Pair[*atollpb.SignInRule] {
	return changed(b.Winner.Cluster.SignInRules, b.Loser.Cluster.SignInRules, (*atollpb.SignInRule).GetName, b.Fork)
}

// RemovedRules returns the sign-in rules that the loser has removed, and the winner has not set since.
func (b Branches) RemovedRules() []*atollpb.SignInRule {
	return removed(b.Winner.Cluster.SignInRules, b.Loser.Cluster.SignInRules, (*atollpb.SignInRule).GetName, func(r *atollpb.SignInRule) bool {
		return r.ModifiedRevision <= b.Fork
	})
}

// DifferentSettings describes the cluster's settings that differ. Either branch may have changed them.
func (b Branches) DifferentSettings() []string {
	return DescribeFields(settingsOf(b.Winner.Cluster), settingsOf(b.Loser.Cluster))
}

func settingsOf(c *atollpb.ClusterInfo) *atollpb.ClusterInfo {
	return &atollpb.ClusterInfo{RequireToken: c.RequireToken, DefaultDurability: c.DefaultDurability, DefaultLimits: c.DefaultLimits, Backups: c.Backups, SignInRules: c.SignInRules}
}

// DifferentFields returns the names of the fields in which two records differ, other than the ignored ones.
func DifferentFields[M proto.Message](a, b M, ignored ...string) (names []string) {
	fields := a.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		name := string(field.Name())
		if !slices.Contains(ignored, name) && !a.ProtoReflect().Get(field).Equal(b.ProtoReflect().Get(field)) {
			names = append(names, name)
		}
	}
	return names
}
