package consensus

import "context"

// Deprecated: Use Bootstrap.
func (n *Node) Found() error { return n.Bootstrap() }

// Deprecated: Use VerifyLeader.
func (n *Node) Confirm(ctx context.Context, term uint64) error { return n.VerifyLeader(ctx, term) }

// Deprecated: Use ReadyLeaderTerm.
func (n *Node) Leading() (uint64, bool) { return n.ReadyLeaderTerm() }
