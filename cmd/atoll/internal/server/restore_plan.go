package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// logPlan logs how a cluster of several groups comes back, before anything is downloaded. An error doesn't end the
// restore, because the objects that can't be read may belong to a group that the operator does without.
func (r *restoreJob) logPlan(ctx context.Context) {
	plan, err := datanode.PlanRestore(ctx, r.fetch)
	if err != nil {
		r.log.Warn("can't make a plan for all groups", "err", err)
	}
	if err != nil || len(plan.Groups) < 2 {
		return
	}
	r.plan = &plan
	for _, g := range plan.Groups {
		args := []any{"group", g.Group, "nodes", strings.Join(g.Nodes, ","), "namespaces", g.Namespaces}
		if g.Backup != "" {
			args = append(args, "backup", g.Backup, "until", units.FormatTime(g.Until))
		}
		r.log.Info("plan: "+groupStep(g), args...)
	}
	for _, m := range plan.Moves {
		r.log.Info("plan: a namespace was moving at the end of the backups", "namespace", shardName(m.Namespace, m.Shard), "from", m.From, "to", m.To, "expected", servedBy(m))
	}
	if err := missingFromPlan(plan); err != nil {
		r.log.Warn(err.Error())
	}
}

// groupStep says what brings a group back.
func groupStep(g datanode.PlannedGroup) string {
	switch {
	case g.Group == placement.FirstGroup:
		return "this command restores the group"
	case g.Backup == "":
		return fmt.Sprintf("no backup: start a data node with --group %d --begin-empty", g.Group)
	}
	return "start the group's data nodes with --from"
}

// shardName names a shard, or the whole namespace if shard is 0.
func shardName(namespace string, shard uint64) string {
	if shard == 0 {
		return namespace
	}
	return fmt.Sprintf("%s (shard %d)", namespace, shard)
}

func servedBy(m datanode.PlannedMove) string {
	if m.Ancestor != 0 {
		return fmt.Sprintf("as before its split, after atoll ns restore %s --missing-shards", m.Namespace)
	}
	if m.ServedBy == 0 {
		return "in no backup"
	}
	return fmt.Sprintf("group %d", m.ServedBy)
}

// missingFromPlan returns cli.ErrIncomplete if namespaces are in no backup.
func missingFromPlan(plan datanode.RestorePlan) error {
	var missing []string
	for _, g := range plan.Groups {
		if g.Backup == "" && g.Namespaces > 0 {
			missing = append(missing, fmt.Sprintf("group %d", g.Group))
		}
	}
	for _, m := range plan.Moves {
		if m.ServedBy == 0 && m.Ancestor == 0 {
			missing = append(missing, "namespace "+shardName(m.Namespace, m.Shard))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: there is no backup of %s; everything else can be restored", cli.ErrIncomplete, strings.Join(missing, ", "))
}

// printPlan implements "atoll backup restore --dry-run".
func printPlan(ctx context.Context, p *cli.Program, c *config.Config, source, when string, acceptLoss bool) error {
	fetch, err := newFetch(c, source, when)
	if err != nil {
		return err
	}
	if !isDestination(c.Machine, fetch.Place) {
		return fmt.Errorf("--dry-run: %s is not a backup destination", fetch.Place)
	}
	plan, err := datanode.PlanRestore(ctx, fetch)
	if err != nil {
		return err
	}
	if len(plan.Groups) == 0 {
		return errors.New("--dry-run: the path contains the backups of only one group: give the cluster's backup destination")
	}
	return errors.Join(printPlanTables(p, c, plan), checkDrill(ctx, p, fetch, acceptLoss), checkArchivedLogs(p, plan, fetch.At, acceptLoss), missingFromPlan(plan))
}

// checkArchivedLogs fails as a group's restore does if its archived log has a gap, or ends before the requested time, which may be zero.
func checkArchivedLogs(p *cli.Program, plan datanode.RestorePlan, at time.Time, acceptLoss bool) error {
	var failures []error
	for _, g := range plan.Groups {
		var missing string
		switch {
		case g.HasGap:
			missing = fmt.Sprintf("the archived log of group %d has a gap after %s", g.Group, units.FormatTime(g.Until))
		case g.Backup != "" && g.Until.Before(at.Truncate(time.Millisecond)):
			missing = fmt.Sprintf("the archived log of group %d has writes only up to %s", g.Group, units.FormatTime(g.Until))
		default:
			continue
		}
		flag := "--accept-loss"
		if g.Group != placement.FirstGroup {
			flag = "--from-accept-loss on the group's data nodes"
		}
		failures = append(failures, reportExpectedLoss(p, missing, flag, acceptLoss))
	}
	return errors.Join(failures...)
}

// checkDrill warns and fails as a restore does if a promoted region has taken the destination over.
func checkDrill(ctx context.Context, p *cli.Program, fetch *datanode.Fetch, acceptLoss bool) error {
	found, err := fetch.FindTakeover(ctx)
	if err != nil {
		return err
	}
	if found.ContinuedAt == "" {
		notePromotion(p, found.PromotedAt, found.CutOffAt)
		return nil
	}
	return reportExpectedLoss(p, drillText(found.PromotedAt, found.CutOffAt, found.ContinuedAt), "--accept-loss", acceptLoss)
}

// reportExpectedLoss returns cli.ErrIncomplete for what a restore would lack, or only prints it if the loss is accepted.
func reportExpectedLoss(p *cli.Program, missing, flag string, acceptLoss bool) error {
	if !acceptLoss {
		return fmt.Errorf("%w: %s; the restore would be refused without %s", cli.ErrIncomplete, missing, flag)
	}
	fmt.Fprintf(p.Stderr, "atoll: the restore would be incomplete, and needs %s: %s\n", flag, missing)
	return nil
}

func printPlanTables(p *cli.Program, c *config.Config, plan datanode.RestorePlan) error {
	t := &cli.Table{Header: []string{"GROUP", "NODES", "NAMESPACES", "BACKUP", "UNTIL", "STEP"}}
	for _, g := range plan.Groups {
		t.Add(g.Group, g.Nodes, g.Namespaces, g.Backup, g.Until, groupStep(g))
	}
	if err := p.Print(c, plan, t); err != nil || c.StructuredOutput() || len(plan.Moves) == 0 {
		return err
	}
	t = &cli.Table{Header: []string{"NAMESPACE", "FROM", "TO", "EXPECTED"}}
	for _, m := range plan.Moves {
		t.Add(shardName(m.Namespace, m.Shard), m.From, m.To, servedBy(m))
	}
	fmt.Fprintln(p.Stdout)
	return p.Print(c, nil, t)
}
