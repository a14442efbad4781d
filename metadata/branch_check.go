package metadata

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/atolldb/atoll/internal/lineage"
	"github.com/atolldb/atoll/internal/lineage/gate"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/lostchange"
	"github.com/atolldb/atoll/metadata/internal/succession"
	"github.com/atolldb/atoll/metadata/internal/witness"
	"github.com/atolldb/atoll/raftfsm"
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

// explainingConsensus tells the callers of a witness's admin API why it has no leader. Its reads include the revocations that this
// node had before a promotion.
type explainingConsensus struct {
	*consensus.Node
	lostChanges *lostchange.Service
}

// Read implements admin.Consensus.
func (c explainingConsensus) Read(ctx context.Context) (*raftfsm.State, error) {
	_, _, hasLeader := c.Leader()
	if rival := c.Rival(); rival != "" && !hasLeader {
		return nil, &raftfsm.Error{Code: raftfsm.CodePrecondition, Message: fmt.Sprintf(
			"this node has metadata that node %s lacks, and doesn't follow it: run atoll status and atoll meta recover against that node", rival)}
	}
	return c.lostChanges.Read(ctx)
}
