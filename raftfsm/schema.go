package raftfsm

import (
	"encoding/binary"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

// The names of the state's tables and indexes.
const (
	tableCluster    = "cluster"
	tableNamespaces = "namespaces"
	tableTokens     = "tokens"
	tableNodes      = "nodes"
	tableGroups     = "groups"
	tableRequests   = "requests"
	tableAudit      = "audit"
	tableAuthority  = "authority"
	tableInvites    = "invites"
	tableKeys       = "keys" // node keys
	tableRevoked    = "revoked"
	tableSessions   = "sessions"
	tableNames      = "names" // the past names of namespaces

	indexID        = "id"
	indexName      = "name"      // of active namespaces
	indexDeleted   = "deleted"   // Deleted namespaces whose rows are being erased.
	indexGrace     = "grace"     // Deleted namespaces that can still be undeleted, by id.
	indexDue       = "due"       // Deleted namespaces that can still be undeleted, by purge time.
	indexMove      = "move"      // Namespaces by the state and revision of each shard's requested move.
	indexArrival   = "arrival"   // Namespaces with a move that a region has not confirmed, by id.
	indexShard     = "shard"     // Namespaces by the id of each shard but the root shard.
	indexReshard   = "reshard"   // Namespaces whose reshard is in progress, by id.
	indexSharded   = "sharded"   // Active namespaces with several shards, by id.
	indexHash      = "hash"      // of tokens
	indexTemporary = "temporary" // Temporary tokens, by id.
	indexExport    = "export"    // The watch tokens of live exports, by id.
	indexNamespace = "namespace" // of tokens
	indexRevision  = "revision"  // of requests
	indexSubject   = "subject"   // Audit records, by each namespace and token that they change.
)

// RequestsMax is the number of request ids that are remembered. Beyond it, the oldest is dropped.
const RequestsMax = 30_000

// request holds the result of an applied command, so that a retry gets the same result.
type request struct {
	id     string
	digest Digest
	result Result
}

func (r *request) encodeOrDecode(f *fields) {
	f.str(&r.id)
	f.digest(&r.digest)
	r.result.encodeOrDecode(f)
}

// idKey encodes an id in big-endian order, so that the keys sort numerically.
func idKey(id uint64) string { return string(binary.BigEndian.AppendUint64(make([]byte, 0, 8), id)) }

// multiIndex describes an index in which a record may have any number of keys.
func multiIndex[T any](name string, keys func(T) []string) tables.Index {
	return tables.Index{Name: name, Keys: func(record any) []string { return keys(record.(T)) }}
}

// fullIndex describes an index in which each record has one key.
func fullIndex[T any](name string, key func(T) string) tables.Index {
	return multiIndex(name, func(record T) []string { return []string{key(record)} })
}

// partialIndex describes an index of the records for which includes is true.
func partialIndex[T any](name string, key func(T) string, includes func(T) bool) tables.Index {
	return multiIndex(name, func(record T) []string {
		if !includes(record) {
			return nil
		}
		return []string{key(record)}
	})
}

// singletonKey is the key in a table that has at most one record.
const singletonKey = ""

func newDB() *tables.DB {
	type ns = *atollpb.Namespace
	type token = *atollpb.Token
	namespaceID := func(n ns) string { return idKey(n.Id) }
	return tables.New(tables.Schema{
		tableNamespaces: {
			fullIndex(indexID, namespaceID),
			partialIndex(indexName, ns.GetName, isActive),
			partialIndex(indexDeleted, namespaceID, isTombstone),
			partialIndex(indexGrace, namespaceID, inGrace),
			partialIndex(indexReshard, namespaceID, placement.Resharding),
			partialIndex(indexSharded, namespaceID, func(n ns) bool { return isActive(n) && placement.Sharded(n) }),
			partialIndex(indexDue, func(n ns) string { return idKey(uint64(n.PurgeAtMs)) + idKey(n.Id) }, inGrace),
			partialIndex(indexArrival, namespaceID, awaitsArrivals),
			shardIndex(indexMove, moveKey),
			shardIndex(indexShard, shardIDKey),
		},
		tableTokens: {
			fullIndex(indexID, token.GetId),
			fullIndex(indexHash, func(t token) string { return string(t.Hash) }),
			fullIndex(indexNamespace, func(t token) string { return idKey(t.NamespaceId) + t.Id }),
			partialIndex(indexTemporary, token.GetId, func(t token) bool { return t.Origin.GetEndsWith() != "" }),
			partialIndex(indexExport, token.GetId, func(t token) bool { return clitoken.IsWatch(t.Label, t.Rules) }),
		},
		tableRequests: {
			fullIndex(indexID, func(r *request) string { return r.id }),
			fullIndex(indexRevision, func(r *request) string { return idKey(r.result.Revision) }),
		},
		tableAudit: {
			fullIndex(indexID, func(r *audit.Record) string { return idKey(r.Revision) }),
			multiIndex(indexSubject, subjectKeys),
		},
		tableRevoked: {
			fullIndex(indexID, func(r *revoked) string { return string(r.hash) }),
			fullIndex(indexRevision, func(r *revoked) string { return idKey(r.revision) + string(r.hash) }),
		},
		tableCluster:   {fullIndex(indexID, func(*atollpb.ClusterInfo) string { return singletonKey })},
		tableAuthority: {fullIndex(indexID, func(*atollpb.CertificateAuthority) string { return singletonKey })},
		tableSessions:  {fullIndex(indexID, (*atollpb.SignInSession).GetId)},
		tableNodes:     {fullIndex(indexID, (*atollpb.Node).GetId)},
		tableGroups:    {fullIndex(indexID, func(g *atollpb.Group) string { return idKey(uint64(g.Id)) })},
		tableNames:     {fullIndex(indexID, func(c *NameChange) string { return idKey(c.sequence) })},
		tableInvites:   {fullIndex(indexID, (*atollpb.Invite).GetId)},
		tableKeys:      {fullIndex(indexID, (*atollpb.NodeKey).GetNodeId)},
	})
}

func isActive(n *atollpb.Namespace) bool {
	return n.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE
}

func isTombstone(n *atollpb.Namespace) bool {
	return n.State == atollpb.NamespaceState_NAMESPACE_STATE_DELETED
}

func inGrace(n *atollpb.Namespace) bool {
	return n.State == atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE
}
