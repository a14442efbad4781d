package raftfsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"iter"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The bounds of invitations.
const (
	InvitesMax      = 1000 // unexpired invitations at one time
	InviteUsesMax   = 100
	inviteLifeMsMax = 365 * 24 * 3600 * 1000 // longest validity of an invitation

	authorityBytesMax = 16 << 10 // size limit of an authority's certificate, key or endorsement

	// removedMs is the least time for which the key of a removed node is remembered. It exceeds the lifetime of a certificate.
	removedMs = 92 * 24 * 3600 * 1000
	// removedKeysKept is how many keys of removed nodes are remembered at any age, since format version 5. A proposer's clock may be
	// far ahead, and a node whose key is forgotten can return with its certificate.
	removedKeysKept = 1000
)

// SetAuthority stores the certificate authority that signs the nodes' certificates. It is refused if the cluster
// already has an authority.
type SetAuthority struct {
	Cert []byte // DER
	Key  []byte // PKCS #8
}

func (c *SetAuthority) encodeOrDecode(f *fields) {
	f.bytes(&c.Cert)
	f.bytes(&c.Key)
}

func (c *SetAuthority) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	switch {
	case cluster == nil:
		return Result{}, notInitialised()
	case t.Authority() != nil:
		return Result{}, refuse(CodePrecondition, "", "the cluster has a certificate authority already")
	}
	if err := cmp.Or(validateDER("cert", c.Cert), validateDER("key", c.Key)); err != nil {
		return Result{}, err
	}
	a := &atollpb.CertificateAuthority{Cert: c.Cert, Key: c.Key, CreatedMs: t.timeMs}
	t.auditChange("authority", cluster.ClusterId, nil, a)
	t.insert(tableAuthority, a)
	return t.result(), nil
}

// CreateInvite creates an invitation for nodes to join the cluster, and deletes the expired invitations.
type CreateInvite struct {
	ID        string
	Hash      []byte // SHA-256 of its secret
	Roles     []atollpb.NodeRole
	ExpiresMs int64
	UsesMax   uint64
	// If set, only the node with this id may use the invitation, and it may replace an enrolled node of that id. If
	// empty, any new node may use it.
	NodeID string
	Group  uint32 // The group that a data node must join, or 0. Added in version 2 of the command.
}

func (c *CreateInvite) encodeOrDecode(f *fields) {
	f.str(&c.ID)
	f.bytes(&c.Hash)
	list(f, &c.Roles, func(r *atollpb.NodeRole) { enum(f, r) })
	f.i64(&c.ExpiresMs)
	f.u64(&c.UsesMax)
	f.str(&c.NodeID)
	if f.version >= 2 {
		enum(f, &c.Group)
	}
}

func (c *CreateInvite) validate(t *txn) *Error {
	if err := validateID("id", c.ID); err != nil {
		return err
	}
	if len(c.Hash) != sha256.Size {
		return refuse(CodeInvalid, "hash", "hash must be %d bytes long", sha256.Size)
	}
	if err := validateRoles(c.Roles); err != nil {
		return err
	}
	if c.NodeID != "" {
		if err := validateID("node_id", c.NodeID); err != nil {
			return err
		}
	}
	switch {
	case c.UsesMax < 1 || c.UsesMax > InviteUsesMax:
		return refuse(CodeInvalid, "uses", "uses is %d: it takes 1 to %d", c.UsesMax, InviteUsesMax)
	case c.NodeID != "" && c.UsesMax != 1:
		return refuse(CodeInvalid, "uses", "uses is %d: an invitation of one node takes 1", c.UsesMax)
	case c.ExpiresMs <= t.timeMs:
		return refuse(CodeInvalid, "expires_at", "expires_at is not in the future")
	case c.ExpiresMs > t.timeMs+inviteLifeMsMax:
		return refuse(CodeInvalid, "expires_at", "expires_at is more than a year from now")
	case c.Group == 0:
		return nil
	case !slices.Contains(c.Roles, atollpb.NodeRole_NODE_ROLE_DATA):
		return refuse(CodeInvalid, "group", "group can be set only for data nodes, but the invitation's role is meta")
	case t.Group(c.Group) == nil:
		return refuse(CodePrecondition, "group", "group %d doesn't exist", c.Group)
	}
	return otherGroup(t.GroupOfNode(c.NodeID), c.NodeID, c.Group)
}

func (c *CreateInvite) apply(t *txn) (Result, *Error) {
	if t.Authority() == nil {
		return Result{}, refuse(CodePrecondition, "", "the cluster has no certificate authority yet: try again")
	}
	if err := c.validate(t); err != nil {
		return Result{}, err
	}
	if t.Invite(c.ID) != nil {
		return Result{}, refuse(CodeTokenExists, "id", "invitation %q already exists", c.ID)
	}
	open := 0
	for _, i := range slices.Collect(t.Invites()) {
		if i.ExpiresMs > t.timeMs {
			open++
			continue
		}
		t.removeInvite(i)
	}
	if open >= InvitesMax {
		return Result{}, refuse(CodePrecondition, "", "the cluster has %d invitations, which is the maximum: delete some (atoll node uninvite)", open)
	}
	t.putInvite(&atollpb.Invite{
		Id: c.ID, Hash: c.Hash, Roles: c.Roles, CreatedMs: t.timeMs, ExpiresMs: c.ExpiresMs, UsesMax: uint32(c.UsesMax), NodeId: c.NodeID,
		GroupId: c.Group, Origin: t.creator,
	})
	result := t.result()
	result.TokenIDs = []string{c.ID}
	return result, nil
}

// DeleteInvite revokes an invitation. Nodes that have already used it stay enrolled.
type DeleteInvite struct {
	ID string
}

func (c *DeleteInvite) encodeOrDecode(f *fields) { f.str(&c.ID) }

func (c *DeleteInvite) apply(t *txn) (Result, *Error) {
	i := t.Invite(c.ID)
	if i == nil {
		return Result{}, refuse(CodeNotFound, "id", "invite %q was not found", c.ID)
	}
	t.removeInvite(i)
	return t.result(), nil
}

// UseInvite redeems an invitation, and registers the joining node's public key. The response may get lost, so the node
// may repeat the command with the same key for as long as that key is registered.
type UseInvite struct {
	ID        string
	Hash      []byte // SHA-256 of the secret that the node knows
	NodeID    string
	KeySHA256 []byte
	Roles     []atollpb.NodeRole // the roles that the node requests
}

func (c *UseInvite) encodeOrDecode(f *fields) {
	f.str(&c.ID)
	f.bytes(&c.Hash)
	f.str(&c.NodeID)
	f.bytes(&c.KeySHA256)
	list(f, &c.Roles, func(r *atollpb.NodeRole) { enum(f, r) })
}

// Check returns the error with which the command would be refused in state s, or nil. It lets the proposer keep invalid
// requests from unauthenticated callers out of the Raft log.
func (c *UseInvite) Check(s *State, timeMs int64) *Error {
	_, _, err := c.check(s.reader, timeMs)
	return err
}

// check returns the invitation, and whether this key has used it before.
func (c *UseInvite) check(r reader, timeMs int64) (i *atollpb.Invite, used bool, err *Error) {
	if err := validateKey(c.NodeID, c.KeySHA256, c.Roles); err != nil {
		return nil, false, err.withReason(RefusedMalformed)
	}
	i = r.Invite(c.ID)
	switch {
	// An unknown id and a wrong secret give the same error, so that callers can't probe for ids.
	case i == nil || subtle.ConstantTimeCompare(i.Hash, c.Hash) != 1:
		return nil, false, refuse(CodeForbidden, "join_token", "the join token is unknown: it was deleted, or has expired, or is wrong").withReason(RefusedUnknown)
	case i.ExpiresMs <= timeMs:
		return nil, false, refuse(CodeForbidden, "join_token", "the join token has expired: create a new one (atoll node invite)").withReason(RefusedExpired)
	case i.NodeId != "" && i.NodeId != c.NodeID:
		return nil, false, refuse(CodeForbidden, "node_id", "the join token is for node %q, not for %q", i.NodeId, c.NodeID).withReason(RefusedOtherNode)
	}
	for _, r := range c.Roles {
		if !slices.Contains(i.Roles, r) {
			return nil, false, refuse(CodeForbidden, "roles", "the join token is not for a node with the role %s: create a new one (atoll node invite --role)", roleName(r)).withReason(RefusedOtherRole)
		}
	}
	old := r.NodeKey(c.NodeID)
	used = slices.ContainsFunc(i.UsedBy, func(k []byte) bool { return bytes.Equal(k, c.KeySHA256) })
	// A second use by the same key is accepted only as a retry of the first. It must not enrol a second node, add a
	// role, or bring back a node that has been removed since.
	again := used && len(old.GetRoles()) > 0 && bytes.Equal(old.KeySha256, c.KeySHA256) && enrolledFor(old, c.Roles)
	if used && !again || !used && i.Uses >= i.UsesMax {
		return nil, false, refuse(CodeForbidden, "join_token", "the join token has already been used: create a new one (atoll node invite)").withReason(RefusedUsed)
	}
	if len(old.GetRoles()) > 0 && i.NodeId == "" && !bytes.Equal(old.KeySha256, c.KeySHA256) {
		return nil, false, refuse(CodeForbidden, "node_id",
			"node id %q is enrolled with another key: choose another --node-id, or replace that node by using an invitation for its id "+
				"(atoll node invite --for %s)", c.NodeID, c.NodeID).withReason(RefusedIDTaken)
	}
	return i, used, nil
}

// enrolledFor reports whether a node's key has all of the roles.
func enrolledFor(k *atollpb.NodeKey, roles []atollpb.NodeRole) bool {
	return !slices.ContainsFunc(roles, func(r atollpb.NodeRole) bool { return !slices.Contains(k.GetRoles(), r) })
}

func (c *UseInvite) apply(t *txn) (Result, *Error) {
	i, used, err := c.check(t.reader, t.timeMs)
	if err != nil {
		return Result{}, err
	}
	if !used {
		i = clone(i)
		i.Uses++
		i.UsedBy = append(i.UsedBy, c.KeySHA256)
		t.putInvite(i)
	}
	t.bindNodeKey(c.NodeID, c.KeySHA256, c.Roles, i)
	return t.result(), nil
}

// EnrollNode enrols a node without an invitation. A metadata node, which holds the authority's key, proposes it for
// itself or for a node that presented one of the cluster's certificates.
type EnrollNode struct {
	NodeID    string
	KeySHA256 []byte
	Roles     []atollpb.NodeRole
}

func (c *EnrollNode) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	f.bytes(&c.KeySHA256)
	list(f, &c.Roles, func(r *atollpb.NodeRole) { enum(f, r) })
}

func (c *EnrollNode) apply(t *txn) (Result, *Error) {
	if err := validateKey(c.NodeID, c.KeySHA256, c.Roles); err != nil {
		return Result{}, err
	}
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	t.bindNodeKey(c.NodeID, c.KeySHA256, c.Roles, nil)
	return t.result(), nil
}

// bindNodeKey binds a key to a node id. If the node already has this key, the roles are added to its existing roles. invite
// may be nil.
func (t *txn) bindNodeKey(nodeID string, key []byte, roles []atollpb.NodeRole, invite *atollpb.Invite) {
	old := t.NodeKey(nodeID)
	sameKey := old != nil && bytes.Equal(old.KeySha256, key)
	if sameKey {
		roles = append(slices.Clone(roles), old.Roles...)
	}
	slices.Sort(roles)
	roles = slices.Compact(roles)
	if sameKey && slices.Equal(old.Roles, roles) {
		return
	}
	k := &atollpb.NodeKey{NodeId: nodeID, KeySha256: key, Roles: roles, EnrolledMs: t.timeMs, InviteId: invite.GetId(), GroupId: invite.GetGroupId()}
	if sameKey {
		k.AuthoritySha256 = old.AuthoritySha256
		k.GroupId = cmp.Or(k.GroupId, old.GroupId)
	}
	t.auditChange("node_key", nodeID, old, k)
	t.insert(tableKeys, k)
	if node := t.Node(nodeID); node != nil && !bytes.Equal(node.KeySha256, key) {
		node = clone(node)
		node.KeySha256 = key
		t.putNode(node)
	}
}

// revokeDataRole removes the data role from a node's public key, and reports whether the key had that role. A key without roles
// stays in the table, because a certificate for it may still be valid.
func (t *txn) revokeDataRole(nodeID string) bool {
	old := t.NodeKey(nodeID)
	if old == nil || !slices.Contains(old.Roles, atollpb.NodeRole_NODE_ROLE_DATA) {
		return false
	}
	left := clone(old)
	left.GroupId = 0
	left.Roles = slices.DeleteFunc(left.Roles, func(r atollpb.NodeRole) bool { return r == atollpb.NodeRole_NODE_ROLE_DATA })
	if len(left.Roles) == 0 {
		left.EnrolledMs = t.timeMs
	}
	t.auditChange("node_key", nodeID, old, left)
	t.insert(tableKeys, left)
	t.pruneRemovedKeys()
	return true
}

func (t *txn) pruneRemovedKeys() {
	removed := slices.DeleteFunc(slices.Collect(t.NodeKeys()), func(k *atollpb.NodeKey) bool { return len(k.Roles) > 0 })
	if feature.RemovedKeys.EnabledAt(t.Format()) {
		slices.SortStableFunc(removed, func(a, b *atollpb.NodeKey) int { return cmp.Compare(a.EnrolledMs, b.EnrolledMs) })
		removed = removed[:max(0, len(removed)-removedKeysKept)]
	}
	for _, k := range removed {
		if k.EnrolledMs+removedMs < t.timeMs {
			t.auditChange("node_key", k.NodeId, k, nil)
			t.delete(tableKeys, k)
		}
	}
}

func (t *txn) putInvite(i *atollpb.Invite) {
	t.auditChange("invite", i.Id, t.Invite(i.Id), i)
	t.insert(tableInvites, i)
}

func (t *txn) removeInvite(i *atollpb.Invite) {
	t.auditChange("invite", i.Id, i, nil)
	t.delete(tableInvites, i)
}

func validateKey(nodeID string, key []byte, roles []atollpb.NodeRole) *Error {
	if err := validateID("node_id", nodeID); err != nil {
		return err
	}
	if len(key) != sha256.Size {
		return refuse(CodeInvalid, "key_sha256", "key_sha256 must be %d bytes long", sha256.Size)
	}
	return validateRoles(roles)
}

func validateRoles(roles []atollpb.NodeRole) *Error {
	bad := len(roles) == 0 || len(roles) > 2 || len(roles) == 2 && roles[0] == roles[1]
	for _, r := range roles {
		bad = bad || r != atollpb.NodeRole_NODE_ROLE_META && r != atollpb.NodeRole_NODE_ROLE_DATA
	}
	if bad {
		return refuse(CodeInvalid, "roles", "roles takes meta, data or both")
	}
	return nil
}

func roleName(r atollpb.NodeRole) string {
	if r == atollpb.NodeRole_NODE_ROLE_META {
		return "meta"
	}
	return "data"
}

// Authority returns the cluster's certificate authority with its key, or nil.
func (r reader) Authority() *atollpb.CertificateAuthority {
	return first[*atollpb.CertificateAuthority](r, tableAuthority, indexID, singletonKey)
}

// Invite returns the invitation with this id, or nil. The invitation may have expired.
func (r reader) Invite(id string) *atollpb.Invite {
	return first[*atollpb.Invite](r, tableInvites, indexID, id)
}

// Invites iterates over the invitations by id, expired ones included.
func (r reader) Invites() iter.Seq[*atollpb.Invite] {
	return all[*atollpb.Invite](r, tableInvites, indexID)
}

// NodeKey returns the public key hash and the roles that are registered for a node, or nil.
func (r reader) NodeKey(nodeID string) *atollpb.NodeKey {
	return first[*atollpb.NodeKey](r, tableKeys, indexID, nodeID)
}

// NodeKeys iterates over the registered public keys of all nodes, ordered by node id.
func (r reader) NodeKeys() iter.Seq[*atollpb.NodeKey] {
	return all[*atollpb.NodeKey](r, tableKeys, indexID)
}
