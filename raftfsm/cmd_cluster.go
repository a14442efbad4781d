package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// firstGroup is the id of the replication group that a new cluster has.
const firstGroup = placement.FirstGroup

// InitCluster creates the cluster record, the default namespace with an admin token, and the first replication group.
// It is refused if the cluster is already initialised.
type InitCluster struct {
	ClusterID         string
	MetadataHistoryID string // the id of the first lineage
	TokenKey          []byte // 32 bytes
	AdminToken        NewToken
	MetadataNode      MetadataNode // the proposer
	FormatVersion     uint64       // The new cluster's format version; 0 means 1. Added in version 2 of the command.
}

func (*InitCluster) startsCluster() {}

// MetadataNode describes a metadata node in a command.
type MetadataNode struct {
	ID          string
	Incarnation string // identity of the node's data directory
	ClusterAddr string
	HTTPAddr    string
	Zone        string // Only SetMetadataNodes encodes it, from version 2 on.
	Region      string // Commands encode it from format version 5 on.
}

func (n *MetadataNode) record() *atollpb.MetadataNode {
	return &atollpb.MetadataNode{Id: n.ID, Incarnation: n.Incarnation, ClusterAddr: n.ClusterAddr, HttpAddr: n.HTTPAddr, Zone: n.Zone, Region: n.Region}
}

func (n *MetadataNode) encodeOrDecode(f *fields) {
	f.str(&n.ID)
	f.str(&n.Incarnation)
	f.str(&n.ClusterAddr)
	f.str(&n.HTTPAddr)
}

func (n *MetadataNode) validate() *Error {
	return cmp.Or(
		validateID("node_id", n.ID),
		validateID("incarnation", n.Incarnation),
		validateAddr("cluster_addr", n.ClusterAddr),
		validateText("http_addr", n.HTTPAddr, AddrBytesMax),
		validateZone(n.Zone),
	)
}

func (c *InitCluster) encodeOrDecode(f *fields) {
	f.str(&c.ClusterID)
	f.str(&c.MetadataHistoryID)
	f.bytes(&c.TokenKey)
	c.AdminToken.encodeOrDecode(f)
	c.MetadataNode.encodeOrDecode(f)
	if f.version >= 2 {
		f.u64(&c.FormatVersion)
	}
	if f.version >= 3 {
		f.str(&c.MetadataNode.Region)
	}
}

func (c *InitCluster) apply(t *txn) (Result, *Error) {
	if t.Cluster() != nil {
		return Result{}, refuse(CodePrecondition, "", "the cluster is already initialised")
	}
	if err := cmp.Or(validateID("cluster_id", c.ClusterID), validateID("metadata_history_id", c.MetadataHistoryID)); err != nil {
		return Result{}, err
	}
	if len(c.TokenKey) != HashBytes {
		return Result{}, refuse(CodeInvalid, "token_key", "token_key must be %d bytes long", HashBytes)
	}
	if err := c.MetadataNode.validate(); err != nil {
		return Result{}, err
	}
	namespace := &atollpb.Namespace{
		Id: t.index, Name: DefaultNamespace, CreatedMs: t.timeMs,
		State:      atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE,
		Durability: atollpb.Durability_DURABILITY_ASYNC,
	}
	t.putNamespace(namespace)
	cluster := &atollpb.ClusterInfo{
		ClusterId: c.ClusterID, MetadataHistoryId: c.MetadataHistoryID, TokenKey: c.TokenKey,
		DefaultNamespaceId: t.index, CreatedMs: t.timeMs,
		MetadataNodes: []*atollpb.MetadataNode{c.MetadataNode.record()},
		FormatVersion: formatField(c.FormatVersion),
	}
	cluster.Regions = foundingRegions(c.MetadataNode.Region)
	t.putCluster(cluster)
	if err := t.validateRegion(c.MetadataNode.Region); err != nil {
		return Result{}, err
	}
	if err := t.createToken(namespace, c.AdminToken); err != nil {
		return Result{}, err
	}
	t.putGroup(&atollpb.Group{Id: firstGroup})
	result := t.result()
	result.NamespaceID = t.index
	result.TokenIDs = []string{c.AdminToken.ID}
	return result, nil
}

// SetMetadataNodes replaces the list of metadata nodes that data nodes may dial.
//
// A known node id must keep its incarnation (the identity of its data directory). A voter whose disk was wiped has
// forgotten its votes and acknowledged entries, so under its old identity it could cause two leaders or the loss of
// committed entries. For the same reason, a known address must keep its node id.
type SetMetadataNodes struct {
	Nodes            []MetadataNode
	ExpectedRevision uint64 // compare-and-set on the cluster record's revision
}

func (c *SetMetadataNodes) encodeOrDecode(f *fields) {
	list(f, &c.Nodes, func(n *MetadataNode) {
		n.encodeOrDecode(f)
		if f.version >= 2 {
			f.str(&n.Zone)
		}
		if f.version >= 3 {
			f.str(&n.Region)
		}
	})
	f.u64(&c.ExpectedRevision)
}

func (c *SetMetadataNodes) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	if cluster == nil {
		return Result{}, notInitialised()
	}
	if cluster.ModifiedRevision != c.ExpectedRevision {
		return Result{}, refuse(CodeConflict, fieldRevision, "the cluster's record changed at revision %d", cluster.ModifiedRevision)
	}
	if len(c.Nodes) == 0 {
		return Result{}, refuse(CodeInvalid, "nodes", "nodes must name at least one node")
	}
	var nodes []*atollpb.MetadataNode
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if err := n.validate(); err != nil {
			return Result{}, err
		}
		if err := CheckMetadataNode(cluster, n); err != nil {
			return Result{}, err
		}
		if err := t.admitToRegion(n.ID, n.Region); err != nil {
			return Result{}, err
		}
		nodes = append(nodes, n.record())
	}
	slices.SortFunc(nodes, func(a, b *atollpb.MetadataNode) int { return strings.Compare(a.Id, b.Id) })
	same := slices.EqualFunc(nodes, cluster.MetadataNodes, func(a, b *atollpb.MetadataNode) bool {
		return proto.Equal(a, b)
	})
	if same {
		return t.result(), nil
	}
	cluster = clone(t.Cluster())
	cluster.MetadataNodes = nodes
	t.putCluster(cluster)
	return t.result(), nil
}

// CheckMetadataNode refuses a metadata node whose id is already in the cluster with another data directory, or whose
// cluster address belongs to another id. Raft would count votes from that address as those of the known node.
func CheckMetadataNode(cluster *atollpb.ClusterInfo, n *MetadataNode) *Error {
	for _, m := range cluster.GetMetadataNodes() {
		switch {
		case m.Id == n.ID && m.Incarnation != n.Incarnation:
			return refuse(CodePrecondition, "incarnation",
				"metadata node %q is already in the cluster with another data directory: start it with that directory, or choose another node id", n.ID)
		case m.Id != n.ID && m.ClusterAddr == n.ClusterAddr:
			return AddressTaken(n.ClusterAddr, m.Id)
		}
	}
	return nil
}

// AddressTaken returns the error for a cluster address that already belongs to metadata node id.
func AddressTaken(addr, id string) *Error {
	return refuse(CodePrecondition, "cluster_addr",
		"cluster_addr %s is already used by metadata node %q: start that node with its data directory, or choose another address", addr, id)
}

func notInitialised() *Error {
	return refuse(CodePrecondition, "", "the cluster is not initialised")
}

// UpdateCluster changes the cluster's settings.
type UpdateCluster struct {
	RequireToken      Switch             // whether clients need a token for the default namespace too
	DefaultDurability atollpb.Durability // for new namespaces; unspecified leaves it unchanged
	// DefaultLimits changes the limits of new namespaces. It is a pointer so that the type stays comparable.
	// Added in version 2 of the command.
	DefaultLimits *[]SetLimit
}

func (c *UpdateCluster) encodeOrDecode(f *fields) {
	enum(f, &c.RequireToken)
	enum(f, &c.DefaultDurability)
	if f.version >= 2 {
		optionalList(f, &c.DefaultLimits, func(l *SetLimit) { l.encodeOrDecode(f) })
	}
}

func (c *UpdateCluster) apply(t *txn) (Result, *Error) {
	old := t.Cluster()
	if old == nil {
		return Result{}, notInitialised()
	}
	if err := validateSwitch("require_token", c.RequireToken); err != nil {
		return Result{}, err
	}
	if err := t.checkDurabilityAvailable(firstGroup, "default_durability", c.DefaultDurability); err != nil {
		return Result{}, err
	}
	cluster := clone(old)
	c.RequireToken.apply(&cluster.RequireToken)
	if c.DefaultDurability != atollpb.Durability_DURABILITY_UNSPECIFIED {
		cluster.DefaultDurability = c.DefaultDurability
	}
	if c.DefaultLimits != nil {
		if err := setLimits(t.Format(), &cluster.DefaultLimits, *c.DefaultLimits); err != nil {
			err.Field = "default_" + err.Field
			return Result{}, err
		}
	}
	if !proto.Equal(cluster, old) {
		t.putCluster(cluster)
	}
	return t.result(), nil
}
