// Package gate keeps nodes with different branches or lineages of the metadata from working together.
//
// Each gRPC call carries the caller's claim (see package lineage), and its answer the callee's. Both ends compare them,
// and a stream compares them again whenever either is known to have changed. A refusal has the code Unavailable, so that
// the caller tries another node, and never takes it for a decision about its data or its membership.
//
// Nodes of earlier releases send no claim, and pass.
package gate

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

const (
	claimKey      = "atoll-claim-bin"
	claimBytesMax = 8 << 10
)

// Gate checks the calls of one data node or one metadata node.
type Gate struct {
	// Own returns the node's claim, or nil if it has no metadata. Streams skip their check while it returns the same pointer.
	Own func() *lineage.Claim
	// Observe is told the claim of each authenticated peer. It must not block.
	Observe func(peer *lineage.Claim, relation lineage.Relation)
	// CatchUp is nil on a data node. On the metadata leader, it waits until Own has every committed change.
	CatchUp func(context.Context) (leads bool, err error)
}

// Admit returns a gRPC status error unless the node may act on a request from a peer.
func (g *Gate) Admit(ctx context.Context, peer *lineage.Claim) error {
	return g.admit(ctx, "", peer)
}

// AdmitAnswer returns a gRPC status error unless the node may act on an answer from a peer.
func (g *Gate) AdmitAnswer(peer *lineage.Claim) error { return g.checkAnswer("", peer) }

func (g *Gate) admit(ctx context.Context, method string, peer *lineage.Claim) error {
	relation := g.compare(peer)
	if crossesBranches(method) {
		return nil
	}
	switch relation {
	case lineage.Ahead, lineage.FarAhead:
		return g.admitAhead(ctx, peer, relation)
	case lineage.Superseded:
		if adoptsLineage(method) {
			return nil
		}
		return g.refusal(peer, relation)
	case lineage.Forked, lineage.Superseding:
		return g.refusal(peer, relation)
	}
	return nil
}

// admitAhead decides on a peer with a higher revision. That is normal, except at the metadata leader.
func (g *Gate) admitAhead(ctx context.Context, peer *lineage.Claim, relation lineage.Relation) error {
	if g.CatchUp == nil {
		if relation == lineage.FarAhead {
			return g.refusal(peer, relation)
		}
		return nil
	}
	leads, err := g.CatchUp(ctx)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	relation = g.compare(peer)
	if leads && relation.KnowsMore() {
		return g.refusal(peer, relation)
	}
	return nil
}

// checkAnswer returns an error unless the node may act on a peer's answer.
func (g *Gate) checkAnswer(method string, peer *lineage.Claim) error {
	relation := g.compare(peer)
	if crossesBranches(method) {
		return nil
	}
	if relation == lineage.Forked || relation == lineage.Superseded {
		return g.refusal(peer, relation)
	}
	return nil
}

func (g *Gate) compare(peer *lineage.Claim) lineage.Relation {
	relation := lineage.Compare(g.Own(), peer)
	if relation != lineage.Unknown {
		g.Observe(peer, relation)
	}
	return relation
}

// crossesBranches reports whether a method is for finding and repairing forks.
func crossesBranches(method string) bool {
	switch method {
	case atollpb.DataFailback_Announce_FullMethodName, atollpb.MetadataFailback_Announce_FullMethodName:
		return true
	case atollpb.Succession_Vote_FullMethodName, atollpb.Succession_Fetch_FullMethodName:
		return true
	case atollpb.DataHistory_Inspect_FullMethodName, atollpb.MetadataHistory_Inspect_FullMethodName, atollpb.MetadataHistory_Recover_FullMethodName:
		return true
	case atollpb.DataHistory_Fence_FullMethodName:
		return true
	}
	return false
}

// adoptsLineage reports whether a data node needs a method in order to leave a superseded lineage.
func adoptsLineage(method string) bool {
	switch method {
	case atollpb.Metadata_Watch_FullMethodName, atollpb.Metadata_Join_FullMethodName, atollpb.MetadataFailback_ReportBranch_FullMethodName:
		return true
	}
	return false
}

// answersClient reports whether a stream's messages are replies to a client's commands, which the gate has admitted. Such a reply always
// passes: a BLPOP may have waited since before a recovery, and its element would be lost.
func answersClient(method string) bool { return method == atollpb.Replication_Session_FullMethodName }

func (g *Gate) refusal(peer *lineage.Claim, relation lineage.Relation) error {
	return status.Error(codes.Unavailable, Describe(g.Own(), peer, relation))
}

// Describe tells an operator why two nodes don't work together.
func Describe(own, peer *lineage.Claim, relation lineage.Relation) string {
	switch relation {
	case lineage.Superseded:
		if lineage.Promoted(own, peer) {
			return fmt.Sprintf("node %q has metadata from before a region's promotion that node %q has seen", peer.Node, own.Node)
		}
		return fmt.Sprintf("node %q has metadata from before a restore or recovery that node %q has seen", peer.Node, own.Node)
	case lineage.Superseding:
		return Describe(peer, own, lineage.Superseded)
	case lineage.Forked:
		return fmt.Sprintf("nodes %q and %q have different branches of the metadata: see atoll status, and atoll meta recover", own.Node, peer.Node)
	}
	return fmt.Sprintf("node %q has newer metadata than node %q", peer.Node, own.Node)
}

func encode(claim *lineage.Claim) metadata.MD {
	encoded, err := proto.Marshal(lineage.Brief(claim))
	if claim == nil || err != nil {
		return metadata.MD{}
	}
	return metadata.Pairs(claimKey, string(encoded))
}

// decode returns the claim in a call's metadata, or nil if there is none.
func decode(md metadata.MD, sender mtls.Peer) (*lineage.Claim, error) {
	values := md.Get(claimKey)
	if len(values) == 0 {
		return nil, nil
	}
	claim := new(lineage.Claim)
	if len(values[0]) > claimBytesMax || proto.Unmarshal([]byte(values[0]), claim) != nil {
		return nil, status.Error(codes.Unavailable, "the peer's description of its metadata is invalid")
	}
	// A metadata node forwards the claims of others. There is no certificate only if the whole cluster port uses plain text.
	if !sender.HasCertificate() || sender.Has(mtls.Meta) {
		return claim, nil
	}
	if claim.Node != sender.NodeID || claim.Voter {
		return nil, status.Errorf(codes.Unavailable, "data node %q has described the metadata of another node", sender.NodeID)
	}
	return claim, nil
}
