package raftfsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// CreateNamespace creates a namespace and, optionally, its first tokens. The command's revision becomes the namespace's
// id.
type CreateNamespace struct {
	Name       string
	Durability atollpb.Durability // unspecified means the cluster's default
	Tokens     []NewToken
	Labels     []SetLabel // Added in version 2 of the command.
	Limits     []SetLimit
	// IgnoreSelect keeps clients in database 0, whichever database they SELECT. Added in version 3 of the command.
	IgnoreSelect  bool
	Eviction      atollpb.EvictionPolicy // Added in version 4 of the command.
	Group         uint32                 // The owner; 0 means the first group. Added in version 5 of the command.
	ClusterMode   bool
	GroupSelector []SetLabel // The labels that a group needs for the namespace to move there.
	// Shards is empty, or has at least two shards in the order of their slots. Group must then be that of the first.
	// Added in version 7 of the command.
	Shards []NewShard
	// BroadcastEvents sends keyspace events to the groups of all shards. Added in version 8 of the command.
	BroadcastEvents bool
}

// createNamespaceFormats returns the format version that each version of CreateNamespace needs. The list is append-only.
func createNamespaceFormats() []uint64 { return []uint64{1, 1, 2, 3, 3, 4, 4, 5} }

func (c *CreateNamespace) encodeOrDecode(f *fields) {
	f.str(&c.Name)
	enum(f, &c.Durability)
	list(f, &c.Tokens, func(t *NewToken) { t.encodeOrDecode(f) })
	if f.version >= 2 {
		list(f, &c.Labels, func(l *SetLabel) { l.encodeOrDecode(f) })
		list(f, &c.Limits, func(l *SetLimit) { l.encodeOrDecode(f) })
	}
	if f.version >= 3 {
		f.boolean(&c.IgnoreSelect)
	}
	if f.version >= 4 {
		enum(f, &c.Eviction)
	}
	if f.version >= 5 {
		enum(f, &c.Group)
		f.boolean(&c.ClusterMode)
		list(f, &c.GroupSelector, func(l *SetLabel) { l.encodeOrDecode(f) })
	}
	if f.version >= 6 {
		for i := range c.Tokens {
			c.Tokens[i].encodeOrDecodeRules(f)
		}
	}
	if f.version >= 7 {
		list(f, &c.Shards, func(s *NewShard) { s.encodeOrDecode(f) })
	}
	if f.version >= 8 {
		f.boolean(&c.BroadcastEvents)
	}
}

func (c *CreateNamespace) requiredFormat(reader) uint64 {
	return max(durabilityDemands(c.Durability), formatForRoles(c.Tokens...), limitsFormat(c.Limits))
}

func (c *CreateNamespace) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	placed, refusal := t.newPlacement(c.Group)
	if err := cmp.Or(ValidateName(c.Name), refusal, t.checkDurabilityAvailable(placement.Owner(placed), "durability", c.Durability), t.checkNameFree(c.Name)); err != nil {
		return Result{}, err
	}
	namespace := &atollpb.Namespace{
		Id: t.index, Name: c.Name, CreatedMs: t.timeMs,
		State:      atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE,
		Durability: t.durabilityForNewNamespace(c.Durability), IgnoreSelect: c.IgnoreSelect, Eviction: c.Eviction,
		Placement: placed, ClusterMode: c.ClusterMode, BroadcastEvents: c.BroadcastEvents,
		Limits: proto.CloneOf(t.Cluster().DefaultLimits),
	}
	if err := cmp.Or(setLabels("namespace", &namespace.Labels, c.Labels), setLimits(t.Format(), &namespace.Limits, c.Limits), setSelector(namespace, c.GroupSelector)); err != nil {
		return Result{}, err
	}
	if err := cmp.Or(validateEviction(namespace, "eviction"), t.addInitialShards(namespace, c.Shards)); err != nil {
		return Result{}, err
	}
	t.putNamespace(namespace)
	return t.createInitialTokens(namespace, c.Tokens)
}

// copySettings gives a restored copy the settings of its source. The copy is neither suspended nor read-only, and has no
// labels, because they describe the purpose of the original.
func copySettings(to, from *atollpb.Namespace) {
	to.Durability = from.Durability
	to.NotifyEvents = from.NotifyEvents
	to.Eviction = from.Eviction
	to.IgnoreSelect = from.IgnoreSelect
	to.ClusterMode = from.ClusterMode
	to.BroadcastEvents = from.BroadcastEvents
	if from.Limits != nil {
		to.Limits = proto.CloneOf(from.Limits)
	}
}

func (t *txn) checkNameFree(name string) *Error {
	if t.NamespaceByName(name) != nil {
		return refuse(CodeExists, "name", "namespace %q exists", name)
	}
	return nil
}

// createInitialTokens creates the initial tokens of a namespace, and returns the command's result.
func (t *txn) createInitialTokens(namespace *atollpb.Namespace, tokens []NewToken) (Result, *Error) {
	result := Result{Revision: t.index, NamespaceID: namespace.Id}
	for _, token := range tokens {
		if err := t.createToken(namespace, token); err != nil {
			err.Field = "token." + err.Field
			return Result{}, err
		}
		result.TokenIDs = append(result.TokenIDs, token.ID)
	}
	return result, nil
}

// UpdateNamespace changes a namespace's settings.
type UpdateNamespace struct {
	ID               uint64
	Durability       atollpb.Durability // unspecified: unchanged
	ExpectedRevision uint64             // compare-and-set on the namespace's revision; 0 skips the check
	Name             string             // The new name; empty leaves it unchanged. Added in version 2 of the command.
	Labels           []SetLabel
	Limits           []SetLimit
	Suspended        Switch
	ReadOnly         Switch
	SetNotify        bool // Whether to change NotifyEvents. Added in version 3 of the command.
	NotifyEvents     string
	// Own marks a change by the tenant rather than by an operator. Such changes are not audited, because the audit log
	// holds a limited number of records.
	Own bool
	// IgnoreSelect keeps clients in database 0, whichever database they SELECT. Added in version 4 of the command.
	IgnoreSelect  Switch
	SetEviction   bool // Whether to change Eviction. Added in version 5 of the command.
	Eviction      atollpb.EvictionPolicy
	ClusterMode   Switch // Added in version 6 of the command.
	SetSelector   bool   // Whether to replace the group selector.
	GroupSelector []SetLabel
	// BroadcastEvents sends keyspace events to the groups of all shards. Added in version 7 of the command.
	BroadcastEvents Switch
}

func (c *UpdateNamespace) unaudited() bool { return c.Own }

// requiredFormat returns the cluster format version that the update requires. Suspending the default namespace requires
// version 2, because a data node of format version 1 would lock out admins as well.
func (c *UpdateNamespace) requiredFormat(r reader) uint64 {
	if c.Suspended == On && c.ID == r.Cluster().GetDefaultNamespaceId() {
		return max(feature.SuspendDefaultNamespace.Format(), limitsFormat(c.Limits))
	}
	return max(durabilityDemands(c.Durability), limitsFormat(c.Limits))
}

// updateNamespaceFormats returns the format version that each version of UpdateNamespace needs. The list is append-only.
func updateNamespaceFormats() []uint64 { return []uint64{1, 1, 1, 2, 3, 3, 5} }

func (c *UpdateNamespace) encodeOrDecode(f *fields) {
	f.u64(&c.ID)
	enum(f, &c.Durability)
	f.u64(&c.ExpectedRevision)
	if f.version >= 2 {
		f.str(&c.Name)
		list(f, &c.Labels, func(l *SetLabel) { l.encodeOrDecode(f) })
		list(f, &c.Limits, func(l *SetLimit) { l.encodeOrDecode(f) })
		enum(f, &c.Suspended)
		enum(f, &c.ReadOnly)
	}
	if f.version >= 3 {
		f.boolean(&c.SetNotify)
		f.str(&c.NotifyEvents)
		f.boolean(&c.Own)
	}
	if f.version >= 4 {
		enum(f, &c.IgnoreSelect)
	}
	if f.version >= 5 {
		f.boolean(&c.SetEviction)
		enum(f, &c.Eviction)
	}
	if f.version >= 6 {
		enum(f, &c.ClusterMode)
		f.boolean(&c.SetSelector)
		list(f, &c.GroupSelector, func(l *SetLabel) { l.encodeOrDecode(f) })
	}
	if f.version >= 7 {
		enum(f, &c.BroadcastEvents)
	}
}

func (c *UpdateNamespace) apply(t *txn) (Result, *Error) {
	old, err := t.activeNamespace(c.ID, c.ExpectedRevision)
	if err != nil {
		return Result{}, err
	}
	if err := c.validate(t, old); err != nil {
		return Result{}, err
	}
	namespace := clone(old)
	if c.Durability != atollpb.Durability_DURABILITY_UNSPECIFIED {
		namespace.Durability = c.Durability
	}
	if c.Name != "" {
		namespace.Name = c.Name
	}
	c.Suspended.apply(&namespace.Suspended)
	c.ReadOnly.apply(&namespace.ReadOnly)
	c.IgnoreSelect.apply(&namespace.IgnoreSelect)
	c.ClusterMode.apply(&namespace.ClusterMode)
	c.BroadcastEvents.apply(&namespace.BroadcastEvents)
	if err := c.setNotify(namespace); err != nil {
		return Result{}, err
	}
	if err := setLabels("namespace", &namespace.Labels, c.Labels); err != nil {
		return Result{}, err
	}
	if err := setLimits(t.Format(), &namespace.Limits, c.Limits); err != nil {
		return Result{}, err
	}
	if err := cmp.Or(c.setEviction(namespace), validateAllShares(namespace)); err != nil {
		return Result{}, err
	}
	if c.SetSelector {
		if err := setSelector(namespace, c.GroupSelector); err != nil {
			return Result{}, err
		}
	}
	if !proto.Equal(namespace, old) {
		t.putNamespace(namespace)
	}
	result := t.result()
	result.NamespaceID = c.ID
	return result, nil
}

// setNotify stores the keyspace event classes in canonical form, so that another spelling of the same classes is not a
// change.
func (c *UpdateNamespace) setNotify(namespace *atollpb.Namespace) *Error {
	if !c.SetNotify {
		return nil
	}
	classes, err := keyevent.Parse(c.NotifyEvents)
	if err != nil {
		return refuse(CodeInvalid, "notify_events", "notify_events: %v", err)
	}
	namespace.NotifyEvents = classes.String()
	return nil
}

// setEviction changes the eviction policy, and checks it against the limits as the update leaves them.
func (c *UpdateNamespace) setEviction(namespace *atollpb.Namespace) *Error {
	if !c.SetEviction {
		return validateEviction(namespace, "limits")
	}
	namespace.Eviction = c.Eviction
	return validateEviction(namespace, "eviction")
}

func (c *UpdateNamespace) validate(t *txn, old *atollpb.Namespace) *Error {
	if err := cmp.Or(
		t.checkDurabilityOfShards(old, c.Durability),
		validateSwitch("suspended", c.Suspended),
		validateSwitch("read_only", c.ReadOnly),
		validateSwitch("ignore_select", c.IgnoreSelect),
		validateSwitch("cluster_mode", c.ClusterMode),
		validateSwitch("broadcast_events", c.BroadcastEvents),
	); err != nil {
		return err
	}
	renamed := c.Name != "" && c.Name != old.Name
	if old.Id == t.Cluster().DefaultNamespaceId {
		switch {
		case !feature.SuspendDefaultNamespace.EnabledAt(t.Format()) && (renamed || c.Suspended == On):
			return refuse(CodeForbidden, "", "the default namespace can't be renamed or suspended")
		case renamed:
			return refuse(CodeForbidden, "", "the default namespace can't be renamed")
		}
	}
	if !renamed {
		return nil
	}
	return cmp.Or(ValidateName(c.Name), t.checkNameFree(c.Name))
}

// activeNamespace returns the active namespace with this id, after checking its revision.
func (t *txn) activeNamespace(id, expectedRevision uint64) (*atollpb.Namespace, *Error) {
	namespace := t.Namespace(id)
	if namespace == nil || !isActive(namespace) {
		return nil, refuse(CodeNotFound, "namespace", "namespace %d was not found", id)
	}
	return namespace, sameRevision(namespace, expectedRevision)
}

// sameRevision returns a conflict if the namespace is not at the expected revision. An expected revision of 0 skips the
// check.
func sameRevision(namespace *atollpb.Namespace, expected uint64) *Error {
	if expected != 0 && namespace.ModifiedRevision != expected {
		return refuse(CodeConflict, fieldRevision, "namespace %q was changed by another request at revision %d: read it again, and retry", namespace.Name, namespace.ModifiedRevision)
	}
	return nil
}

// ReportPurged records that a node has erased the rows of these deleted namespaces, and has flushed the deletion to
// disk. Ids that the metadata no longer knows are skipped.
type ReportPurged struct {
	NodeID      string
	Incarnation string
	Namespaces  []uint64
}

func (c *ReportPurged) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	f.str(&c.Incarnation)
	list(f, &c.Namespaces, f.u64)
}

func (c *ReportPurged) apply(t *txn) (Result, *Error) {
	node := t.Node(c.NodeID)
	if node == nil {
		return Result{}, refuse(CodeNotFound, "node", "node %q was not found", c.NodeID)
	}
	if node.Incarnation != c.Incarnation {
		return Result{}, refuse(CodeConflict, "incarnation", "node %q is registered with another incarnation", c.NodeID)
	}
	for _, id := range c.Namespaces {
		namespace := t.Namespace(id)
		if namespace == nil || slices.Contains(namespace.PurgedBy, purgedBy(node)) {
			continue
		}
		if !isTombstone(namespace) {
			return Result{}, refuse(CodeInvalid, "namespaces", "namespace %d is not permanently deleted, so node %q can't have purged it", id, c.NodeID)
		}
		namespace = clone(namespace)
		namespace.PurgedBy = append(namespace.PurgedBy, purgedBy(node))
		slices.Sort(namespace.PurgedBy)
		t.putNamespace(namespace)
	}
	return t.result(), nil
}

// purgedBy returns the string that stands for a node in a deleted namespace's PurgedBy list. The string includes the id
// of the node's data directory, so that a node with a new directory has to report the purge again.
func purgedBy(n *atollpb.Node) string { return n.Id + "/" + n.Incarnation }

// DropTombstones removes the tombstones of deleted namespaces. Every registered node must have reported its purge of
// each namespace. Ids whose tombstone is already gone are skipped.
type DropTombstones struct {
	IDs []uint64
}

func (c *DropTombstones) encodeOrDecode(f *fields) { list(f, &c.IDs, f.u64) }

func (c *DropTombstones) apply(t *txn) (Result, *Error) {
	for _, id := range c.IDs {
		namespace := t.Namespace(id)
		if namespace == nil {
			continue
		}
		if !isTombstone(namespace) {
			return Result{}, refuse(CodePrecondition, "namespace", "namespace %q is not deleted for good", namespace.Name)
		}
		for _, node := range t.UnpurgedNodes(namespace) {
			return Result{}, refuse(CodePrecondition, "namespace", "node %q has not purged namespace %d", node.Id, id)
		}
		t.removeNamespace(namespace)
	}
	return t.result(), nil
}

// UnpurgedNodes returns the registered nodes that have not yet reported erasing the rows of a deleted namespace.
func (r reader) UnpurgedNodes(tombstone *atollpb.Namespace) []*atollpb.Node {
	var nodes []*atollpb.Node
	for node := range r.Nodes() {
		if !slices.Contains(tombstone.PurgedBy, purgedBy(node)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
