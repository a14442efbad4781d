package failback

import (
	"context"
	"iter"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	announceEvery   = 500 * time.Millisecond
	announceTimeout = 2 * time.Second
	// askTimeout is all that a broken link may add to the restart of a region. It covers a new connection over a long link.
	askTimeout = 2 * time.Second
)

// Knowledge is what a node knows about the cluster. It is zero if the node has no metadata.
type Knowledge struct {
	Own       *lineage.Claim
	Successor *lineage.Claim // The promoted lineage that has stopped the node, or nil.
	Cluster   *atollpb.ClusterInfo
	Nodes     iter.Seq[*atollpb.Node]
}

// recipient is a data node or a metadata node. A server is both, at one address.
type recipient struct {
	addr     string
	metadata bool
}

// announcement returns the promoted lineage that the node knows of, and the nodes that may not know it.
func (k Knowledge) announcement() (promoted *lineage.Claim, recipients []recipient) {
	promoted = k.Successor
	if promoted == nil {
		promoted = k.Own
	}
	if promoted.GetPromotionId() == "" {
		return nil, nil
	}
	// A stopped node's metadata doesn't say which region is active now.
	mayNotKnow := func(name string) bool { return k.Successor != nil || region.IsStandby(k.Cluster, name) }
	for _, node := range k.Cluster.GetMetadataNodes() {
		if mayNotKnow(node.Region) {
			recipients = append(recipients, recipient{addr: node.ClusterAddr, metadata: true})
		}
	}
	for node := range k.Nodes {
		if mayNotKnow(node.Region) {
			recipients = append(recipients, recipient{addr: node.ClusterAddr})
		}
	}
	return lineage.Brief(promoted), recipients
}

// Announcer tells other nodes about a promotion, until each has answered once. It makes no calls in a cluster without a promotion.
type Announcer struct {
	Knowledge func() Knowledge
	Conn      func(addr string) (grpc.ClientConnInterface, error)
}

// Run works until ctx ends.
func (a Announcer) Run(ctx context.Context) {
	told := map[recipient]string{} // The id of the last lineage that was announced.
	for range retry.Ticks(ctx, announceEvery) {
		promoted, recipients := a.Knowledge().announcement()
		answered := make([]bool, len(recipients))
		var calls sync.WaitGroup
		for i, to := range recipients {
			if told[to] != promoted.HistoryId {
				calls.Go(func() { answered[i] = a.announce(ctx, to, promoted) == nil })
			}
		}
		calls.Wait()
		for i, to := range recipients {
			if answered[i] {
				told[to] = promoted.HistoryId
			}
		}
	}
}

// AskStandbys sends an empty announcement to the metadata nodes of the standby regions. If one was promoted, the gate sees that in its answer.
func (a Announcer) AskStandbys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	cluster := a.Knowledge().Cluster
	var calls sync.WaitGroup
	for _, node := range cluster.GetMetadataNodes() {
		if region.IsStandby(cluster, node.Region) {
			calls.Go(func() {
				_ = a.announce(ctx, recipient{addr: node.ClusterAddr, metadata: true}, nil) // The active region must start without it.
			})
		}
	}
	calls.Wait()
}

func (a Announcer) announce(ctx context.Context, to recipient, promoted *lineage.Claim) error {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	conn, err := a.Conn(to.addr)
	if err != nil {
		return err
	}
	call := atollpb.NewDataFailbackClient(conn).Announce
	if to.metadata {
		call = atollpb.NewMetadataFailbackClient(conn).Announce
	}
	_, err = call(ctx, &atollpb.AnnounceRequest{Promoted: promoted})
	return err
}

// Receive treats an announcement like a call from a node of the promoted lineage. It ignores any other claim. The gate has
// not checked the origin of an announced claim, so even one that names a metadata node must be plausible.
func Receive(g *gate.Gate, cluster *atollpb.ClusterInfo, r *atollpb.AnnounceRequest) {
	own := g.Own()
	promoted := lineage.Brief(r.GetPromoted())
	if lineage.Promoted(promoted, own) && IsPlausible(cluster, promoted) {
		g.Observe(promoted, lineage.Compare(own, promoted))
	}
}
