package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/atolldb/atoll/internal/cluster/metakey"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkBackupDestination checks that all data nodes see the same storage at the backup destination. For a new destination,
// one node writes a marker file (the claim) there, and every node must then see that file. The marker is never written
// again to the destination in use, because a missing marker there means that the volume isn't mounted.
func (a *api) checkBackupDestination(ctx context.Context, destination string, isNew bool) error {
	// Earlier releases can't probe a destination. The node that makes the first backup then writes the cluster's marker
	// file there.
	if !feature.BackupProbe.EnabledAt(callerOf(ctx).state.Format()) {
		return nil
	}
	nodes, err := a.nodesForDestinationTest(ctx)
	if err != nil {
		return err
	}
	seeing, blind, err := a.testDestinationFromNodes(ctx, nodes, destination)
	switch {
	case err != nil || blind == "":
		return err
	case seeing != "":
		return notShared(destination, seeing, blind)
	case !isNew:
		return newProblem(adminapi.CodePrecondition, "%s no longer contains the cluster's backups: mount the right volume there; to start over in this destination, "+
			"run atoll backup schedule --off first", destination)
	}
	if _, err := a.sendBackupRequest(ctx, nodes[0], &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_CLAIM, Place: destination}); err != nil {
		return err
	}
	if _, blind, err = a.testDestinationFromNodes(ctx, nodes, destination); err == nil && blind != "" {
		err = notShared(destination, nodes[0].Id, blind)
	}
	// Remove the marker file (the claim) again, because the node that wrote it may be the node whose volume isn't
	// mounted. If the removal fails too, the next attempt reports the leftover file.
	if err != nil {
		_, _ = a.sendBackupRequest(ctx, nodes[0], &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_UNCLAIM, Place: destination})
	}
	return err
}

func notShared(destination, seeing, blind string) error {
	return newProblem(adminapi.CodePrecondition, "data nodes %q and %q see different files in %s: mount the same volume on every data node", blind, seeing, destination)
}

// nodesForDestinationTest returns the data nodes that must probe a backup destination: the live nodes, or all nodes if none is
// known to be live.
func (a *api) nodesForDestinationTest(ctx context.Context) ([]*atollpb.Node, error) {
	reports, err := a.Control.Reports(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	state := callerOf(ctx).state
	isStandby := func(n *atollpb.Node) bool { return region.IsStandby(state.Cluster(), n.Region) }
	nodes := slices.DeleteFunc(slices.Collect(state.Nodes()), isStandby) // Standbys make no backups.
	if len(nodes) == 0 {
		return nil, newProblem(adminapi.CodePrecondition, "the cluster has no data node yet that could test the backup destination")
	}
	live := slices.DeleteFunc(slices.Clone(nodes), func(n *atollpb.Node) bool {
		return !slices.ContainsFunc(reports, func(r control.Report) bool { return r.NodeId == n.Id && r.Live })
	})
	if len(live) > 0 {
		return live, nil
	}
	return nodes, nil
}

// testDestinationFromNodes probes a backup destination from all nodes concurrently. It returns the id of a node that sees the
// cluster's marker file there, and the id of a node that doesn't. Either id may be empty.
func (a *api) testDestinationFromNodes(ctx context.Context, nodes []*atollpb.Node, destination string) (seeing, blind string, err error) {
	got, err := a.probeDestination(ctx, nodes, destination)
	if err != nil {
		return "", "", err
	}
	for i, n := range nodes {
		if got[i].KeyId != got[0].KeyId {
			return "", "", newProblem(adminapi.CodePrecondition, "data nodes %q and %q have different backup keys (%s and %s): give all data nodes the same backup-key",
				nodes[0].Id, n.Id, cmp.Or(got[0].KeyId, "none"), cmp.Or(got[i].KeyId, "none"))
		}
		if got[i].Unclaimed {
			blind = n.Id
		} else {
			seeing = n.Id
		}
	}
	return seeing, blind, nil
}

// probeDestination returns each node's answer to a probe, in the order of nodes.
func (a *api) probeDestination(ctx context.Context, nodes []*atollpb.Node, destination string) ([]*atollpb.BackupsResponse, error) {
	got, errs := make([]*atollpb.BackupsResponse, len(nodes)), make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			got[i], errs[i] = a.sendBackupRequest(ctx, n, &atollpb.BackupsRequest{Op: atollpb.BackupsOp_BACKUPS_OP_PROBE, Place: destination})
		})
	}
	all.Wait()
	return got, cmp.Or(errs...)
}

// checkMetaRecipient checks that backups may include a metadata snapshot for this public key: they are encrypted, and with another
// key. An empty recipient asks for no snapshot.
func (a *api) checkMetaRecipient(ctx context.Context, recipient, destination string) error {
	if recipient == "" {
		return nil
	}
	if err := metakey.CheckRecipient(recipient); err != nil {
		return invalidAt("body.meta_recipient", "meta_recipient: %s", err)
	}
	// The proposal would be refused too, but only after the destination has been claimed.
	if format := callerOf(ctx).state.Format(); !feature.MetadataKey.EnabledAt(format) {
		return a.explainUpgradePending(ctx, newProblem(adminapi.CodeUpgradePending,
			"a metadata key needs cluster format version %d, but the cluster is at version %d", feature.MetadataKey.Format(), format))
	}
	nodes, err := a.nodesForDestinationTest(ctx)
	if err != nil {
		return err
	}
	answers, err := a.probeDestination(ctx, nodes, destination)
	if err != nil {
		return err
	}
	for i, node := range nodes {
		switch answers[i].KeyId {
		case "":
			return newProblem(adminapi.CodePrecondition, "only encrypted backups can include the metadata service's state, and data node %q has no backup-key", node.Id)
		case metakey.ID(recipient):
			return newProblem(adminapi.CodePrecondition, "the metadata key is the backup-key of data node %q, which must not read the cluster's private keys: "+
				"generate another key with atoll backup key", node.Id)
		}
	}
	return nil
}
