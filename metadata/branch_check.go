package metadata

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/metadata/internal/region/lostchange"
	"github.com/atolldb/atoll/metadata/internal/region/promotion"
	"github.com/atolldb/atoll/metadata/internal/region/succession"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// branchCheck connects a node's gate to its witness service. Raft needs the gate's dial options before the service can exist.
type branchCheck struct {
	gate       gate.Gate
	witnesses  atomic.Pointer[witness.Service]
	succession *succession.Service // Set before witnesses.
}

func (h *branchCheck) connect(witnesses *witness.Service, successions *succession.Service) {
	h.succession = successions
	h.witnesses.Store(witnesses)
}

func newBranchCheck() *branchCheck {
	h := new(branchCheck)
	h.gate.Own = func() *lineage.Claim {
		if service := h.witnesses.Load(); service != nil {
			return cmp.Or(h.succession.RelayedClaim(), service.Claim())
		}
		return nil // Without a claim, the gate calls nothing else.
	}
	h.gate.Observe = func(peer *lineage.Claim, relation lineage.Relation) {
		if superseded := h.succession.Observe(peer); !superseded {
			h.witnesses.Load().Observe(peer, relation)
		}
	}
	h.gate.CatchUp = func(ctx context.Context) (bool, error) { return h.witnesses.Load().CatchUp(ctx) }
	return h
}

// committedSource streams the state that the node's claim names, because a restarted data node waits for that.
type committedSource struct{ *consensus.Node }

// State implements watch.Source.
func (s committedSource) State() *raftfsm.State { return s.Committed() }

// lineageServer implements atollpb.MetadataHistoryServer.
type lineageServer struct {
	witness.Server
	promotions *promotion.Coordinator
}

// Recover carries out a recovery that another metadata node has forwarded.
func (s lineageServer) Recover(ctx context.Context, r *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
	if r.WithoutLeader {
		return s.promotions.RecoverForwarded(ctx, r)
	}
	return s.Server.Recover(ctx, r)
}

// explainingConsensus tells the callers of the admin API if older disks are the reason why it has no leader. Its reads include the
// revocations that this node had before a promotion.
type explainingConsensus struct {
	*consensus.Node
	lostChanges *lostchange.Service
	promotions  *promotion.Coordinator
}

// Read implements admin.Consensus.
func (c explainingConsensus) Read(ctx context.Context) (*raftfsm.State, error) {
	if err := c.checkNotOutdated(); err != nil {
		return nil, err
	}
	state, err := c.lostChanges.Read(ctx)
	if errors.Is(err, consensus.ErrNoLeader) { // The reason may have been found meanwhile.
		return nil, cmp.Or(c.checkNotOutdated(), err)
	}
	return state, err
}

// checkNotOutdated returns an error whose message is the problem, a colon, and the action.
func (c explainingConsensus) checkNotOutdated() error {
	_, _, hasLeader := c.Leader()
	rival := c.Rival()
	if rival == "" || hasLeader {
		return c.promotions.CheckNoRollback()
	}
	action := "run atoll meta recover against that node"
	for _, node := range c.Committed().Cluster().GetMetadataNodes() {
		if node.Id == rival && node.HttpAddr != "" {
			action = "run atoll meta recover --admin-addr " + node.HttpAddr
		}
	}
	return &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: lineage.OutdatedField, Message: fmt.Sprintf(
		"this node has metadata that node %s lacks, and doesn't follow it: start all nodes, and %s", rival, action)}
}
