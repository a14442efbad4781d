// Package witness finds the nodes that have metadata which the service has lost, and recovers from them.
//
// Such a node is a witness. The gate refuses its calls, so it keeps its state. The service records it in Raft, and refuses
// changes from then on. A recovery asks every node for its claim, continues one branch in a new lineage, and reports what only
// the others had.
package witness

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	probeEvery = time.Second
	// suspectsMax bounds the claims that wait to be recorded. A node whose claim is dropped calls again.
	suspectsMax = 16
)

// Service runs on every metadata node.
type Service struct {
	node    *consensus.Node
	control *control.Controller
	scale   rpc.TimeoutScale
	log     *slog.Logger

	suspects   chan *lineage.Claim
	recovering sync.Mutex
}

// New returns a Service. Call Run to start its background work.
func New(node *consensus.Node, controller *control.Controller, scale rpc.TimeoutScale, log *slog.Logger) *Service {
	return &Service{node: node, control: controller, scale: scale, log: log, suspects: make(chan *lineage.Claim, suspectsMax)}
}

// Claim implements gate.Gate.Own.
func (s *Service) Claim() *lineage.Claim {
	claim := s.node.ClaimOf(s.node.Committed())
	if announced := s.node.LeaderRevision(); claim != nil && announced > claim.Revision {
		claim.LeaderRevision = announced
	}
	return claim
}

// CatchUp implements gate.Gate.CatchUp.
func (s *Service) CatchUp(ctx context.Context) (leads bool, err error) {
	if !s.leads() {
		return false, nil
	}
	_, err = s.node.Read(ctx)
	return true, err
}

// Observe implements gate.Gate.Observe.
func (s *Service) Observe(peer *lineage.Claim, relation lineage.Relation) {
	mayLag := relation == lineage.Ahead && !s.leads()
	if !relation.KnowsMore() || mayLag || !s.node.State().TakesWitness(peer) {
		return
	}
	select {
	case s.suspects <- peer:
	default:
	}
}

func (s *Service) leads() bool {
	id, _, ok := s.node.Leader()
	return ok && id == s.node.NodeID()
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { s.runTerms(ctx) })
	tasks.Go(func() {
		for retry.Sleep(ctx, probeEvery) {
			s.inspectAll(ctx, s.nodesToProbe(ctx))
		}
	})
	for {
		select {
		case <-ctx.Done():
			return
		case claim := <-s.suspects:
			if err := s.record(ctx, claim); err != nil {
				s.log.Debug("can't check a node's metadata against the service's", "node_id", claim.Node, "err", err)
			}
		}
	}
}

// record makes a node a witness, if it knows more than the service.
func (s *Service) record(ctx context.Context, claim *lineage.Claim) error {
	state, err := s.node.Read(ctx)
	if err != nil {
		return err
	}
	if !lineage.Compare(state.Claim(), claim).KnowsMore() || !state.TakesWitness(claim) {
		return nil
	}
	s.log.Error("a node has metadata that the service lacks: see atoll status", "node_id", claim.Node, "node_revision", claim.Revision, "revision", state.Revision())
	behind, err := s.control.Behind(ctx)
	if err != nil || slices.ContainsFunc(behind, isEarlierVoter) { // An earlier release would stop at the command.
		return err
	}
	_, err = s.node.Propose(ctx, &raftfsm.RecordWitness{Claim: lineage.Brief(claim)}, consensus.ProposeOptions{Actor: "control", Again: true})
	return err
}

// isEarlierVoter reports whether a metadata node is known to run a release that lacks the command RecordWitness.
func isEarlierVoter(b control.Behind) bool {
	return b.Role == atollpb.NodeRole_NODE_ROLE_META && b.Format != 0 && !feature.Lineage.EnabledAt(b.Format)
}

// runTerms gives each of this node's terms as the leader a segment at once. Until then, a voter with entries that the leader
// lacks couldn't tell it from a leader that has yet to apply them.
func (s *Service) runTerms(ctx context.Context) {
	loop := leadership.Loop{Node: s.node, Interval: probeEvery, ReadFirst: true}
	loop.Run(ctx, func(term *leadership.Term) {
		for term.Next() {
			if err := s.beginTerm(ctx, term.Number); err != nil {
				s.log.Debug("can't begin the term's segment", "err", err)
			}
		}
	})
}

func (s *Service) beginTerm(ctx context.Context, term uint64) error {
	cluster := s.node.State().Cluster()
	if !feature.Lineage.EnabledAt(cluster.GetFormatVersion()) || len(cluster.MetadataNodes) == 1 || cluster.Lineage.GetTerm() == term {
		return nil
	}
	_, err := s.node.ProposeInTerm(ctx, term, &raftfsm.BeginTerm{})
	return err
}

// nodesToProbe returns the nodes with which no other call may exchange claims. For the leader, those are the data nodes that
// don't report, perhaps because they follow a superseded service, and the silent metadata nodes of a cluster with regions, which
// may be on the other side of a promotion. For a node without a leader, they are the other voters.
func (s *Service) nodesToProbe(ctx context.Context) (list []address) {
	state := s.node.Committed()
	if !feature.Lineage.EnabledAt(state.Format()) {
		return nil
	}
	if _, _, ok := s.node.Leader(); !ok || s.node.Rival() != "" {
		return voterAddresses(state.Cluster())
	}
	if !s.leads() {
		return nil
	}
	reports, _ := s.control.Reports(ctx) // The next round tries again.
	for _, r := range reports {
		if node := state.Node(r.NodeId); node != nil && !r.Live {
			list = append(list, address{nodeKey{id: node.Id}, node.ClusterAddr})
		}
	}
	if state.Cluster().Regions == nil {
		return list
	}
	silent, _ := s.node.Silent(ctx)
	for _, at := range voterAddresses(state.Cluster()) {
		if _, isSilent := silent[at.id]; isSilent {
			list = append(list, at)
		}
	}
	return list
}
