package metadata

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
)

// endStaleSignIns ends the sessions and temporary tokens of the issuers that this node doesn't have. Data nodes know nothing of
// issuers, and would accept those tokens until they expire.
//
// Issuers change only at a restart, so each node does this once. In a rolling restart, the last node ends what it has admitted
// meanwhile. A check by the leader would instead end the sign-ins of a new issuer that the leader doesn't have yet.
func (n *Node) endStaleSignIns(ctx context.Context) {
	for { // A cluster without rules has no sign-ins.
		changed := n.consensus.Feed().Changed()
		if len(n.consensus.State().Cluster().GetSignInRules()) > 0 {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for {
		err := n.proposeEndOfStaleSignIns(ctx)
		if err == nil || !backoff.Wait(ctx) {
			return
		}
		n.config.Log.Debug("retrying the check for sign-ins of removed issuers", "err", err)
	}
}

func (n *Node) proposeEndOfStaleSignIns(ctx context.Context) error {
	state, err := n.consensus.Read(ctx)
	if err != nil {
		return err
	}
	commands := state.StaleSignIns(n.issuers.Admits)
	for _, command := range commands {
		_, err := n.consensus.Propose(ctx, command, consensus.ProposeOptions{Again: true, Actor: n.config.NodeID})
		if err != nil && !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeNotFound}) {
			return err
		}
	}
	if len(commands) > 0 {
		n.config.Log.Warn("ended the sessions and temporary tokens of issuers that this node doesn't have", "count", len(commands))
	}
	return nil
}
