package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// The other voters are asked only about a cluster of at least askFoundersFrom nodes. Three founders are a majority of any
	// smaller one, and a single founder has itself admitted the second voter.
	askFoundersFrom = 6
	foundersWait    = time.Second
)

// checkFoundersStayMajority refuses another voter if the nodes with bootstrap-expect would no longer be a majority. If they then lost
// their disks, they would found a second cluster while the others keep the first one running.
//
// The leader may be a later addition without that setting, so the other voters are asked too. Answers from a majority are enough:
// they include a founder's, and a cluster is founded only if every founder has the setting.
func (n *Node) checkFoundersStayMajority(ctx context.Context, r *atollpb.AddVoterRequest) error {
	if !n.joinsAsVoter(r) {
		return nil
	}
	voters := n.raftVoters()
	size := len(voters) + 1
	counts := make([]int, len(voters))
	errs := make([]error, len(voters))
	var requests sync.WaitGroup
	for i, voter := range voters {
		if size >= askFoundersFrom || string(voter.ID) == n.config.NodeID {
			requests.Go(func() { counts[i], errs[i] = n.foundersOf(ctx, voter) })
		}
	}
	requests.Wait()

	var objecting, silent []string
	allowed := size
	for i, voter := range voters {
		counts[i] = n.withoutStandbys(voter, counts[i])
		switch {
		case errs[i] != nil:
			silent = append(silent, string(voter.ID))
		case counts[i] > 0 && size >= 2*counts[i]:
			objecting = append(objecting, string(voter.ID))
			allowed = min(allowed, 2*counts[i]-1)
		}
	}
	if len(objecting) > 0 {
		return fmt.Errorf("bootstrap-expect is set on %s, which allows at most %d metadata nodes: delete it from the config file there, "+
			"which needs no restart, or restart without the flag or variable", strings.Join(objecting, ", "), allowed)
	}
	if len(silent) > 0 && 2*len(silent) >= len(voters) {
		return fmt.Errorf("too many metadata nodes don't answer: %s", strings.Join(silent, ", "))
	}
	return nil
}

// IndependentFounders returns the voters that would found a second cluster if all voters lost their disks, because they would ask no
// non-voter first. Voters that don't answer are left out.
func (n *Node) IndependentFounders(ctx context.Context) []string {
	voters := n.raftVoters()
	ids := make([]string, len(voters))
	var requests sync.WaitGroup
	for i, voter := range voters {
		requests.Go(func() {
			count, err := n.foundersOf(ctx, voter)
			if err == nil && count > 0 && count <= len(voters) {
				ids[i] = string(voter.ID)
			}
		})
	}
	requests.Wait()
	slices.Sort(ids)
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// ownFounders returns the result of Config.Founders, or 0 if Config.Join lists only nodes of other regions. A standby that has the
// founders' settings is not a founder.
func (n *Node) ownFounders() int {
	if n.config.Founders == nil {
		return 0
	}
	_, listed := n.countOtherRegions()
	if listed > 0 && listed == len(n.config.Join) {
		return 0
	}
	return n.config.Founders()
}

// withoutStandbys reduces a voter's count of founders to those of this region, since only they count towards a majority. Another voter's
// join list is unknown, so it is assumed to have all standbys, but three founders at least (see askFoundersFrom).
func (n *Node) withoutStandbys(voter raft.Server, founders int) int {
	all, listed := n.countOtherRegions()
	if string(voter.ID) == n.config.NodeID {
		return max(founders-listed, min(founders, 1))
	}
	return max(founders-all, min(founders, askFoundersFrom/2))
}

// countOtherRegions counts the metadata nodes outside this node's region, and those of them that Config.Join lists.
func (n *Node) countOtherRegions() (all, listed int) {
	cluster := n.fsm.State().Cluster()
	own := region.Of(cluster, metadataNode(cluster, n.config.NodeID).GetRegion())
	for _, m := range cluster.GetMetadataNodes() {
		if region.Of(cluster, m.Region) == own {
			continue
		}
		all++
		if slices.Contains(n.config.Join, m.ClusterAddr) {
			listed++
		}
	}
	return all, listed
}

// foundersOf returns the result of a voter's ownFounders.
func (n *Node) foundersOf(ctx context.Context, voter raft.Server) (int, error) {
	if string(voter.ID) == n.config.NodeID {
		return n.ownFounders(), nil
	}
	conn, err := n.peers.Conn(string(voter.Address))
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, foundersWait)
	defer cancel()
	answer, err := atollpb.NewConsensusClient(conn).Follows(ctx, &atollpb.FollowsRequest{ClusterId: n.ClusterID(), Founders: true}, grpc.WaitForReady(false))
	return int(answer.GetFounders()), err
}
