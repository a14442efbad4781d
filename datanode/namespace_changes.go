package datanode

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var namespaceOps = map[command.NamespaceOp]atollpb.NamespacesOp{
	command.NamespaceAdd: atollpb.NamespacesOp_NAMESPACES_OP_ADD,
	command.NamespaceSet: atollpb.NamespacesOp_NAMESPACES_OP_SET,
	command.NamespaceDel: atollpb.NamespacesOp_NAMESPACES_OP_DEL,

	command.NamespaceNotify: atollpb.NamespacesOp_NAMESPACES_OP_NOTIFY,
}

var namespaceStatus = map[atollpb.NamespacesResult]command.NamespaceStatus{
	atollpb.NamespacesResult_NAMESPACES_RESULT_OK:           command.NamespaceOK,
	atollpb.NamespacesResult_NAMESPACES_RESULT_EXISTS:       command.NamespaceExists,
	atollpb.NamespacesResult_NAMESPACES_RESULT_TOKEN_EXISTS: command.NamespaceTokenExists,
	atollpb.NamespacesResult_NAMESPACES_RESULT_NOT_FOUND:    command.NamespaceNotFound,
	atollpb.NamespacesResult_NAMESPACES_RESULT_FORBIDDEN:    command.NamespaceForbidden,
	atollpb.NamespacesResult_NAMESPACES_RESULT_INVALID:      command.NamespaceInvalid,
}

// waitApplied is how long a namespace change waits for all live nodes to apply it.
const waitApplied = time.Second

// Namespaces implements command.Node. It sends a namespace operation to the metadata service. All attempts carry the
// same request id, so that a retry on another metadata node doesn't apply the change twice.
func (n *Node) Namespaces(ctx context.Context, call command.NamespaceCall) (command.NamespaceResult, error) {
	r := &atollpb.NamespacesRequest{
		ClusterId: n.identity.ClusterID(), NodeId: n.cfg.NodeID, Op: namespaceOps[call.Op], Name: call.Name,
		TokenHash: call.TokenHash, RequestId: rand.Text(), WaitAppliedMs: n.cfg.TimeoutScale.Scale(waitApplied).Milliseconds(),
		TokenId: call.TokenID, ClientAddr: strings.ToValidUTF8(call.Client, "?"),
		NamespaceId: call.ID, NotifyEvents: call.Events.String(),
	}
	var reply *atollpb.NamespacesResponse
	maybe, err := n.meta.CallWithOutcome(ctx, func(ctx context.Context, m atollpb.MetadataClient) (err error) {
		reply, err = m.Namespaces(ctx, r)
		return err
	})
	switch {
	// Unauthenticated refers to the client's token, because the node itself authenticates by certificate.
	case !maybe && status.Code(err) == codes.Unauthenticated:
		return command.NamespaceResult{}, fmt.Errorf("%w: %w", command.ErrRevoked, err)
	case err != nil && !maybe:
		return command.NamespaceResult{}, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	case err != nil:
		return command.NamespaceResult{}, err
	}
	result := command.NamespaceResult{
		Status: namespaceStatus[reply.GetResult()], Message: reply.GetMessage(), Lagging: reply.GetLaggingNodes(),
	}
	if result.Status == command.NamespaceOK {
		if _, err := n.views.Wait(ctx, reply.GetRevision()); err != nil {
			return result, err
		}
	}
	return result, nil
}
