package raftfsm

import (
	"cmp"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// RevokedMax is the number of revoked token hashes that are remembered. Beyond it, the oldest is dropped.
const RevokedMax = 30_000

// revoked remembers the hash of a removed token. It prevents another namespace from reusing the secret, which would
// give the secret's former holders access to that namespace.
type revoked struct {
	hash      []byte
	revision  uint64 // when the token was removed
	namespace uint64
	name      string // the namespace's name
	deleted   bool   // removed by the deletion of its namespace, not revoked individually
	// origin is nil if the token was removed before format version 5. Its parent and ends_with are not stored.
	origin *atollpb.TokenOrigin
}

func (r *revoked) encodeOrDecode(f *fields) {
	f.bytes(&r.hash)
	f.u64(&r.revision)
	f.u64(&r.namespace)
	f.str(&r.name)
	// The remaining fields are optional, and are written only when needed.
	unread := func() bool { return f.reading && len(f.buf) > 0 }
	if r.deleted || r.origin != nil || unread() {
		f.boolean(&r.deleted)
	}
	if unread() {
		r.origin = &atollpb.TokenOrigin{}
	}
	if r.origin != nil {
		f.str(&r.origin.Person)
		f.str(&r.origin.Subject)
		f.boolean(&r.origin.Incomplete)
	}
}

// recordRevokedHash stores the hash of a removed token, and drops the oldest hash if the table is full. Clusters of
// format version 1 don't have this table.
func (t *txn) recordRevokedHash(token *atollpb.Token, deleted bool) {
	if !feature.RevokedTokens.EnabledAt(t.Format()) {
		return
	}
	r := &revoked{token.Hash, t.index, token.NamespaceId, t.Namespace(token.NamespaceId).GetName(), deleted, nil}
	if feature.PersonRecords.EnabledAt(t.Format()) {
		r.origin = cmp.Or(inheritOrigin(t.originOf(token), ""), &atollpb.TokenOrigin{})
	}
	t.revoked = t.insertBounded(tableRevoked, indexRevision, r, t.revoked, RevokedMax)
}

// checkTokenRestorable checks that a token may be restored from its hash. It refuses a token that is remembered as individually
// revoked, and a token that still exists, even if it has expired.
func (t *txn) checkTokenRestorable(n NewToken) *Error {
	if r := first[*revoked](t.reader, tableRevoked, indexID, string(n.Hash)); r != nil && !r.deleted {
		return refuse(CodePrecondition, "hash", "token %q was revoked, and can't be recreated from its hash", n.ID)
	}
	if old := t.TokenByHash(n.Hash); old != nil { // createToken would replace an expired token
		return refuse(CodeTokenExists, "hash", "the token already exists as %q", old.Id)
	}
	return nil
}

// reclaimRevokedHash reports whether the namespace may use a secret with this hash, and if so removes the hash from the table of
// revoked tokens. A revoked secret may be reused by the namespace that had it. If that namespace was deleted, a new
// namespace of the same name may reuse the secret, because it counts as a deliberate re-creation.
func (t *txn) reclaimRevokedHash(hash []byte, namespace *atollpb.Namespace) bool {
	r := first[*revoked](t.reader, tableRevoked, indexID, string(hash))
	if r == nil {
		return true
	}
	before := t.Namespace(r.namespace)
	gone := before == nil || !isActive(before)
	if r.namespace != namespace.Id && !(gone && r.name == namespace.Name) {
		return false
	}
	t.delete(tableRevoked, r)
	t.revoked--
	return true
}
