package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// backupAnswer is the response of the data node that is in charge of one group's backups.
type backupAnswer struct {
	*atollpb.BackupsResponse
	group uint32
	node  string
	err   *problem
}

// sendBackupRequests sends a request to the data node that is in charge of a group's backups, or to that of every group if
// group is 0. It returns at least one answer, ordered by group, and fails if any group fails. A request that names a
// backup only needs the answer of the group that has this backup. An evacuated group that was stopped is left out, or is
// "not found" if it was asked for.
func (a *api) sendBackupRequests(ctx context.Context, group uint32, op atollpb.BackupsOp, name string) ([]backupAnswer, error) {
	state := callerOf(ctx).state
	if state.Cluster().GetBackups() == nil {
		return nil, newProblem(adminapi.CodePrecondition, "no backup destination is configured: set one with atoll backup schedule --to PLACE")
	}
	groups := control.BackupGroups(state)
	several := len(groups) > 1
	if group != 0 {
		if !slices.Contains(groups, group) {
			return nil, newProblem(adminapi.CodeNotFound, "group %d doesn't exist or has no data yet: the groups that are backed up are %v", group, groups)
		}
		groups = []uint32{group}
	}
	all, err := a.Control.Reports(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	reports, answers := control.ReportsByGroup(state, all), make([]backupAnswer, len(groups))
	var asking sync.WaitGroup
	for i, id := range groups {
		got := &answers[i]
		got.group = id
		n := control.BackupNode(state, reports[id])
		if n == nil {
			got.err = newProblem(adminapi.CodeUnavailable, "backup requests are handled by a data node, but no data node is live and serving: see atoll status")
			continue
		}
		got.node = n.Id
		asking.Go(func() {
			var err error
			if got.BackupsResponse, err = a.sendBackupRequest(ctx, n, &atollpb.BackupsRequest{Op: op, Name: name}); err != nil {
				got.err = a.toProblem(err)
			}
		})
	}
	asking.Wait()
	stopped := func(got backupAnswer) bool {
		return got.err != nil && got.err.Code() == adminapi.CodeUnavailable && state.IsGroupDrained(got.group)
	}
	if answers = slices.DeleteFunc(answers, stopped); len(answers) == 0 {
		return nil, newProblem(adminapi.CodeNotFound, "the backups of group %d can't be accessed, because the group is evacuated, and its nodes are stopped", group)
	}
	if i := slices.IndexFunc(answers, func(got backupAnswer) bool { return got.err == nil }); i >= 0 && name != "" {
		return answers[i : i+1], nil
	}
	if !several && answers[0].err != nil {
		return nil, answers[0].err
	}
	return answers, groupsProblem(answers)
}

// groupsProblem returns a problem that names every group that has failed, or nil. Its code is "not found" only if no
// group has failed for another reason.
func groupsProblem(answers []backupAnswer) error {
	var texts []string
	var code string
	for _, got := range answers {
		if got.err == nil {
			continue
		}
		if texts = append(texts, fmt.Sprintf("group %d: %s", got.group, got.err.Detail)); got.err.Code() != adminapi.CodeNotFound {
			code = cmp.Or(code, got.err.Code())
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return newProblem(cmp.Or(code, adminapi.CodeNotFound), "%s", strings.Join(texts, "; "))
}
