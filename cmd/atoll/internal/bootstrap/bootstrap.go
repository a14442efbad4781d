// Package bootstrap forms a cluster from nodes that share a list of metadata nodes and a secret, and brings a node with
// an empty disk back into its cluster.
//
// The simple way is to let the first node of the list found the cluster whenever its disk is empty. But a node can't
// tell a first start from a lost disk, and would then found a second cluster beside the one that has the data. Asking a
// majority is not enough either, because two of three disks may be lost while the third node is unreachable.
//
// So a node without a cluster asks every node of the list which cluster it belongs to, and repeats that until one of
// these holds:
//
//   - Some nodes belong to a cluster, and all of those to the same one. The node asks one of them for an invitation in
//     its own name, and enrolls with it like any invited node. The invitation also lets it replace its former self.
//   - Every node of the list has answered, and none belongs to a cluster. The one with the lowest node id founds it.
//     All must have the same list, so that they agree on that node.
//
// A node names its cluster from the moment that it has stored the cluster's id or a certificate. A second cluster can
// therefore be founded only if every node of the list has lost its disk. The metadata nodes keep two rules that go with
// this. Data nodes are admitted only after all expected metadata nodes have joined, so that the founder's disk is never
// the only one that knows of a cluster with data. And the nodes of the list stay a majority of the metadata nodes, so
// that the first cluster can't go on without them.
//
// The list may name the metadata nodes of several regions. Those of the standby regions then have no bootstrap-expect, and
// never found the cluster, but they too must answer and be empty. So a region that is rebuilt joins the one that survived.
//
// The secret is only needed to obtain an invitation. A node that has a valid certificate runs whatever its secret is,
// which lets an operator change the secret one node at a time.
package bootstrap

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

const (
	checkWait  = time.Second      // How long a start waits for the peers to say which cluster they belong to.
	askWait    = 2 * time.Second  // The same for each later round.
	inviteWait = 15 * time.Second // Timeout for obtaining an invitation and enrolling with it.
	retryMin   = 50 * time.Millisecond
	retryMax   = 500 * time.Millisecond
	// verifyEvery is the interval at which a member asks again, until a majority of the peers has confirmed its cluster.
	verifyEvery = 2 * time.Second
	// logEvery is the interval between warnings while a node waits.
	logEvery = 5 * time.Second
)

// Config configures a Node.
type Config struct {
	Secret *mtls.ClusterSecret
	Peers  []string // Cluster addresses of the metadata nodes, which may include this node's.
	Expect int      // The number of metadata nodes. If it is 0, this node takes no part in founding a cluster.

	NodeID   string
	Region   string
	Roles    []mtls.Role
	Group    uint32
	Identity *mtls.Identity
	// AnyCluster lets a node join its peers' cluster although its certificate is from another one.
	AnyCluster bool

	TimeoutScale rpc.TimeoutScale
	Log          *slog.Logger
}

// Metadata is the process's own metadata node.
type Metadata interface {
	ClusterID() string
	Bootstrap() error
	LockedOut(*atollpb.BootstrapRequest) bool
	Invite(context.Context, *atollpb.BootstrapRequest) (mtls.JoinToken, error)
}

// Node is one process's part in the bootstrap.
type Node struct {
	config    Config
	processID string
	meta      atomic.Pointer[Metadata] // Nil without a metadata node, or until it is open.
	waiting   atomic.Pointer[error]
	initial   *x509.Certificate // The process's certificate at its start, or nil.
	confirmed bool              // A majority of the peers has confirmed this node's cluster.
}

// New returns a Node. It doesn't use the network.
func New(c Config) *Node {
	c.Peers = slices.Sorted(slices.Values(c.Peers))
	initial, _ := c.Identity.Certificates()
	return &Node{config: c, processID: rand.Text(), initial: initial}
}

// SetMetadata hands over the process's metadata node once it is open.
func (n *Node) SetMetadata(m Metadata) { n.meta.Store(&m) }

// WaitReason returns the reason why Join has not returned yet, or nil.
func (n *Node) WaitReason() error {
	if err := n.waiting.Load(); err != nil {
		return *err
	}
	return nil
}

// clusterID returns the id of the cluster that this process belongs to, or "".
func (n *Node) clusterID() string {
	if m := n.meta.Load(); m != nil && (*m).ClusterID() != "" {
		return (*m).ClusterID()
	}
	own, _ := n.config.Identity.OwnName()
	return own.ClusterID
}

// describeSelf describes this node for a decision.
func (n *Node) describeSelf() self {
	s := self{processID: n.processID, peers: n.config.Peers, expect: n.config.Expect}
	if !n.config.AnyCluster {
		s.clusterID = n.clusterID()
	}
	return s
}

// CheckPeers asks the peers once, before a node that has a certificate opens its data. It fails if most of them belong to
// another cluster. If the cluster no longer accepts the certificate, it tries once to get a new one. Peers that don't
// answer are no error, because a node must be able to start while the metadata service is down.
func (n *Node) CheckPeers(ctx context.Context) error {
	if _, ok := n.config.Identity.OwnName(); !ok {
		return nil
	}
	s, answers := n.describeSelf(), n.queryPeers(ctx, checkWait)
	var err error
	if n.confirmed, err = s.checkMajorityInSameCluster(answers); err != nil {
		return err
	}
	switch d := s.decideNextStep(answers); {
	case d.fatal != nil:
		n.config.Log.Warn("this node runs with its certificate, but could not rejoin after losing its disk", "err", d.fatal)
	case d.lockedOut:
		if err := n.enroll(ctx, d.members); err != nil {
			n.config.Log.Warn("the cluster may not accept this node's certificate, and gave it no new one", "err", err)
		}
	}
	return nil
}

// VerifyCluster repeats the comparison of CheckPeers until most peers have confirmed this node's cluster, or ctx ends. It catches a
// directory of another cluster that was started before its peers.
func (n *Node) VerifyCluster(ctx context.Context) (err error) {
	for !n.confirmed && err == nil && retry.Sleep(ctx, verifyEvery) {
		n.confirmed, err = n.describeSelf().checkMajorityInSameCluster(n.queryPeers(ctx, askWait))
	}
	return err
}

// Join returns once the process has a new certificate of the cluster, or has founded the cluster. It waits for as long
// as that may still become possible, and fails if this node's settings or directory contradict those of most peers.
func (n *Node) Join(ctx context.Context) error {
	defer n.waiting.Store(nil)
	backoff, logged := retry.Backoff{Min: retryMin, Max: retryMax}, time.Now()
	for {
		d := n.describeSelf().decideNextStep(n.queryPeers(ctx, askWait))
		// A metadata node that has the cluster's state signs its own certificate, for example after a restore.
		if now, _ := n.config.Identity.Certificates(); now != n.initial {
			return nil
		}
		err := d.wait
		switch {
		case d.fatal != nil:
			return d.fatal
		case d.found:
			n.config.Log.Info("all metadata nodes are empty: founding a new cluster", "metadata_nodes", n.config.Expect)
			return (*n.meta.Load()).Bootstrap()
		case len(d.members) > 0:
			if err = n.enroll(ctx, d.members); err == nil || permanent(err) {
				return err
			}
		}
		n.waiting.Store(&err)
		if time.Since(logged) > logEvery && ctx.Err() == nil {
			n.config.Log.Warn("can't join or found the cluster yet", "err", err)
			logged = time.Now()
		}
		if !backoff.Wait(ctx) {
			return ctx.Err()
		}
	}
}

// permanent reports whether enrolling has failed in a way that another invitation wouldn't change. Retrying would only
// fill the cluster's table of invitations.
func permanent(err error) bool {
	return errors.Is(err, mtls.ErrRefused) || errors.Is(err, mtls.ErrClock) || errors.Is(err, mtls.ErrForeign) || errors.Is(err, mtls.ErrOtherCluster)
}

// enroll obtains an invitation from one of the cluster's metadata nodes, and redeems it.
func (n *Node) enroll(ctx context.Context, members []string) error {
	c := n.config
	ctx, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(inviteWait))
	defer cancel()
	var errs []error
	for _, addr := range members {
		a := n.askPeer(ctx, addr, true)
		if a.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", addr, a.err))
			continue
		}
		token, err := mtls.ParseJoinToken(a.GetJoinToken())
		if err != nil {
			return fmt.Errorf("%s: %w", addr, err)
		}
		return c.Identity.Enroll(ctx, mtls.Invitation{Token: token, Addrs: members, NodeID: c.NodeID, Roles: c.Roles, ClusterID: n.describeSelf().clusterID}, c.Log)
	}
	return fmt.Errorf("the cluster exists, but didn't issue a join token to this node: %s", oneLine(errs))
}
