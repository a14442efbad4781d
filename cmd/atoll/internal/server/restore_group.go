package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Every data node of a lost cluster is started with --from, and asks the restored cluster for its group. All nodes of a
// group that waits for its data download it, so that none depends on another. The first to finish becomes the primary,
// and the others join empty.

// askWhichGroupToJoin asks the cluster which group this node joins. requested is the group that the node needs, or 0.
func (n *node) askWhichGroupToJoin(ctx context.Context, requested uint32) (*atollpb.ClaimGroupResponse, error) {
	if err := n.enroll(ctx); err != nil {
		return nil, err
	}
	return datanode.ClaimGroup(ctx, n.identity, n.config.List("join"), &atollpb.ClaimGroupRequest{NodeId: n.dir.NodeID, GroupId: requested}, n.log)
}

// restoreGroupDir writes the data directory of a node that joins a cluster. It leaves the directory empty if another node has
// brought the group's data. The node learns the cluster's id when it joins.
func (r *restoreJob) restoreGroupDir(ctx context.Context, fetching string) error {
	if r.save != nil {
		r.group = cmp.Or(r.group, r.save.Group())
	}
	claim, err := r.claim(ctx, r.group)
	if err != nil {
		return err
	}
	if r.group, r.joinsEmpty = claim.GroupId, claim.HasData; r.joinsEmpty {
		return nil
	}
	if r.group <= placement.FirstGroup {
		return errors.New("a data node with --from needs --group with a group id of 2 or higher; group 1 is restored together with the metadata, by atoll server --from or atoll backup restore")
	}
	if r.fetch != nil {
		if r.fetch.Group = r.group; r.fetch.At.IsZero() && claim.AtMs != 0 {
			r.fetch.At = time.UnixMilli(claim.AtMs)
		}
		if err := r.downloadBackup(ctx, fetching); err != nil {
			return fmt.Errorf("group %d: %w", r.group, err)
		}
	}
	if got := r.save.Group(); got != r.group {
		return fmt.Errorf("%s contains the data of group %d, but --group is %d", r.origin.From, got, r.group)
	}
	if claim, err = r.claim(ctx, r.group); err != nil || claim.HasData {
		r.joinsEmpty = true
		return err
	}
	data, err := r.data.EnsureSubdir("data")
	if err != nil {
		return err
	}
	return r.save.Restore(ctx, data, r.data.NodeID, "")
}

// lacksOwnerCopy reports whether an unserved namespace won't come back with its owner's data. Without a plan, it is then
// unknown whether any group has a copy.
func (r *restoreJob) lacksOwnerCopy(n datanode.Unserved) bool {
	return n.Group == r.save.Group() || n.Group == placement.FirstGroup
}

// needsAssignment reports whether an unserved namespace stays so after the other groups have been restored. That is
// only the case if a save of another group takes the place of group 1, whose data can't be added afterwards.
func (r *restoreJob) needsAssignment(n datanode.Unserved) bool {
	return r.claim == nil && r.save.Group() != placement.FirstGroup && r.lacksOwnerCopy(n)
}

// logUnservedNamespaces logs each namespace that refuses commands after the restore, and what to do about it.
func (r *restoreJob) logUnservedNamespaces() {
	for _, n := range r.save.UnservedNamespaces() {
		action := "start the other groups' data nodes with --from PLACE"
		switch {
		case r.group != 0 && n.Group != r.group:
			continue
		case r.needsAssignment(n):
			action = "restore the other groups, and see atoll status for the newest complete copy; then use atoll ns assign"
		case n.Group == r.save.Group() && n.Shard != 0:
			action = "once the other groups are back, see atoll status"
		case n.Group == r.save.Group():
			action = "once the other groups are back, the one with its newest complete copy serves it"
		}
		r.log.Warn("a namespace is not restored, and refuses commands", "namespace", shardName(n.Name, n.Shard), "group", n.Group, "reason", n.Reason, "action", action)
	}
}
