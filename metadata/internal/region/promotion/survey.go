package promotion

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/metadata/internal/region/succession"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The timeouts, before the timeout scale is applied.
const (
	inspectTimeout = 3 * time.Second  // A node that takes longer is absent.
	fetchTimeout   = 20 * time.Second // For a whole view.
	adoptTimeout   = 20 * time.Second // For this node to follow its neighbours into a new Raft log.
)

// errActive means that there is nothing to promote.
var errActive = errors.New("the region is already active")

// node is a data node or a metadata node. A server is both, under one id.
type node struct {
	id, addr, region string
	httpAddr         string // Only of a metadata node.
	metadata         bool

	answer *atollpb.InspectResponse // Nil if the node didn't answer.
	err    error

	writeErr     error // Why a node that has answered can't store a fence.
	cannotCommit bool  // A metadata node has answered, but its service has committed nothing in time.
}

func (n *node) String() string {
	if n.metadata {
		return "metadata node " + n.id
	}
	return "data node " + n.id
}

// nodesIn returns the nodes that a view lists.
func nodesIn(view *atollpb.ViewFrame) (list []*node) {
	for _, n := range view.Cluster.MetadataNodes {
		list = append(list, &node{id: n.Id, addr: n.ClusterAddr, httpAddr: n.HttpAddr, region: region.Of(view.Cluster, n.Region), metadata: true})
	}
	for _, n := range view.Nodes {
		list = append(list, &node{id: n.Id, addr: n.ClusterAddr, region: region.Of(view.Cluster, n.Region)})
	}
	return list
}

// survey is what the nodes of all regions have.
type survey struct {
	region  string // The one that is to be promoted.
	attempt *succession.Attempt
	view    *atollpb.ViewFrame // The newest metadata, in one frame.
	from    string             // The node that has it.
	nodes   []*node            // Those that the view lists.

	committed bool // The view is a node's committed state, and not the result of the salvaged Raft log.
	// rolledBack means that the active region has older disks. Its data nodes may then lack what the standbys have, so the nodes of all
	// regions take part.
	rolledBack bool
}

// takesPart reports whether a data node is fenced, and may become a primary, if it answers.
func (s *survey) takesPart(n *node) bool {
	return !n.metadata && (n.region == s.region || s.rolledBack)
}

// dataNodes returns the data nodes that take part, and have answered.
func (s *survey) dataNodes() []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !s.takesPart(n) || n.answer == nil })
}

// metadataNodes returns a region's metadata nodes.
func (s *survey) metadataNodes(name string) []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !n.metadata || n.region != name })
}

// donors returns the addresses of the metadata nodes in other regions whose Raft logs may be continued.
func (s *survey) donors() (addrs []string) {
	for _, n := range s.nodes {
		if s.rolledBack && n.metadata && n.region != s.region && n.answer != nil {
			addrs = append(addrs, n.addr)
		}
	}
	return addrs
}

// hasFences reports whether an earlier attempt has left some node fenced.
func (s *survey) hasFences() bool {
	return s.attempt.Fenced || slices.ContainsFunc(s.dataNodes(), func(n *node) bool { return n.answer.Fenced })
}

// listNodes makes s.nodes agree with the view, and returns those that have yet to be asked.
func (s *survey) listNodes() (unasked []*node) {
	known := s.nodes
	s.nodes = nodesIn(s.view)
	for _, n := range s.nodes {
		i := slices.IndexFunc(known, func(old *node) bool { return old.id == n.id && old.metadata == n.metadata && old.addr == n.addr })
		if i < 0 {
			unasked = append(unasked, n)
			continue
		}
		n.answer = known[i].answer
		n.err = known[i].err
		n.writeErr = known[i].writeErr
		n.cannotCommit = known[i].cannotCommit
	}
	return unasked
}

// survey asks all nodes, and changes nothing. It finds all that a promotion can be refused for, so that a dry run has the same outcome.
func (c *Coordinator) survey(ctx context.Context, own string) (*survey, error) {
	s := &survey{region: own}
	if err := c.surveyMetadataNodes(ctx, s); err != nil {
		return nil, err
	}
	if s.isActive() && s.attempt.Leader != "" {
		return nil, errActive
	}
	if err := c.inspectListedNodes(ctx, s); err != nil {
		return nil, err
	}
	s.rolledBack = len(c.olderVoters(ctx, s.view.Cluster, s.nodes)) > 0 || s.hasMissedActivation()
	if err := c.checkProgress(ctx, s); err != nil {
		return nil, err
	}
	// A leader that has just been lost is forgotten by now, and another promotion may have won.
	if err := c.surveyMetadataNodes(ctx, s); err != nil {
		return nil, err
	}
	if s.rolledBack { // A donor's log has replaced the one that the view was compared with.
		s.committed = false
		return s, c.inspectListedNodes(ctx, s)
	}
	if s.isActive() {
		return nil, errActive
	}
	return s, nil
}

// inspectListedNodes finds the newest view, and asks the nodes that it lists.
func (c *Coordinator) inspectListedNodes(ctx context.Context, s *survey) error {
	for {
		if err := c.fetchNewest(ctx, s); err != nil {
			return err
		}
		unasked := s.listNodes()
		if len(unasked) == 0 {
			break
		}
		c.inspectAll(ctx, unasked, &atollpb.InspectRequest{Candidacy: true})
	}
	for _, n := range s.nodes {
		if n.region == s.region && status.Code(n.err) == codes.Unimplemented {
			return refusef("%v runs an earlier release, or another kind of node has its address %s: upgrade it, or stop it", n, n.addr)
		}
	}
	return nil
}

// surveyMetadataNodes sets s.attempt.
func (c *Coordinator) surveyMetadataNodes(ctx context.Context, s *survey) error {
	adopting, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(adoptTimeout))
	defer cancel()
	attempt, err := c.Succession.Survey(ctx, s.donors()...)
	for errors.Is(err, succession.ErrReplaced) && retry.Sleep(adopting, pollEvery) {
		s.rolledBack = false // The promotion that has won has dealt with that.
		attempt, err = c.Succession.Survey(ctx)
	}
	if err != nil {
		return explain(err)
	}
	s.attempt = attempt
	return nil
}

// isActive reports whether the region's own Raft log leaves nothing to promote.
func (s *survey) isActive() bool {
	return isOnlyActive(s.attempt.State.Cluster(), s.region) && !s.attempt.Fenced
}

// hasMissedActivation reports whether the region's Raft log has it as a standby, although newer metadata has made it active.
func (s *survey) hasMissedActivation() bool {
	return isOnlyActive(s.view.Cluster, s.region) && region.IsStandby(s.attempt.State.Cluster(), s.region)
}

func isOnlyActive(cluster *atollpb.ClusterInfo, name string) bool {
	return region.Active(cluster) == name && cluster.GetRegions().GetSwitching() == nil
}

// surveyFenced brings a survey up to date after the fences were raised. A node that has joined since counts as absent.
func (c *Coordinator) surveyFenced(ctx context.Context, s *survey) error {
	fenced := s.dataNodes()
	for _, n := range c.inspectAgain(ctx, fenced, &atollpb.InspectRequest{Candidacy: true}) {
		if !n.answer.GetFenced() {
			return refusef("%v has stopped answering, or takes part in another promotion: repeat the command", n)
		}
		findDataNode(fenced, n.id).answer = n.answer
	}
	c.updateUnfencedLogs(ctx, s)
	if err := c.fetchNewest(ctx, s); err != nil {
		return err
	}
	s.listNodes()
	return nil
}

// updateUnfencedLogs asks the other regions' data nodes that have answered for their logs again. Their primaries may still take writes,
// which the fenced nodes no longer get.
func (c *Coordinator) updateUnfencedLogs(ctx context.Context, s *survey) {
	unfenced := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return s.takesPart(n) || n.candidacy() == nil })
	for _, n := range c.inspectAgain(ctx, unfenced, &atollpb.InspectRequest{Candidacy: true}) {
		if n.candidacy() != nil {
			findDataNode(unfenced, n.id).answer.Data = n.answer.Data
		}
	}
}

func (s *survey) claim() *lineage.Claim { return lineage.Of(s.view.Cluster, s.view.Revision) }

func findDataNode(nodes []*node, id string) *node {
	for _, n := range nodes {
		if n.id == id && !n.metadata {
			return n
		}
	}
	return nil
}

// inspectAgain returns copies of nodes with new answers.
func (c *Coordinator) inspectAgain(ctx context.Context, nodes []*node, r *atollpb.InspectRequest) (again []*node) {
	for _, n := range nodes {
		again = append(again, new(*n))
	}
	c.inspectAll(ctx, again, r)
	return again
}

func (c *Coordinator) inspectAll(ctx context.Context, nodes []*node, r *atollpb.InspectRequest) {
	ctx, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(inspectTimeout))
	defer cancel()
	var calls sync.WaitGroup
	for _, n := range nodes {
		calls.Go(func() { n.answer, n.err = c.inspect(ctx, n, r) })
	}
	calls.Wait()
}

func (c *Coordinator) inspect(ctx context.Context, n *node, r *atollpb.InspectRequest) (*atollpb.InspectResponse, error) {
	conn, err := c.Node.Peers().Conn(n.addr)
	if err != nil {
		return nil, fmt.Errorf("ask %v: %w", n, err)
	}
	return witness.Inspect(ctx, conn, n.id, n.metadata, r)
}
