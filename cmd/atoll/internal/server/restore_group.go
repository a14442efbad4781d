package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/placement"
)

// groupToRestore returns the group whose data --from restores into a running cluster, or 0 if it starts a new cluster.
func groupToRestore(c *config.Config, meta bool) (uint32, error) {
	switch group := uint32(c.Int("group")); {
	case meta && len(c.List("join")) > 0:
		return 0, errors.New("--from starts a new cluster, and --join joins an existing one: give one of them")
	case meta:
		return 0, nil
	case group <= placement.FirstGroup:
		return 0, errors.New("a data node restores one of the groups from 2 on, which --group names; group 1 is restored with the metadata, by atoll server --from or atoll backup restore")
	default:
		return group, nil
	}
}

// fillGroup writes the data directory of a group's first node. The node learns the restored cluster's id when it joins.
func (r *restoreJob) fillGroup(ctx context.Context) error {
	if got := r.save.Group(); got != r.group {
		return fmt.Errorf("%s has the data of group %d, and --group is %d", r.origin.From, got, r.group)
	}
	data, err := r.data.Sub("data")
	if err != nil {
		return err
	}
	return r.save.Restore(ctx, data, r.data.NodeID, "")
}

// needsAssignment reports whether an unserved namespace stays so after the other groups have been restored. A save of
// another group takes the place of group 1, whose data can't be added afterwards.
func (r *restoreJob) needsAssignment(n datanode.Unserved) bool {
	return n.Group == r.save.Group() || n.Group == placement.FirstGroup
}

// reportUnserved logs each namespace that refuses commands after the restore, and what to do about it.
func (r *restoreJob) reportUnserved() {
	for _, n := range r.save.Unserved() {
		action := fmt.Sprintf("restore its group: atoll data --from PLACE --group %d", n.Group)
		switch {
		case r.group != 0 && n.Group != r.group:
			continue
		case r.needsAssignment(n):
			action = "restore the other groups, and see atoll status for the newest complete copy; then use atoll ns assign"
		}
		r.log.Warn("a namespace is not restored, and refuses commands", "namespace", n.Name, "group", n.Group, "reason", n.Reason, "action", action)
	}
}
