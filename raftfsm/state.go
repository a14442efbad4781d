package raftfsm

import (
	"errors"
	"iter"

	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// State is the metadata at one revision. A State and the records that it returns are immutable, so a caller must clone
// a record before changing it. State is safe for concurrent use.
type State struct {
	reader
	// revision is the Raft index of the last command that changed something, and applied that of the last command of
	// any kind. A refused, repeated or ineffective command advances only applied, so that data nodes get no new view
	// for it. A snapshot's header has both.
	revision uint64
	applied  uint64

	// The tables of request ids, audit records and revoked token hashes are bounded: a full table drops its oldest row
	// for each new one. These are their numbers of rows. A snapshot doesn't store them, so loadRecord counts the rows.
	// A wrong count would make a restored node drop other rows than its peers.
	requests int
	audits   int
	revoked  int

	counts *namespaceCounts // Derived from the namespaces. It isn't stored either, and countNamespaces rebuilds it.
}

// Revision returns the Raft log index of the last command that changed the state, or 0 if the state is empty.
func (s *State) Revision() uint64 { return s.revision }

// AppliedIndex returns the Raft log index of the last applied command, even if that command was refused or had no effect. It
// is never below Revision.
func (s *State) AppliedIndex() uint64 { return s.applied }

// reader implements the read-only queries on the metadata. Both State and txn embed it.
type reader struct {
	db *tables.DB // Frozen in a State, and writable in a txn.
}

// DryRun returns the result and the new state that c would produce if it were applied next, at timeMs
// (Unix milliseconds). s is not changed. If the command is refused, the returned state is nil.
func (s *State) DryRun(c Command, timeMs int64) (Result, *State, *Error) {
	if refusal := s.checkFormat(c); refusal != nil {
		return Result{}, nil, refusal
	}
	if _, err := newCodec().encode(Proposal{Command: c}, s.Format()); errors.Is(err, &Error{Code: CodeUpgradePending}) {
		refusal, _ := errors.AsType[*Error](err)
		return Result{}, nil, refusal
	}
	t := s.beginTxn(s.applied+1, timeMs)
	result, refusal := t.apply(Proposal{Command: c})
	if refusal != nil {
		return Result{}, nil, refusal
	}
	next := *s
	next.revoked = t.revoked
	next.counts = t.counts
	next.applied = t.index
	if t.changed() {
		next.revision = t.index
	}
	next.reader = t.commit()
	return result, &next, nil
}

// first returns the record under a key of an index, or the zero T.
func first[T any](r reader, table, index, key string) T {
	return tables.Get[T](r.db, table, index, key)
}

// all iterates over the records of an index, in its order.
func all[T any](r reader, table, index string) iter.Seq[T] {
	return tables.WithPrefix[T](r.db, table, index, "")
}

// Cluster returns the cluster's record, or nil before it is initialised.
func (r reader) Cluster() *atollpb.ClusterInfo {
	return first[*atollpb.ClusterInfo](r, tableCluster, indexID, singletonKey)
}

// Namespace returns the namespace with this id, or nil. The namespace may be a deleted one.
func (r reader) Namespace(id uint64) *atollpb.Namespace {
	return first[*atollpb.Namespace](r, tableNamespaces, indexID, idKey(id))
}

// NamespaceByName returns the active namespace with this name, or nil.
func (r reader) NamespaceByName(name string) *atollpb.Namespace {
	return first[*atollpb.Namespace](r, tableNamespaces, indexName, name)
}

// Namespaces iterates in name order over the active namespaces whose names sort after the argument. An empty argument
// selects all of them.
func (r reader) Namespaces(after string) iter.Seq[*atollpb.Namespace] {
	return tables.Above[*atollpb.Namespace](r.db, tableNamespaces, indexName, after)
}

// AllNamespaces iterates in id order over all namespaces, including deleted ones.
func (r reader) AllNamespaces() iter.Seq[*atollpb.Namespace] {
	return all[*atollpb.Namespace](r, tableNamespaces, indexID)
}

// NamespacesInGracePeriod iterates in id order over the deleted namespaces that can still be undeleted. It skips ids up to and
// including after.
func (r reader) NamespacesInGracePeriod(after uint64) iter.Seq[*atollpb.Namespace] {
	return tables.Above[*atollpb.Namespace](r.db, tableNamespaces, indexGrace, idKey(after))
}

// NamespacesByPurgeTime iterates over the deleted namespaces that can still be undeleted, earliest purge time first.
func (r reader) NamespacesByPurgeTime() iter.Seq[*atollpb.Namespace] {
	return all[*atollpb.Namespace](r, tableNamespaces, indexDue)
}

// DeletedNamespaces iterates in id order over the deleted namespaces, whether or not they can still be undeleted. It skips ids up
// to and including after.
func (r reader) DeletedNamespaces(after uint64) iter.Seq[*atollpb.Namespace] {
	return func(yield func(*atollpb.Namespace) bool) {
		grace, stopGrace := iter.Pull(r.NamespacesInGracePeriod(after))
		defer stopGrace()
		dead, stopDead := iter.Pull(tables.Above[*atollpb.Namespace](r.db, tableNamespaces, indexDeleted, idKey(after)))
		defer stopDead()
		g, inGrace := grace()
		d, isDead := dead()
		for inGrace || isDead {
			if inGrace && (!isDead || g.Id < d.Id) {
				if !yield(g) {
					return
				}
				g, inGrace = grace()
				continue
			}
			if !yield(d) {
				return
			}
			d, isDead = dead()
		}
	}
}

// Tombstones iterates in id order over the namespaces whose deletion is final. They stay in the metadata until every
// node has reported erasing their rows.
func (r reader) Tombstones() iter.Seq[*atollpb.Namespace] {
	return all[*atollpb.Namespace](r, tableNamespaces, indexDeleted)
}

// Token returns the token with this id, or nil. The id is public, unlike the token's secret.
func (r reader) Token(id string) *atollpb.Token {
	return first[*atollpb.Token](r, tableTokens, indexID, id)
}

// TokenByHash returns the token whose secret has this hash, or nil. It doesn't look at expiry.
func (r reader) TokenByHash(hash []byte) *atollpb.Token {
	return first[*atollpb.Token](r, tableTokens, indexHash, string(hash))
}

// Tokens iterates over a namespace's tokens by id.
func (r reader) Tokens(namespaceID uint64) iter.Seq[*atollpb.Token] {
	return tables.WithPrefix[*atollpb.Token](r.db, tableTokens, indexNamespace, idKey(namespaceID))
}

// AllTokens iterates over every token by id.
func (r reader) AllTokens() iter.Seq[*atollpb.Token] {
	return all[*atollpb.Token](r, tableTokens, indexID)
}

// ExportWatchTokens iterates by id over the tokens that stand for live exports (package clitoken).
func (r reader) ExportWatchTokens() iter.Seq[*atollpb.Token] {
	return all[*atollpb.Token](r, tableTokens, indexExport)
}

// TokensAfter iterates, by id, over all tokens whose id is greater than after.
func (r reader) TokensAfter(after string) iter.Seq[*atollpb.Token] {
	return tables.Above[*atollpb.Token](r.db, tableTokens, indexID, after)
}

// Node returns the data node with this id, or nil.
func (r reader) Node(id string) *atollpb.Node {
	return first[*atollpb.Node](r, tableNodes, indexID, id)
}

// Nodes iterates over the registered data nodes by id.
func (r reader) Nodes() iter.Seq[*atollpb.Node] {
	return all[*atollpb.Node](r, tableNodes, indexID)
}

// Group returns the replication group with this id, or nil.
func (r reader) Group(id uint32) *atollpb.Group {
	return first[*atollpb.Group](r, tableGroups, indexID, idKey(uint64(id)))
}

// GroupOfNode returns the group of a data node. For a node that is in no group, it returns the first group.
// It returns nil before the cluster is initialised.
func (r reader) GroupOfNode(nodeID string) *atollpb.Group {
	for g := range r.Groups() {
		if HasMember(g, nodeID) {
			return g
		}
	}
	return r.Group(firstGroup)
}

// OwnerGroup returns the group that owns a namespace or, if that has several shards, its slot 0.
func (r reader) OwnerGroup(n *atollpb.Namespace) *atollpb.Group {
	return r.Group(OwnerGroupIDs(n)[0])
}

// Groups iterates over the groups by id.
func (r reader) Groups() iter.Seq[*atollpb.Group] {
	return all[*atollpb.Group](r, tableGroups, indexID)
}

// LookupRequest looks up a request id that was already applied, and reports whether the state remembers it. The outcome is the
// original result, or a refusal if the id was used for a different request.
func (s *State) LookupRequest(requestID string, digest Digest) (outcome Outcome, known bool) {
	if requestID == "" {
		return Outcome{}, false
	}
	r := first[*request](s.reader, tableRequests, indexID, requestID)
	if r == nil {
		return Outcome{}, false
	}
	if r.digest != digest {
		return Outcome{Refusal: refuse(CodeRequestReused, "request_id", "request_id was already used for a different request")}, true
	}
	result := r.result
	result.Repeated = true
	return Outcome{Result: result}, true
}
