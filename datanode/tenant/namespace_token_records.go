package tenant

import (
	"bytes"
	"cmp"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Namespace is a tenant's record in a view. It is immutable.
type Namespace struct {
	ID               uint64
	Name             string
	State            atollpb.NamespaceState
	Durability       atollpb.Durability
	ModifiedRevision uint64
	CreatedMS        int64 // Unix milliseconds
	ModifiedMS       int64
	DeletedRevision  uint64   // The revision that deleted the namespace, or 0.
	PurgedBy         []string // The nodes that have erased the deleted namespace's rows, each as "node id/incarnation".
	Limits           *Limits  // Nil if there are no limits.
	Suspended        bool     // New sessions are refused, and existing ones are closed.
	ReadOnly         bool     // writes are refused
	Notify           keyevent.Classes
	IgnoreSelect     bool // SELECT answers OK and changes nothing
	// Eviction is the eviction policy. With any policy but noeviction, Limits has a hard limit on keys or bytes.
	Eviction atollpb.EvictionPolicy
	// Placement says which group stores the root shard, which holds all keys unless the namespace is Sharded. It is nil for a
	// namespace that has always been in group 1.
	Placement   *atollpb.Placement
	ClusterMode bool // Clients see a Redis Cluster.

	extras *namespaceExtras // Nil for most namespaces.
}

// namespaceExtras holds the rarely set parts of a record, which a data node must store and forward even if it doesn't use
// them.
type namespaceExtras struct {
	labels    []*atollpb.Label
	purgeAtMS int64
	other     *atollpb.Namespace // See OtherSettings.
	// All shards by id, and the active ones by slot. Both are nil if there is only the root shard.
	shards, activeShards []placement.Shard
}

// OtherSettings returns the part of the namespace's record for which Namespace has no fields, so that a new setting needs
// no code here. The result is nil if that part is empty, and its getters then return the defaults. The caller must not
// modify it.
func (n *Namespace) OtherSettings() *atollpb.Namespace {
	if n.extras == nil {
		return nil
	}
	return n.extras.other
}

// OwnerGroupID returns the ID of the group that serves the namespace. If there are several shards, it is the group of
// slot 0, where the sessions of plain clients run.
func (n *Namespace) OwnerGroupID() uint32 { return n.ShardOfSlot(0).Owner() }

// Active reports whether the namespace is in the active state. An active namespace may still be suspended.
func (n *Namespace) Active() bool { return n.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE }

// AcceptsSessions reports whether the namespace accepts sessions.
func (n *Namespace) AcceptsSessions() bool { return n.Active() && !n.Suspended }

// InGracePeriod reports whether the namespace is deleted but can still be undeleted. Its name is free, and its rows are
// retained.
func (n *Namespace) InGracePeriod() bool {
	return n.State == atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE
}

// ownsName reports whether the namespace still owns its name.
func (n *Namespace) ownsName() bool { return !n.Deleted() && !n.InGracePeriod() }

// Deleted reports whether the namespace is permanently deleted. Its record remains as a tombstone.
func (n *Namespace) Deleted() bool { return n.State == atollpb.NamespaceState_NAMESPACE_STATE_DELETED }

// Token is a credential of a namespace, as the view keeps it. It is immutable.
type Token struct {
	ID               string
	NamespaceID      uint64
	Role             atollpb.Role
	Label            string
	ExpiresMS        int64 // Unix milliseconds, or 0 if the token never expires.
	CreatedMS        int64
	ModifiedRevision uint64
	User             string // The name for AUTH name secret, or "".
	Exempt           bool   // See Grant.Exempt.
	hash             [hashBytes]byte
	replacedBy       string               // The id of the token that replaces this token.
	rules            *tokenRules          // Nil for most tokens.
	origin           *atollpb.TokenOrigin // Kept for a cluster that is restored from this view. May be nil.
	firstRevision    uint64               // Kept for a promotion that continues this view.
}

// tokenRules holds a token's rules. They are compiled on first use, and shared by all views that have the token.
type tokenRules struct {
	text     string
	once     sync.Once
	compiled *acl.Rules
	err      error
	errTaken atomic.Bool
}

// Rules returns the rules that narrow the token's role, or nil if it has none. Rules that this release can't parse, for
// example because they name a command of a later release, allow nothing.
func (t *Token) Rules() *acl.Rules {
	r := t.rules
	if r == nil {
		return nil
	}
	r.once.Do(func() {
		r.compiled, r.err = acl.Parse(r.text)
		if r.err != nil {
			r.compiled = new(acl.Rules)
		}
	})
	return r.compiled
}

// TakeRulesError returns the reason why the token's rules don't parse to its first caller, and otherwise nil. t may be nil.
func (t *Token) TakeRulesError() error {
	if t == nil || t.Rules() == nil || t.rules.err == nil || t.rules.errTaken.Swap(true) {
		return nil
	}
	return t.rules.err
}

func compareID(a, b *Namespace) int { return cmp.Compare(a.ID, b.ID) }

func compareName(a, b *Namespace) int { return strings.Compare(a.Name, b.Name) }

// compareToken orders tokens by id.
func compareToken(a, b *Token) int { return strings.Compare(a.ID, b.ID) }

// compareHash orders tokens by the hash of their secret.
func compareHash(a, b *Token) int { return bytes.Compare(a.hash[:], b.hash[:]) }

// compareOwner orders tokens by namespace, and then by creation time.
func compareOwner(a, b *Token) int {
	return cmp.Or(cmp.Compare(a.NamespaceID, b.NamespaceID), cmp.Compare(a.CreatedMS, b.CreatedMS),
		strings.Compare(a.ID, b.ID))
}

// fromNamespace copies a record out of a protobuf message, so that the message can be garbage collected.
func fromNamespace(m *atollpb.Namespace) *Namespace {
	n := &Namespace{
		ID: m.GetId(), Name: m.GetName(), State: m.GetState(), Durability: m.GetDurability(),
		ModifiedRevision: m.GetModifiedRevision(), CreatedMS: m.GetCreatedMs(), ModifiedMS: m.GetModifiedMs(),
		DeletedRevision: m.GetDeletedRevision(), PurgedBy: m.GetPurgedBy(),
		Limits: fromLimits(m.GetLimits()), Suspended: m.GetSuspended(), ReadOnly: m.GetReadOnly(), IgnoreSelect: m.GetIgnoreSelect(),
		Eviction: m.GetEviction(), Placement: m.GetPlacement(), ClusterMode: m.GetClusterMode(),
	}
	n.Notify, _ = keyevent.Parse(m.GetNotifyEvents()) // The metadata service has validated the string.
	if len(m.GetLabels()) > 0 || m.GetPurgeAtMs() != 0 {
		n.extras = &namespaceExtras{labels: m.GetLabels(), purgeAtMS: m.GetPurgeAtMs()}
	}
	if other := remainder(m, n.proto()); other != nil {
		n.extras = cmp.Or(n.extras, &namespaceExtras{})
		n.extras.other = other
	}
	if len(m.GetShards()) > 0 { // Their records are among the other settings.
		n.extras.shards = placement.AllShards(m)
		n.extras.activeShards = placement.ActiveShards(m)
	}
	return n
}

// remainder returns the fields of a record that a partial copy of it lacks, or nil if there are none.
func remainder(record, partial *atollpb.Namespace) *atollpb.Namespace {
	if proto.Size(record) == proto.Size(partial) {
		return nil
	}
	rest := proto.CloneOf(record)
	rest.Limits = nil // The copy omits limits that bound nothing.
	for field := range partial.ProtoReflect().Range {
		rest.ProtoReflect().Clear(field)
	}
	if proto.Size(rest) == 0 {
		return nil
	}
	return rest
}

// Labels returns the namespace's labels, which the caller must not change.
func (n *Namespace) Labels() []*atollpb.Label {
	if n == nil || n.extras == nil {
		return nil
	}
	return n.extras.labels
}

// proto returns the record's wire form.
func (n *Namespace) proto() *atollpb.Namespace {
	m := &atollpb.Namespace{
		Id: n.ID, Name: n.Name, State: n.State, Durability: n.Durability,
		ModifiedRevision: n.ModifiedRevision, CreatedMs: n.CreatedMS, ModifiedMs: n.ModifiedMS,
		DeletedRevision: n.DeletedRevision, PurgedBy: n.PurgedBy,
		Limits: n.Limits.proto(), Suspended: n.Suspended, ReadOnly: n.ReadOnly, NotifyEvents: n.Notify.String(), IgnoreSelect: n.IgnoreSelect,
		Eviction: n.Eviction, Placement: n.Placement, ClusterMode: n.ClusterMode,
	}
	if n.extras != nil {
		m.Labels = n.extras.labels
		m.PurgeAtMs = n.extras.purgeAtMS
		proto.Merge(m, n.extras.other)
	}
	return m
}

// fromToken copies a token record out of a protobuf message. A hash of the wrong length never matches a secret.
func fromToken(m *atollpb.Token) *Token {
	t := &Token{
		ID: m.GetId(), NamespaceID: m.GetNamespaceId(), Role: m.GetRole(),
		Label: m.GetLabel(), ExpiresMS: m.GetExpiresMs(), CreatedMS: m.GetCreatedMs(),
		ModifiedRevision: m.GetModifiedRevision(), replacedBy: m.GetReplacedBy(), User: m.GetUser(), origin: m.GetOrigin(),
		firstRevision: m.GetFirstRevision(), Exempt: m.GetExempt(),
	}
	if text := m.GetRules(); text != "" {
		t.rules = &tokenRules{text: text}
	}
	copy(t.hash[:], m.GetHash())
	return t
}

// proto returns the record's wire form.
func (t *Token) proto() *atollpb.Token {
	m := &atollpb.Token{
		Id: t.ID, NamespaceId: t.NamespaceID, Hash: t.hash[:], Role: t.Role, Label: t.Label,
		ExpiresMs: t.ExpiresMS, CreatedMs: t.CreatedMS, ModifiedRevision: t.ModifiedRevision,
		ReplacedBy: t.replacedBy, User: t.User, Origin: t.origin, FirstRevision: t.firstRevision, Exempt: t.Exempt,
	}
	if t.rules != nil {
		m.Rules = t.rules.text
	}
	return m
}
