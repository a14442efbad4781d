package witness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// inspectTimeout is how long a node may take to describe itself, before the timeout scale is applied.
const inspectTimeout = 3 * time.Second

// nodeKey identifies a data node or a metadata node. A server is both, under one id.
type nodeKey struct {
	id    string
	voter bool
}

func keyOf(c *lineage.Claim) nodeKey { return nodeKey{c.Node, c.Voter} }

func (k nodeKey) String() string {
	if k.voter {
		return "metadata node " + k.id
	}
	return "data node " + k.id
}

type address struct {
	nodeKey
	addr string
}

func voterAddresses(cluster *atollpb.ClusterInfo) (list []address) {
	for _, node := range cluster.GetMetadataNodes() {
		list = append(list, address{nodeKey{node.Id, true}, node.ClusterAddr})
	}
	return list
}

// addressesIn returns all nodes that a view knows of.
func addressesIn(view *atollpb.ViewFrame) []address {
	list := voterAddresses(view.Cluster)
	for _, node := range view.Nodes {
		list = append(list, address{nodeKey{id: node.Id}, node.ClusterAddr})
	}
	for _, witness := range lineage.Witnesses(view.Cluster) {
		list = append(list, address{keyOf(witness), witness.ClusterAddr})
	}
	return list
}

// holding is what a node has.
type holding struct {
	address
	claim *lineage.Claim     // Nil if it has no metadata.
	data  *atollpb.HeldData  // Nil if it has no data.
	view  *atollpb.ViewFrame // All records in one frame. Nil unless they were fetched.
}

// survey is what all nodes have.
type survey struct {
	service *holding
	nodes   map[nodeKey]*holding // The value is nil if the node didn't answer.
	heads   []*holding           // The newest state of each branch, with its view.
}

func (v *survey) keys() []nodeKey {
	return slices.SortedFunc(maps.Keys(v.nodes), func(a, b nodeKey) int { return strings.Compare(a.String(), b.String()) })
}

// headOf returns a head that contains a state, or nil.
func (v *survey) headOf(claim *lineage.Claim) *holding {
	for _, head := range v.heads {
		if lineage.Contains(head.claim, claim) {
			return head
		}
	}
	return nil
}

// nextHead returns the node with the highest revision among those whose branch has not been fetched, or nil.
func (v *survey) nextHead() (next *holding) {
	for _, key := range v.keys() {
		node := v.nodes[key]
		if node == nil || node.claim == nil || v.headOf(node.claim) != nil {
			continue
		}
		if !lineage.Compare(v.service.claim, node.claim).KnowsMore() {
			continue
		}
		if next == nil || node.claim.Revision > next.claim.Revision {
			next = node
		}
	}
	return next
}

// survey asks the nodes of the service's state, and those that only other branches know of.
func (s *Service) survey(ctx context.Context, service *holding) (*survey, error) {
	v := &survey{service: service, nodes: map[nodeKey]*holding{service.nodeKey: service}}
	asked := map[address]bool{}
	for head := service; ; {
		v.heads = slices.DeleteFunc(v.heads, func(old *holding) bool { return lineage.Contains(head.claim, old.claim) })
		v.heads = append(v.heads, head)
		list := slices.DeleteFunc(addressesIn(head.view), func(a address) bool { return asked[a] || v.nodes[a.nodeKey] != nil })
		for i, node := range s.inspectAll(ctx, list) {
			asked[list[i]] = true
			if v.nodes[list[i].nodeKey] == nil {
				v.nodes[list[i].nodeKey] = node
			}
		}
		next := v.nextHead()
		if next == nil {
			return v, ctx.Err()
		}
		fetched, err := s.inspect(ctx, next.address, true)
		if err != nil {
			return nil, fmt.Errorf("fetch the metadata of %v: %w", next.nodeKey, err)
		}
		v.nodes[next.nodeKey] = fetched
		head = fetched
	}
}

// inspectAll asks nodes concurrently. The result has nil for each node that doesn't answer.
func (s *Service) inspectAll(ctx context.Context, list []address) []*holding {
	ctx, cancel := context.WithTimeout(ctx, s.scale.Scale(inspectTimeout))
	defer cancel()
	answers := make([]*holding, len(list))
	var calls sync.WaitGroup
	for i, at := range list {
		calls.Go(func() { answers[i], _ = s.inspect(ctx, at, false) })
	}
	calls.Wait()
	return answers
}

func (s *Service) inspect(ctx context.Context, at address, withView bool) (*holding, error) {
	conn, err := s.node.Peers().Conn(at.addr)
	if err != nil {
		return nil, err
	}
	answer, err := Inspect(ctx, conn, at.id, at.voter, &atollpb.InspectRequest{View: withView})
	if err != nil {
		return nil, err
	}
	return &holding{address: at, claim: answer.Claim, data: answer.Data, view: answer.Frame}, nil
}

// Inspect asks a data node or a metadata node what it has, and merges the parts of its answer.
func Inspect(ctx context.Context, conn grpc.ClientConnInterface, id string, isMetadataNode bool, r *atollpb.InspectRequest) (*atollpb.InspectResponse, error) {
	answer, err := inspectOnce(ctx, conn, id, isMetadataNode, r)
	if status.Code(err) == codes.Unavailable { // An idle connection learns of its peer's reboot only when it is used.
		return inspectOnce(ctx, conn, id, isMetadataNode, r)
	}
	return answer, err
}

func inspectOnce(ctx context.Context, conn grpc.ClientConnInterface, id string, isMetadataNode bool, r *atollpb.InspectRequest) (*atollpb.InspectResponse, error) {
	call := atollpb.NewDataHistoryClient(conn).Inspect
	if isMetadataNode {
		call = atollpb.NewMetadataHistoryClient(conn).Inspect
	}
	stream, err := call(ctx, r, grpc.WaitForReady(true))
	if err != nil {
		return nil, err
	}
	whole := new(atollpb.InspectResponse)
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		proto.Merge(whole, part)
	}
	if whole.Claim != nil && keyOf(whole.Claim) != (nodeKey{id, isMetadataNode}) {
		return nil, fmt.Errorf("%v answered at its address", keyOf(whole.Claim))
	}
	if r.View && !isComplete(whole) {
		return nil, errors.New("the answer is incomplete")
	}
	return whole, nil
}

func isComplete(r *atollpb.InspectResponse) bool {
	return r.Claim != nil && r.Frame.GetLast() && r.Frame.Cluster != nil
}
