package datanode

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/mtls"
)

// A removed node gets no more views, and revocations don't wait for it, so it must not serve (guarantee P3). It learns of
// its removal when a metadata node refuses it, at the latest with its next status report. It then exits, and remembers
// the removal, so that it doesn't serve from its stored view after a restart.
//
// A process that also runs a metadata node (Config.KeepJoining) keeps getting views. Its data node sees the removal
// there, and stops serving while the process goes on.

// Run serves until ctx ends, and then drains the client connections. After an error the process should exit.
func (n *Node) Run(ctx context.Context) error {
	if n.identity.Removed() {
		n.cfg.Log.Warn("this node was removed from the cluster, and serves nothing until it has joined again")
		if reply, err := n.registration().JoinWithRetry(ctx, false); reply == nil {
			return err
		}
	}
	err := n.run(ctx)
	if v := n.views.Current(); n.meta.Removed() && !n.cfg.KeepJoining && v != nil && feature.RemovalRecord.EnabledAt(v.FormatVersion()) {
		err = errors.Join(err, n.identity.RecordRemoved())
	}
	return err
}

// disconnectRemovedNodes closes this node's connections to each node that leaves the view, until ctx ends.
func (n *Node) disconnectRemovedNodes(ctx context.Context) {
	nodes := mtls.NodeList{Identity: n.cfg.Identity}
	for v := range n.views.Updates(ctx) {
		if v != nil {
			nodes.Update(v.Nodes())
		}
	}
}
