package raftfsm

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

// witnessesMax bounds the witnesses that the cluster's record lists.
const witnessesMax = 64

// IsOutdated reports whether the command was refused because some node has metadata that the service lacks.
func (e *Error) IsOutdated() bool { return e.Field == lineage.OutdatedField }

// extendLineage begins a segment if the transaction is the first change of a Raft term, or a restore. entry is the
// encoded proposal. The cluster's record keeps its revision, because commands compare that to detect concurrent changes.
func (t *txn) extendLineage(before *atollpb.ClusterInfo, term uint64, entry []byte) {
	if term == 0 || !feature.Lineage.EnabledAt(t.Format()) {
		return
	}
	cause := lineage.Election
	if before != nil && before.MetadataHistoryId != t.Cluster().MetadataHistoryId {
		cause = lineage.Restore
	} else if t.Cluster().Lineage.GetTerm() == term {
		return
	}
	cluster := clone(t.Cluster())
	t.beginSegment(cluster, cause, entry)
	cluster.Lineage.Term = term
	t.insert(tableCluster, cluster)
	t.delta.Cluster = cluster
}

// beginSegment appends a segment to a cluster's record. seed must differ between branches.
func (t *txn) beginSegment(cluster *atollpb.ClusterInfo, cause atollpb.SegmentCause, seed []byte) {
	segments := cluster.Lineage.GetSegments()
	if cause != lineage.Election || cluster.Lineage == nil {
		cluster.Lineage = &atollpb.Lineage{}
	}
	switch cause {
	case lineage.Promotion:
		cluster.Lineage.PromotionId = cluster.MetadataHistoryId
	case lineage.Recovery, lineage.PartialRecovery: // The service keeps its Raft log.
		cluster.Lineage.PromotionId = t.Cluster().GetLineage().GetPromotionId()
	}
	if cluster.Lineage.BeganRevision == 0 {
		cluster.Lineage.BeganRevision = t.index
		cluster.Lineage.BeganMs = t.timeMs
	}
	if len(segments) == 0 {
		segments = []*atollpb.Segment{{}}
	}
	hashed := binary.BigEndian.AppendUint64(nil, segments[len(segments)-1].Id)
	hashed = binary.BigEndian.AppendUint64(hashed, t.index)
	sum := sha256.Sum256(append(hashed, seed...))
	segment := &atollpb.Segment{Id: binary.BigEndian.Uint64(sum[:]), AfterRevision: t.before, FirstRevision: t.index, BeganMs: t.timeMs, Cause: cause}
	cluster.Lineage.Segments = newest(append(segments, segment), lineage.SegmentsMax)
}

// checkNotOutdated refuses a proposal while there are witnesses, unless a recovery may depend on it.
func (r reader) checkNotOutdated(p Proposal) *Error {
	witnesses := lineage.Witnesses(r.Cluster())
	if len(witnesses) == 0 {
		return nil
	}
	switch p.Command.(type) {
	case *BeginTerm, *RecordWitness, *SetMetadataNodes, *RestoreCluster, *BeginFromSave:
		return nil
	case *CreateToken: // The operator's admin token may exist only on the other branch, and a metadata node can issue another.
		isActor := func(n *atollpb.MetadataNode) bool { return n.Id == p.Actor }
		if p.TokenID == "" && slices.ContainsFunc(r.Cluster().MetadataNodes, isActor) {
			return nil
		}
	}
	return refuse(CodePrecondition, lineage.OutdatedField,
		"the metadata service refuses changes, because a node has newer metadata than it: see atoll status, and atoll meta recover")
}

// BeginTerm changes nothing but the revision. A new leader proposes it, so that its term has a segment (see package
// lineage) even if nothing else changes.
type BeginTerm struct{}

func (*BeginTerm) encodeOrDecode(*fields) {}

func (*BeginTerm) unaudited() bool { return true }

func (*BeginTerm) apply(t *txn) (Result, *Error) {
	cluster := t.Cluster()
	if cluster == nil {
		return Result{}, notInitialised()
	}
	t.auditChange("cluster", cluster.ClusterId, cluster, cluster)
	return t.result(), nil
}

// RecordWitness compares a node's claim with the state. Whatever the node had received from this service was committed before
// this command. So if it knows more, the service has lost changes, and refuses further ones until State.Recover has run.
// Otherwise the command has no effect.
//
// The service may have returned to a time before format version 5. The witness then proves that the cluster had reached that
// version, and the command raises it again.
type RecordWitness struct {
	Claim *atollpb.HistoryClaim
}

func (c *RecordWitness) encodeOrDecode(f *fields) { f.claim(&c.Claim) }

// claim encodes or decodes a claim, which may be nil.
func (f *fields) claim(v **atollpb.HistoryClaim) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(*v)
	f.bytes(&encoded)
	if f.reading && len(encoded) > 0 {
		*v = new(atollpb.HistoryClaim)
		err = proto.Unmarshal(encoded, *v)
	}
	if err != nil {
		f.fail()
	}
}

func (c *RecordWitness) apply(t *txn) (Result, *Error) {
	if err := validateID("node", c.Claim.GetNode()); err != nil {
		return Result{}, err
	}
	if !lineage.Compare(t.serviceClaim(t.before), c.Claim).KnowsMore() || !t.TakesWitness(c.Claim) {
		return t.result(), nil
	}
	formerFormat := t.Format()
	cluster := clone(t.Cluster())
	cluster.FormatVersion = max(formerFormat, feature.Lineage.Format())
	if cluster.Lineage == nil {
		cluster.Lineage = &atollpb.Lineage{}
	}
	cluster.Lineage.Witnesses = append(cluster.Lineage.Witnesses, c.Claim)
	t.details = append(t.details, audit.FieldChange{Record: "node", ID: c.Claim.Node, Field: "metadata_revision", After: number(c.Claim.Revision)})
	t.putCluster(cluster)
	t.keepEventBroadcast(formerFormat)
	return t.result(), nil
}

// TakesWitness reports whether the list of witnesses lacks the claim's node, and has room for it. A node that a promotion has left
// behind is never a witness, or the old region could halt the new one.
func (r reader) TakesWitness(c *atollpb.HistoryClaim) bool {
	if lineage.Promoted(r.serviceClaim(0), c) {
		return false
	}
	witnesses := lineage.Witnesses(r.Cluster())
	sameNode := func(w *lineage.Claim) bool { return w.Node == c.Node && w.Voter == c.Voter }
	return len(witnesses) < witnessesMax && !slices.ContainsFunc(witnesses, sameNode)
}

// Claim names the state as that of a metadata node. It returns nil before the cluster is initialised.
func (s *State) Claim() *atollpb.HistoryClaim { return s.serviceClaim(s.revision) }

func (r reader) serviceClaim(revision uint64) *lineage.Claim {
	claim := lineage.Of(r.Cluster(), revision)
	if claim != nil {
		claim.Voter = true
	}
	return claim
}
