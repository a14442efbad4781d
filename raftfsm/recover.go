package raftfsm

import (
	"bytes"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

// Recovery describes how the service continues after a witness has shown that it has lost changes.
type Recovery struct {
	// View has all records of the branch that is continued, in one frame. Recover takes ownership of them.
	View *atollpb.ViewFrame
	// ForkRevision is the last revision that the service's state has in common with that branch.
	ForkRevision uint64
	Revision     uint64   // At which the new lineage begins. It must be above the revisions of all branches.
	HistoryID    string   // The id of the new lineage.
	Partial      bool     // A node that could not be asked may have later revisions of that branch.
	Revoke       []string // The ids of the view's tokens that another branch has revoked.
	GraceUntilMs int64    // Deleted namespaces can be undeleted at least until this time, in Unix milliseconds.
	// Promotion means that the view names a new active region, whose metadata nodes begin a new Raft log with the result.
	Promotion bool
	// KeepsRegion means that a promotion only recovers the region that is active already. It is audited as a recovery.
	KeepsRegion bool

	// For the audit log.
	TimeMs        int64
	Actor, Source string
	Notes         []string
}

// Recover returns a state that begins a new lineage with the records of a view. What views don't carry, such as the
// certificate authority and the audit log, stays as it is in s. s is not changed.
//
// A view can be far larger than a command, so the result must be installed as a Raft snapshot.
func (s *State) Recover(r Recovery) *State {
	t := s.beginTxn(r.Revision, r.TimeMs)
	t.before = r.View.Revision
	for _, note := range r.Notes[:min(len(r.Notes), AuditChangesMax)] {
		t.details = append(t.details, audit.FieldChange{Record: "cluster", ID: s.Cluster().ClusterId, Field: "recovery", After: note})
	}
	t.recoverRevokedHashes(r)
	t.recoverNodeKeys(r)
	replaceAll(t, tableNamespaces, r.View.Namespaces)
	replaceAll(t, tableTokens, r.View.Tokens)
	replaceAll(t, tableNodes, r.View.Nodes)
	replaceAll(t, tableGroups, r.View.Groups)
	t.counts = countNamespaces(t.reader)
	// These tables refer to the ids and revisions of the service's own branch, or the other branch may have ended their rows.
	replaceAll[*atollpb.Invite](t, tableInvites, nil)
	continuesOwnState := r.ForkRevision == s.revision && r.View.Revision == s.revision
	if !r.Promotion || !continuesOwnState {
		replaceAll[*request](t, tableRequests, nil)
		replaceAll(t, tableNames, []*NameChange{{AtMs: r.TimeMs}})
	}
	t.endAllSessions()
	t.recoverCluster(r)
	for _, id := range r.Revoke {
		if token := t.Token(id); token != nil {
			t.removeToken(token)
		}
	}
	t.endTemporaryTokens()
	t.extendGracePeriods(r.GraceUntilMs)
	t.cancelAllMoves("the metadata was recovered from another node")
	command := recoverMetadata{promotion: r.Promotion && !r.KeepsRegion}
	audits := t.appendAuditRecord(s.audits, &Proposal{Command: command, TimeMs: r.TimeMs, Actor: r.Actor, Source: r.Source})
	return &State{reader: t.commit(), revision: r.Revision, applied: r.Revision, audits: audits, revoked: t.revoked, counts: t.counts}
}

// recoverMetadata names a recovery in the audit log. It is never encoded or applied.
type recoverMetadata struct {
	Command
	promotion bool
}

func (c recoverMetadata) action() string {
	if c.promotion {
		return "promote-region"
	}
	return "recover-metadata"
}

// replaceAll replaces the rows of a table, without an entry in the audit log.
func replaceAll[T any](t *txn, table string, rows []T) {
	for _, old := range slices.Collect(all[T](t.reader, table, indexID)) {
		t.delete(table, old)
	}
	for _, row := range rows {
		t.insert(table, row)
	}
}

// recoverRevokedHashes remembers the tokens that the view's branch has revoked, and forgets the revocations of secrets that it uses.
func (t *txn) recoverRevokedHashes(r Recovery) {
	inUse := map[string]bool{}
	for _, token := range r.View.Tokens {
		inUse[string(token.Hash)] = true
		if old := first[*revoked](t.reader, tableRevoked, indexID, string(token.Hash)); old != nil {
			t.delete(tableRevoked, old)
			t.revoked--
		}
	}
	for _, token := range slices.Collect(t.AllTokens()) {
		if !inUse[string(token.Hash)] && token.ModifiedRevision <= r.ForkRevision {
			t.recordRevokedHash(token, false)
		}
	}
}

// IsRevokedSince reports whether a token with this hash is remembered as removed after a revision.
func (r reader) IsRevokedSince(hash []byte, revision uint64) bool {
	old := first[*revoked](r, tableRevoked, indexID, string(hash))
	return old != nil && old.revision > revision
}

// recoverNodeKeys admits the data nodes that the view's branch has enrolled, and locks out those that it has removed.
func (t *txn) recoverNodeKeys(r Recovery) {
	listed := map[string]bool{}
	for _, node := range r.View.Nodes {
		listed[node.Id] = true
		old := t.NodeKey(node.Id)
		if len(node.KeySha256) == 0 || bytes.Equal(old.GetKeySha256(), node.KeySha256) {
			continue
		}
		key := &atollpb.NodeKey{NodeId: node.Id, KeySha256: node.KeySha256, Roles: slices.Clone(old.GetRoles()), EnrolledMs: node.RegisteredMs}
		if !slices.Contains(key.Roles, atollpb.NodeRole_NODE_ROLE_DATA) {
			key.Roles = append(key.Roles, atollpb.NodeRole_NODE_ROLE_DATA)
		}
		t.insert(tableKeys, key)
	}
	for _, node := range slices.Collect(t.Nodes()) {
		if !listed[node.Id] {
			t.revokeDataRole(node.Id)
		}
	}
}

// recoverCluster stores the view's settings, with the service's own metadata nodes and authorities.
func (t *txn) recoverCluster(r Recovery) {
	own, cluster := t.Cluster(), r.View.Cluster
	cluster.MetadataHistoryId = r.HistoryID
	cluster.MetadataNodes = own.MetadataNodes
	cluster.Authorities = own.Authorities
	cluster.FormatVersion = max(cluster.FormatVersion, own.FormatVersion)
	cluster.LastGroupId = max(cluster.LastGroupId, own.LastGroupId)
	cause := lineage.Recovery
	if r.Partial {
		cause = lineage.PartialRecovery
	}
	logID := lineage.RaftLogID(own)
	if r.Promotion {
		cause = lineage.Promotion
		logID = r.HistoryID
	}
	t.beginSegment(cluster, cause, []byte(r.HistoryID))
	cluster.Lineage.RaftLogId = logID
	t.putCluster(cluster)
}
