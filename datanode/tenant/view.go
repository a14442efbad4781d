package tenant

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"iter"
	"maps"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

var (
	// ErrWrongPass means that authentication failed. It deliberately doesn't say whether the name or the secret was
	// wrong.
	ErrWrongPass = errors.New("the namespace name or the token is invalid")
	// ErrSuspended means that the token is valid but its namespace is suspended.
	ErrSuspended = errors.New("the namespace is suspended")
)

// View is the metadata at one revision. It is immutable and safe for concurrent use. Callers must not modify the
// records that it returns.
type View struct {
	revision uint64
	cluster  *atollpb.ClusterInfo
	byID     index[Namespace]       // Includes tombstones.
	byName   index[Namespace]       // Excludes tombstones and namespaces in their grace period.
	deleted  index[Namespace]       // Only tombstones, by ID.
	shards   index[placement.Shard] // By ID, without root shards.
	tokens   index[Token]           // By ID.
	byHash   index[Token]           // By the hash of the secret.
	byOwner  index[Token]           // By namespace, and then in the order of creation.
	nodes    map[string]*atollpb.Node
	groups   map[uint32]*atollpb.Group
}

// Revision returns the revision of the last change in the view.
func (v *View) Revision() uint64 { return v.revision }

// Cluster returns the cluster-wide settings.
func (v *View) Cluster() *atollpb.ClusterInfo { return v.cluster }

// FormatVersion returns the cluster's data format version, which is at least 1. Every node can read this format, so any node
// may write it. The version only increases, except that restoring the metadata from an older backup lowers it for a
// while. Data in the newer format stays readable during that time.
func (v *View) FormatVersion() uint64 { return max(v.cluster.GetFormatVersion(), 1) }

// Node returns the node of that id, or nil.
func (v *View) Node(id string) *atollpb.Node { return v.nodes[id] }

// Nodes yields every registered node, in no order.
func (v *View) Nodes() iter.Seq[*atollpb.Node] { return maps.Values(v.nodes) }

// Group returns the group of that id, or nil.
func (v *View) Group(id uint32) *atollpb.Group { return v.groups[id] }

// Groups yields every group, in no order.
func (v *View) Groups() iter.Seq[*atollpb.Group] { return maps.Values(v.groups) }

// GroupOf returns the group that owns a namespace, or nil if no group exists yet. For an unknown namespace it returns
// the first group.
func (v *View) GroupOf(namespace uint64) *atollpb.Group {
	if n := v.Namespace(namespace); n != nil {
		return v.groups[n.OwnerGroupID()]
	}
	return v.groups[placement.FirstGroup]
}

// GroupID returns the id of g. For a nil g, as on a node that has not joined yet, it returns the id of the first group.
func GroupID(g *atollpb.Group) uint32 { return max(g.GetId(), placement.FirstGroup) }

// Namespace returns the namespace or tombstone with that ID, or nil. Nil means that the ID is unknown to this view, and
// must not be taken to mean that the namespace was deleted.
func (v *View) Namespace(id uint64) *Namespace {
	return v.byID.find(func(n *Namespace) int { return cmp.Compare(n.ID, id) })
}

// NamespaceByName returns the namespace that currently has that name, or nil.
func (v *View) NamespaceByName(name string) *Namespace {
	return v.byName.find(func(n *Namespace) int { return strings.Compare(n.Name, name) })
}

// DefaultNamespace returns the default namespace, or nil.
func (v *View) DefaultNamespace() *Namespace { return v.Namespace(v.cluster.GetDefaultNamespaceId()) }

// Namespaces yields the namespaces that are neither deleted nor in their grace period, ordered by name.
func (v *View) Namespaces() iter.Seq[*Namespace] { return v.byName.all() }

// AllNamespaces yields every namespace, tombstones too, in the order of their ids.
func (v *View) AllNamespaces() iter.Seq[*Namespace] { return v.byID.all() }

// NamespaceIDs returns the ids of all namespaces, tombstones too, in ascending order. v may be nil.
func (v *View) NamespaceIDs() (ids []uint64) {
	if v == nil {
		return nil
	}
	for n := range v.AllNamespaces() {
		ids = append(ids, n.ID)
	}
	return ids
}

// NamespacesAfter yields the namespaces with a greater ID, ordered by ID. It skips tombstones.
func (v *View) NamespacesAfter(id uint64) iter.Seq[*Namespace] {
	return func(yield func(*Namespace) bool) {
		for n := range v.byID.from(func(n *Namespace) int { return cmp.Compare(n.ID, id+1) }) {
			if !n.Deleted() && !yield(n) {
				return
			}
		}
	}
}

// DifferingNamespaces yields the records that only one of two views has, so both records of a namespace that has changed. It
// doesn't visit the parts that the views share. A view that was received in full shares nothing with older ones.
func (v *View) DifferingNamespaces(other *View) iter.Seq[*Namespace] {
	return differences(v.byID, other.byID, compareID)
}

// Tombstones yields the deleted namespaces in the order of their ids.
func (v *View) Tombstones() iter.Seq[*Namespace] { return v.deleted.all() }

// SameTombstones reports in constant time whether both views have the same deleted namespaces. It may return false for
// equal sets, but never true for different sets.
func (v *View) SameTombstones(other *View) bool {
	return other != nil && v.deleted.sharesStorage(other.deleted)
}

// NamespaceCount returns the number of namespaces that Namespaces yields.
func (v *View) NamespaceCount() int { return v.byName.len }

// Token returns the token of that id, or nil.
func (v *View) Token(id string) *Token {
	return v.tokens.find(func(t *Token) int { return strings.Compare(t.ID, id) })
}

// Tokens yields a namespace's tokens in the order of their creation.
func (v *View) Tokens(namespaceID uint64) iter.Seq[*Token] {
	return func(yield func(*Token) bool) {
		for t := range v.byOwner.from(func(t *Token) int {
			if t.NamespaceID >= namespaceID {
				return 1
			}
			return -1
		}) {
			if t.NamespaceID != namespaceID || !yield(t) {
				return
			}
		}
	}
}

// HashSecret returns the hash by which a token is looked up: the HMAC-SHA-256 of its secret under the cluster's token
// key.
func (v *View) HashSecret(secret []byte) []byte {
	mac := hmac.New(sha256.New, v.cluster.GetTokenKey())
	mac.Write(secret)
	return mac.Sum(nil)
}

// TokenBySecret returns the token with that secret, or nil. The token may have expired.
//
// The lookup needn't run in constant time: an attacker without the token key doesn't know the hash of a guess, and so
// learns nothing from where the search ended.
func (v *View) TokenBySecret(secret []byte) *Token {
	want := v.HashSecret(secret)
	return v.byHash.find(func(t *Token) int { return bytes.Compare(t.hash[:], want) })
}

// Authenticate returns the grant of the token with that secret at nowMS, in Unix milliseconds. name must be empty,
// "default", the token's user name, or the name of its namespace. The error is ErrSuspended for a valid non-admin token
// of a suspended namespace, and ErrWrongPass for every other failure.
//
// The name is only compared after the token is found, so an unknown name and a wrong token both cost one HMAC and one
// search.
func (v *View) Authenticate(name string, secret []byte, nowMS int64) (Grant, error) {
	token := v.TokenBySecret(secret)
	if token == nil {
		return Grant{}, ErrWrongPass
	}
	ns := v.Namespace(token.NamespaceID)
	if ns == nil || !ns.Active() {
		return Grant{}, ErrWrongPass
	}
	nameMatches := name == "" || name == "default" || name == ns.Name || name == token.User
	if !nameMatches {
		return Grant{}, ErrWrongPass
	}
	grant := v.grantForToken(token)
	if grant.Expired(nowMS) || !grant.MayOpenSession() {
		return Grant{}, ErrWrongPass
	}
	if !admits(ns, grant) {
		return Grant{}, ErrSuspended
	}
	return grant, nil
}

// admits reports whether an active namespace accepts sessions with the grant. A suspended namespace accepts admins:
// their tokens belong to the default namespace, and they must be able to lift its suspension.
func admits(ns *Namespace, g Grant) bool { return !ns.Suspended || g.IsAdmin() }

// AnonymousGrant returns the grant of a client without a token, which is read-write access to the default namespace. ok is
// false if the cluster requires a token, or the default namespace is missing or suspended.
func (v *View) AnonymousGrant() (g Grant, ok bool) {
	ns := v.DefaultNamespace()
	if ns == nil || !ns.AcceptsSessions() || v.cluster.GetRequireToken() {
		return Grant{}, false
	}
	return Grant{NamespaceID: ns.ID, Role: atollpb.Role_ROLE_READ_WRITE}, true
}

// TokenGrant returns the grant of the token with that ID, for a command that another node has forwarded. ok is false if
// the token is unknown, has expired, or can't open a session in its namespace.
func (v *View) TokenGrant(id string, nowMS int64) (grant Grant, ok bool) {
	token := v.Token(id)
	if token == nil {
		return Grant{}, false
	}
	ns := v.Namespace(token.NamespaceID)
	grant = v.grantForToken(token)
	if ns == nil || !ns.Active() || !admits(ns, grant) {
		return Grant{}, false
	}
	return grant, !grant.Expired(nowMS) && grant.MayOpenSession()
}

// RenewGrant checks an earlier grant against this view at nowMS, and returns the updated grant. ok is false if the token was
// revoked, has expired or has a new secret, or if its namespace is deleted or suspended. The session must then be
// closed.
func (v *View) RenewGrant(g Grant, nowMS int64) (renewed Grant, ok bool) {
	if g.IsAnonymous() {
		renewed, ok = v.AnonymousGrant()
		return renewed, ok && renewed.NamespaceID == g.NamespaceID
	}
	renewed, ok = v.TokenGrant(g.TokenID, nowMS)
	if !ok || renewed.NamespaceID != g.NamespaceID || renewed.hash != g.hash {
		return Grant{}, false
	}
	return renewed, true
}

func (v *View) grantForToken(t *Token) Grant {
	g := Grant{NamespaceID: t.NamespaceID, TokenID: t.ID, User: t.User, Role: t.Role, Rules: t.Rules(), ExpiresMS: t.ExpiresMS, hash: t.hash}
	g.Exempt = t.Exempt && !g.MayWrite()
	if g.Role == atollpb.Role_ROLE_ADMIN && t.NamespaceID != v.cluster.GetDefaultNamespaceId() {
		g.Role = atollpb.Role_ROLE_READ_ONLY // Admin tokens exist only in the default namespace.
	}
	return g
}
