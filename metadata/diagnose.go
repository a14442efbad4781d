package metadata

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/mtls"
)

const (
	voterHealthWait = 2 * time.Second // Enough for a new connection to another region, and well below the timeout of a scrape.
	// Namespaces whose usage is fetched in one request. It bounds the size of the leader's response.
	usesPerRequest = 1000
)

// diagnose returns the cluster's current problems and an overall verdict, for the admin API.
func (n *Node) diagnose(ctx context.Context, state *raftfsm.State) (adminapi.Diagnosis, error) {
	problems, err := n.runDiagnosis(ctx, state)
	if err != nil {
		return adminapi.Diagnosis{}, err
	}
	return diagnosis.Summarize(problems), nil
}

// runDiagnosis gathers the input of the diagnosis and runs it. It works whichever release the leader runs.
func (n *Node) runDiagnosis(ctx context.Context, state *raftfsm.State) (_ []adminapi.ClusterProblem, err error) {
	in := diagnosis.Input{State: state, Voters: n.voterHealth(ctx), TimeoutScale: n.config.TimeoutScale}
	in.Replicated = func(group uint32) iter.Seq[*atollpb.Namespace] {
		return n.control.NameIndex().Search(nameindex.ReplicatedIn(group), "").Namespaces
	}
	if in.Behind, err = n.control.Behind(ctx); err != nil {
		return nil, err
	}
	if in.Reports, err = n.reportsWithUsage(ctx, state); err != nil {
		return nil, err
	}
	in.Groups = n.groupStates(ctx, state)
	in.Now = time.Now()
	return diagnosis.Find(in), nil
}

// groupStates asks the leader, which may be in another region, about all groups at once. The diagnosis reports those that are missing.
func (n *Node) groupStates(ctx context.Context, state *raftfsm.State) map[uint32]*control.GroupState {
	states := map[uint32]*control.GroupState{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for g := range state.Groups() {
		calls.Go(func() {
			known, err := n.control.Group(ctx, g.Id)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			states[g.Id] = known
		})
	}
	calls.Wait()
	return states
}

// reportsWithUsage returns the data nodes' reports, with usage figures for the namespaces that the diagnosis checks.
func (n *Node) reportsWithUsage(ctx context.Context, state *raftfsm.State) ([]control.Report, error) {
	reports, err := n.control.Reports(ctx)
	if err != nil {
		return nil, err
	}
	atLimit, err := n.control.NamespacesAtLimit(ctx, state)
	if err != nil {
		return nil, err
	}
	uses := map[string][]*atollpb.NamespaceUse{}
	watched := diagnosis.Watched(slices.Concat(atLimit, control.ShardedNamespaceIDs(state), control.NewMoveDelays(state).WatchedNamespaces()), reports)
	for ids := range slices.Chunk(watched, usesPerRequest) {
		if reports, err = n.control.UsesOf(ctx, ids); err != nil {
			return nil, err
		}
		for _, r := range reports {
			uses[r.NodeId] = append(uses[r.NodeId], r.NamespaceUses...)
		}
	}
	tokenUses, err := n.tokenUsesByNode(ctx, diagnosis.ExportedNamespaces(state))
	if err != nil {
		return nil, err
	}
	for i, r := range reports {
		reports[i].NodeReport = proto.CloneOf(r.NodeReport) // on the leader, the original is shared with the controller
		reports[i].NamespaceUses = uses[r.NodeId]
		reports[i].TokenUses = tokenUses[r.NodeId]
	}
	return reports, nil
}

// tokenUsesByNode returns what each data node has reported about the tokens of the namespaces.
func (n *Node) tokenUsesByNode(ctx context.Context, namespaces []uint64) (map[string][]*atollpb.TokenUse, error) {
	uses := map[string][]*atollpb.TokenUse{}
	for _, id := range namespaces {
		reports, err := n.control.Uses(ctx, id)
		if err != nil {
			return nil, err
		}
		for _, r := range reports {
			uses[r.NodeId] = append(uses[r.NodeId], r.TokenUses...)
		}
	}
	return uses, nil
}

// voterHealth asks every metadata node for its health.
func (n *Node) voterHealth(ctx context.Context) []diagnosis.Voter {
	silent, _ := n.consensus.Silent(ctx) // on an error, every node is asked directly
	ctx, cancel := context.WithTimeout(ctx, voterHealthWait)
	defer cancel()
	members := n.consensus.Status().Voters
	voters := make([]diagnosis.Voter, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		v := &voters[i]
		v.ID = m.ID
		v.Zone = m.Zone
		v.NonVoter = m.NonVoter
		if since, is := silent[m.ID]; is {
			v.Silent = max(since, time.Millisecond)
			continue
		}
		all.Go(func() {
			answer, reached := n.requestVoterHealth(ctx, m)
			v.Reached = reached
			v.Health = answer.GetHealth()
			v.Version = answer.GetVersion()
			v.UpgradeHold = answer.GetUpgradeHold()
		})
	}
	all.Wait()
	return voters
}

func (n *Node) requestVoterHealth(ctx context.Context, v consensus.Voter) (_ *atollpb.FollowsResponse, reached bool) {
	if v.ID == n.config.NodeID {
		answer := &atollpb.FollowsResponse{}
		n.addHealth(answer)
		return answer, true
	}
	conn, err := n.consensus.Peers().Conn(v.ClusterAddr)
	if err != nil {
		return nil, false
	}
	answer, err := atollpb.NewConsensusClient(conn).Follows(ctx, &atollpb.FollowsRequest{ClusterId: n.consensus.ClusterID(), Health: true}, grpc.WaitForReady(false))
	return answer, err == nil || status.Code(err) == codes.Unimplemented // the first release answers Unimplemented
}

// addHealth fills in the answer to a request for this node's health.
func (n *Node) addHealth(answer *atollpb.FollowsResponse) {
	answer.Health = n.health()
	answer.Version = n.config.Version
	answer.UpgradeHold = n.config.UpgradeHold
}

// voterPrograms asks every metadata node which release it runs.
func (n *Node) voterPrograms(ctx context.Context) (list []adminapi.NodeProgram) {
	for _, v := range n.voterHealth(ctx) {
		live := v.Reached && v.Health.GetStopped() == ""
		list = append(list, adminapi.NodeProgram{ID: v.ID, Role: "metadata", Version: v.Version, Live: live, Holds: v.UpgradeHold})
	}
	return list
}

// health returns the facts from which the diagnosis derives this node's problems.
func (n *Node) health() *atollpb.MetadataHealth {
	s := n.consensus.Status()
	h := &atollpb.MetadataHealth{DiskFull: s.DiskFull}
	if s.Err != nil {
		h.Stopped = strings.ToValidUTF8(s.Err.Error(), "")
	}
	if n.config.Identity != nil {
		own, _ := n.config.Identity.Certificates()
		h.Certificates = mtls.AppendLife(h.Certificates, "cluster", own)
	}
	if n.config.HTTPCertificate != nil {
		h.Certificates = mtls.AppendLife(h.Certificates, "http", n.config.HTTPCertificate())
	}
	return h
}

// problemMetrics returns a collector that counts the cluster's problems by code. Only the leader exports the counts. If
// it can't run the diagnosis it exports nothing, because zeros would suggest a healthy cluster.
func (n *Node) problemMetrics() prometheus.Collector {
	return metric.New([]string{"code", "severity"}, func(emit func(float64, ...string)) {
		if _, ok := n.consensus.ReadyLeaderTerm(); !ok {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*voterHealthWait)
		defer cancel()
		problems, err := n.runDiagnosis(ctx, n.consensus.State())
		if err != nil {
			return
		}
		counts := map[string]float64{}
		for _, p := range problems {
			counts[p.Code]++
		}
		for _, k := range diagnosis.Kinds() {
			emit(counts[k.Code], k.Code, k.Severity)
		}
	}, metric.Of("atoll_problems", "Problems that atoll status lists, by code and severity. Reported by the metadata leader.", func(n float64) float64 { return n }))
}
