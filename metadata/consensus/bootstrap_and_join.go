package consensus

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Run initialises or joins the cluster, and keeps this node's addresses in the cluster record up to date. It returns
// nil when the context ends, and an error when the node fails. ErrForeign means that the node belongs to another
// cluster, and ErrTaken that another node has its id or cluster address.
func (n *Node) Run(ctx context.Context) error {
	reasons := reasons{}
	for {
		changed := n.LeaderChanged()
		err := n.reconcile(ctx)
		switch {
		case n.failure.Load() != nil:
			return n.stopError()
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, ErrForeign), errors.Is(err, ErrTaken):
			return err
		}
		reasons.logSetupError(n.log, err)
		select {
		case <-ctx.Done():
		case <-n.failed:
		case <-changed:
		case <-time.After(reconcileWait):
		}
	}
}

// reasons counts the errors of reconcile by their text. Some errors are normal during startup, so an error is logged as
// a warning only on its second occurrence, and only once until reconcile succeeds.
type reasons map[string]int

// reasonsMax bounds the map, because error texts may contain ephemeral port numbers.
const reasonsMax = 64

// logSetupError counts and logs an error. A nil error resets the counts.
func (r reasons) logSetupError(log *slog.Logger, err error) {
	if err == nil || len(r) == reasonsMax {
		clear(r)
	}
	if err == nil {
		return
	}
	r[err.Error()]++
	level := slog.LevelDebug
	if r[err.Error()] == 2 {
		level = slog.LevelWarn
	}
	log.Log(context.Background(), level, "metadata node is not settled yet: it tries again", "err", err)
}

// reconcile performs the outstanding steps to make this node a voter of an initialised cluster. Run calls it
// repeatedly.
func (n *Node) reconcile(ctx context.Context) error {
	if err := n.CheckNotFenced(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callWait)
	defer cancel()
	if n.ClusterID() == "" {
		if err := n.learnClusterID(ctx); err != nil {
			return err
		}
	}
	if n.raft.State() == raft.Leader {
		if _, err := n.awaitReadyTerm(ctx); err != nil {
			return err
		}
		if n.fsm.State().Cluster() == nil {
			return n.initialiseCluster(ctx)
		}
	}
	cluster := n.fsm.State().Cluster()
	if cluster != nil && cluster.ClusterId != n.ClusterID() {
		return fmt.Errorf("metadata directory %s holds the data of cluster %s, but its identity file names cluster %s: %w", n.config.Dir, cluster.ClusterId, n.ClusterID(), ErrForeign)
	}
	if cluster != nil {
		if err := n.updateIdentity(func(id *identity) { id.LineageID = lineage.RaftLogID(cluster) }); err != nil {
			return err
		}
	}
	if err := n.joinPromotedLog(ctx); err != nil {
		return err
	}
	if err := n.adaptToVoterCount(); err != nil {
		return err
	}
	if err := n.ensureVoter(ctx, cluster); err != nil {
		return err
	}
	return errors.Join(n.recoverAdminToken(ctx, cluster), n.reconcileSuffrage(ctx))
}

// Bootstrap makes this node the only voter of a new cluster, although it was opened with Config.Join. The caller must have
// made sure that no cluster exists, and that no other node founds one. Call it before Run.
func (n *Node) Bootstrap() error {
	if n.ClusterID() != "" {
		return fmt.Errorf("create a cluster: metadata directory %s %w", n.config.Dir, ErrForeign)
	}
	// After a crash that follows this write, Open bootstraps Raft.
	if err := n.updateIdentity(func(id *identity) { id.ClusterID, id.Joined = newID(), false }); err != nil {
		return err
	}
	if err := n.raft.BootstrapCluster(n.singleVoterConfig()).Error(); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	return n.startElectionNow()
}

// singleVoterConfig returns the Raft configuration of a new cluster.
func (n *Node) singleVoterConfig() raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(n.config.NodeID), Address: n.transport.LocalAddr()}}}
}

// startElectionNow makes a follower without a leader start an election at once. Raft checks for a leader whenever its heartbeat
// timeout is lowered.
func (n *Node) startElectionNow() error {
	usual := n.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	return errors.Join(n.raft.ReloadConfig(longer), n.raft.ReloadConfig(usual))
}

// learnClusterID asks the nodes in Config.Join for their cluster's id, and stores it in the identity file.
func (n *Node) learnClusterID(ctx context.Context) error {
	response, err := n.requestJoinFromAny(ctx, n.config.Join)
	if response == nil {
		return err
	}
	if n.config.Region != "" && !response.RegionChecked { // A standby would become a voter.
		return errors.New("a new node can have a region only from format version 5 on, and a metadata node runs an earlier release: finish the upgrade first")
	}
	return n.updateIdentity(func(id *identity) { id.ClusterID = response.ClusterId })
}

// requestJoinFromAny calls requestJoin for each address but this node's own, until a call succeeds. Both results are nil if there
// is no other address.
func (n *Node) requestJoinFromAny(ctx context.Context, addrs []string) (*atollpb.AddVoterResponse, error) {
	var errs []error
	for _, addr := range addrs {
		if addr == n.config.ClusterAddr {
			continue
		}
		response, err := n.requestJoin(ctx, addr)
		if err == nil {
			return response, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// requestJoin asks the node at an address to make this node a voter.
func (n *Node) requestJoin(ctx context.Context, addr string) (*atollpb.AddVoterResponse, error) {
	conn, err := n.peers.Conn(addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, voterWait)
	defer cancel()
	response, err := atollpb.NewConsensusClient(conn).AddVoter(ctx, &atollpb.AddVoterRequest{
		ClusterId: n.ClusterID(), NodeId: n.config.NodeID, Incarnation: n.incarnation,
		ClusterAddr: n.config.ClusterAddr, HttpAddr: n.config.HTTPAddr, WireVersion: rpc.WireVersion,
		FormatVersion: rpc.FormatNewest, Zone: n.config.Zone, Region: n.config.Region,
	})
	message := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.OK:
		return response, nil
	case codes.FailedPrecondition:
		return nil, fmt.Errorf("join metadata node %s: %s: %w", addr, message, ErrForeign)
	case codes.AlreadyExists:
		return nil, fmt.Errorf("join metadata node %s: %w: %s", addr, ErrTaken, message)
	}
	return nil, fmt.Errorf("join metadata node %s: %s", addr, message)
}

// initialiseCluster proposes InitCluster. The admin secret is written to disk first, so that a crash can't lose it.
func (n *Node) initialiseCluster(ctx context.Context) error {
	secret, err := adminSecret(n.config.Machine, n.config.AdminTokenFile)
	if err != nil {
		n.fail(err)
		return err
	}
	key := make([]byte, raftfsm.HashBytes)
	_, _ = rand.Read(key) // never fails
	_, err = n.Propose(ctx, &raftfsm.InitCluster{
		ClusterID: n.ClusterID(), MetadataHistoryID: newID(), TokenKey: key,
		AdminToken:    raftfsm.NewToken{ID: newID(), Hash: HashSecret(key, secret), Role: atollpb.Role_ROLE_ADMIN, Label: "admin"},
		MetadataNode:  raftfsm.MetadataNode{ID: n.config.NodeID, Incarnation: n.incarnation, ClusterAddr: n.config.ClusterAddr, HTTPAddr: n.config.HTTPAddr, Region: n.config.Region},
		FormatVersion: rpc.FormatNewest,
	}, ProposeOptions{Actor: "control"})
	refusal, refused := errors.AsType[*raftfsm.Error](err)
	switch {
	case refused && refusal.Code == raftfsm.CodePrecondition:
		err = nil // an earlier attempt timed out but was committed
	case refused && refusal.Code == raftfsm.CodeInvalid: // Retrying is pointless: the same values would be refused again.
		n.fail(fmt.Errorf("initialise the cluster: %w", refusal))
	}
	if err == nil {
		n.log.Info("cluster initialised", "cluster", n.ClusterID(), "admin_token_file", n.config.AdminTokenFile)
	}
	return err
}

// adaptToVoterCount adapts Raft's timeouts to the number of voters, and stores that number for the next start.
func (n *Node) adaptToVoterCount() error {
	voters := len(n.raftServers()) // A switch can give the non-voters a vote at any time.
	if voters == 0 {
		return nil
	}
	rc, scale := n.raft.ReloadableConfig(), n.config.TimeoutScale
	if voters > 1 && n.config.Timing == nil && rc.HeartbeatTimeout == fastTiming().scaled(scale).Heartbeat {
		grown := grownTiming().scaled(scale)
		rc.HeartbeatTimeout, rc.ElectionTimeout = grown.Heartbeat, grown.Election
		if err := n.raft.ReloadConfig(rc); err != nil {
			return fmt.Errorf("change raft timeouts: %w", err)
		}
	}
	return n.updateIdentity(func(id *identity) { id.Voters = voters })
}

// checkNotReplaced returns ErrTaken if the cluster has replaced this directory with another one under the same node id.
// That happens if this directory was presumed lost and then reappears; it lacks the votes and entries that its
// replacement has acknowledged. The check runs on the leader. It uses a linearizable read, because the local state may
// predate this directory's own admission.
func (n *Node) checkNotReplaced(ctx context.Context) error {
	state, err := n.Read(ctx)
	if err != nil {
		return err
	}
	if m := metadataNode(state.Cluster(), n.config.NodeID); m != nil && m.Incarnation != n.incarnation {
		return fmt.Errorf("%w: the directory %s is out of date, because metadata node %q has since rejoined the cluster with a new directory: start the node with the new directory", ErrTaken, n.config.Dir, m.Id)
	}
	return nil
}

// ensureVoter makes sure that this node is in the Raft configuration, and is registered with its current addresses, zone and region.
//
// A follower can't tell from its own state whether its directory was replaced, because it may never catch up. The
// leader resumes replication where the replacement stopped. If this directory has compacted its log beyond that index,
// it rejects every append and is sent the same old snapshot again and again. So a follower asks the leader once per
// start, even if its own state lists it as a voter. The request changes nothing for a registered voter, and fails with
// ErrTaken for a replaced directory. It is not sent before a leader has contacted this node, because it would add a
// removed voter again.
func (n *Node) ensureVoter(ctx context.Context, cluster *atollpb.ClusterInfo) error {
	m := metadataNode(cluster, n.config.NodeID)
	registered := n.hasServer(n.config.NodeID, n.config.ClusterAddr) && m != nil && m.Incarnation == n.incarnation &&
		m.ClusterAddr == n.config.ClusterAddr && m.HttpAddr == n.config.HTTPAddr
	state := n.fsm.State()
	hasLocation := m.GetZone() == state.ZoneForCommand(n.config.Zone) && m.GetRegion() == state.RegionForCommand(n.config.NodeID, n.config.Region)
	if n.raft.State() == raft.Leader {
		switch {
		case registered && hasLocation:
			return nil
		case m != nil && m.Incarnation != n.incarnation:
			return n.checkNotReplaced(ctx)
		}
		return n.addVoter(ctx, &atollpb.AddVoterRequest{
			NodeId: n.config.NodeID, Incarnation: n.incarnation, ClusterAddr: n.config.ClusterAddr, HttpAddr: n.config.HTTPAddr,
			FormatVersion: rpc.FormatNewest, Zone: n.config.Zone, Region: n.config.Region,
		})
	}
	_, leader, hasLeader := n.Leader()
	upToDate := n.admitted && hasLocation
	if registered && (upToDate || !hasLeader) {
		return nil
	}
	if !hasLeader && n.isOnlyVoter() {
		return nil // The only voter is about to elect itself.
	}
	addrs := n.config.Join
	if hasLeader {
		addrs = []string{leader}
	}
	response, err := n.requestJoinFromAny(ctx, addrs)
	if response != nil {
		n.admitted = true
	}
	return err
}
