package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// withBackupGroup adds the flag that limits a backup command to one group.
func withBackupGroup(group *uint32, c *cobra.Command) *cobra.Command {
	c.Flags().Uint32Var(group, "group", 0, "only the backups of this group (default: all groups)")
	return c
}

// groupsForBackupCommand returns the groups that a backup command asks, one request each. The single group 0 leaves the choice to
// the server: the cluster has one group, or names holds the name of a backup, which the server finds in any group.
func (a *adminCall) groupsForBackupCommand(ctx context.Context, only uint32, names []string) ([]uint32, error) {
	if only != 0 || argOr(names, "latest") != "latest" {
		return []uint32{only}, nil
	}
	all, err := callWithTimeout(ctx, a, a.client.Groups)
	var ids []uint32
	for _, g := range all.Groups {
		if g.HistoryID != "" && !a.noteIfEvacuatedAndStopped(ctx, g) { // Without a history, no node has joined the group yet.
			ids = append(ids, g.ID)
		}
	}
	if len(ids) <= 1 {
		ids = []uint32{0}
	}
	return ids, err
}

// noteIfEvacuatedAndStopped reports whether a group is evacuated and stopped, and tells the operator if it is.
func (a *adminCall) noteIfEvacuatedAndStopped(ctx context.Context, g adminapi.Group) bool {
	if !g.Draining {
		return false
	}
	if _, err := callWithTimeout(ctx, a, a.client.GroupBackups(g.ID).List); !cli.HasCode(err, adminapi.CodeNotFound) {
		return false
	}
	fmt.Fprintf(a.Stderr, "atoll: group %d is left out: it is evacuated, and its nodes are stopped\n", g.ID)
	return true
}

// eachBackupGroup calls f for every group, also after one has failed. It returns the results of the calls that have
// succeeded, and the errors of the others.
func eachBackupGroup[T any](groups []uint32, f func(group uint32) (T, error)) (results []T, failed error) {
	for _, group := range groups {
		result, err := f(group)
		switch {
		case err == nil:
			results = append(results, result)
		case len(groups) == 1:
			return nil, err
		default:
			failed = errors.Join(failed, fmt.Errorf("%s%w", groupPrefix(group, err), err))
		}
	}
	return results, failed
}

// groupPrefix returns the text that names a group before an error, unless the server has named the group already. Servers
// do that only in the message, so it is searched. The result affects nothing but the display.
func groupPrefix(group uint32, err error) string {
	prefix := fmt.Sprintf("group %d: ", group)
	if strings.Contains(err.Error(), prefix) {
		return ""
	}
	return prefix
}

// backupTable is a table that ends with a GROUP column for terminals if it covers several groups.
type backupTable struct {
	*cli.Table
	several bool
}

func newBackupTable(several bool, header ...string) backupTable {
	t := &cli.Table{Header: header}
	if several {
		t.Header, t.TerminalColumns = append(header, "GROUP"), 1
	}
	return backupTable{t, several}
}

func (t backupTable) add(group uint32, values ...any) {
	if t.several {
		values = append(values, group)
	}
	t.Add(values...)
}
