package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// statusResult is what the status command prints as JSON.
type statusResult struct {
	adminapi.Diagnosis
	Cluster adminapi.Cluster `json:"cluster"`
	Groups  []adminapi.Group `json:"groups"`
	Nodes   []adminapi.Node  `json:"nodes"`

	Importing []adminapi.Namespace `json:"importing,omitempty"`
	Moves     []adminapi.Move      `json:"moves,omitempty"` // queued or running
	Regions   *adminapi.RegionList `json:"regions,omitempty"`
}

// StatusCommand builds the "atoll status" command.
func StatusCommand(p *cli.Program) *cobra.Command {
	var check bool
	var ignored []string
	c := adminCommand(p, "status", "Show the cluster's problems, groups and nodes", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		if len(ignored) > 0 && !check {
			return errors.New("--ignore needs --check")
		}
		s, err := a.readStatus(ctx)
		if cli.HasCode(err, adminapi.CodeNoLeader) {
			return errors.Join(err, a.printOnlyProblem(a.noLeaderProblem(err)))
		}
		if problem, outdated := outdatedProblem(err); outdated {
			return errors.Join(err, a.printOnlyProblem(problem))
		}
		if cli.HasCode(err, adminapi.CodeUnauthorized) {
			return fmt.Errorf("%w; if no admin token is left, as when a region's promotion has lost its rotation, run atoll token recover on a metadata node's machine", err)
		}
		if err != nil {
			return err
		}
		a.warnTwoVoters(s.Cluster.Voters)
		if err := a.printStatus(s); err != nil || !check {
			return err
		}
		return checkProblems(s.Problems, ignored)
	})
	c.Long = c.Short + `.

The first line is the verdict: ok, or the highest severity of any problem. "critical" means that clients are rejected or
data is at risk, "unknown" that something can't be checked, and "warning" that you should act before it gets worse.
Each problem has a stable code and says what to do.`
	c.Flags().BoolVar(&check, "check", false, "exit with 1 if there is any problem")
	c.Flags().StringSliceVar(&ignored, "ignore", nil, "with --check: problem codes to ignore, such as failover_off")
	return c
}

func (a *adminCall) readStatus(ctx context.Context) (s statusResult, err error) {
	if s.Cluster, err = a.client.Cluster(ctx); err != nil {
		return s, err
	}
	groups, err := a.client.Groups(ctx)
	if err != nil {
		return s, err
	}
	nodes, err := a.client.Nodes(ctx)
	if err != nil {
		return s, err
	}
	s.Groups, s.Nodes = groups.Groups, nodes.Nodes
	if slices.ContainsFunc(s.Nodes, func(n adminapi.Node) bool { return reportOf(n).ImportingNamespaces > 0 }) {
		if s.Importing, err = a.client.Namespaces(ctx, adminapi.WithState(adminapi.StateImporting)); err != nil {
			return s, err
		}
	}
	if len(s.Groups) > 1 {
		if s.Moves, err = a.client.Moves(ctx); err != nil {
			return s, err
		}
		s.Moves = slices.DeleteFunc(s.Moves, adminapi.Move.Ended)
	}
	if s.Cluster.ActiveRegion != "" {
		regions, err := a.client.Regions(ctx)
		if err != nil {
			return s, err
		}
		s.Regions = &regions
	}
	s.Diagnosis, err = a.client.Problems(ctx)
	refusal, refused := errors.AsType[*adminapi.Problem](err)
	switch {
	case refused && refusal.Code() == adminapi.CodeNotFound:
		s.Diagnosis = notDiagnosed("metadata node "+s.Cluster.NodeID, "runs an earlier release, which does not look for problems", "upgrade it, or ask another one with --admin-addr")
	case refused:
		s.Diagnosis = notDiagnosed("", "the problems can't be listed: "+refusal.Error(), "try again in a few seconds")
	case err != nil:
		return s, err
	case s.Verdict != adminapi.VerdictOK && len(s.Problems) == 0:
		s.Diagnosis = notDiagnosed("", "the metadata service didn't report the cluster's health", "check that --admin-addr names a metadata node")
	}
	return s, nil
}

// notDiagnosed returns a placeholder diagnosis of unknown severity, for when the metadata service provides no
// diagnosis.
func notDiagnosed(subject, summary, action string) adminapi.Diagnosis {
	return onlyProblem(adminapi.ClusterProblem{Code: "not_reported", Severity: adminapi.SeverityUnknown, Subject: subject, Summary: summary, Action: action})
}

func onlyProblem(p adminapi.ClusterProblem) adminapi.Diagnosis {
	return adminapi.Diagnosis{Verdict: p.Severity, Problems: []adminapi.ClusterProblem{p}}
}

// noLeaderProblem says that the metadata service has no leader. The service can't report this problem itself, since it
// answers no requests without a leader.
func (a *adminCall) noLeaderProblem(cause error) adminapi.ClusterProblem {
	problem := adminapi.ClusterProblem{
		Code: "no_metadata_leader", Severity: adminapi.SeverityCritical,
		Summary: "the metadata node at " + a.AdminHost() + " has no leader: changes and failovers are impossible, and the state of the data nodes is unknown",
		Action: "start a majority of the metadata nodes, and check the network between them; atoll health data --writes checks a data node meanwhile. " +
			"If they are lost and there is a standby region, see atoll status there",
	}
	if regional := regionalCause(cause); regional != "" {
		problem.Summary = "the metadata node at " + a.AdminHost() + " " + regional + ": either the other region is down, or the link to it"
		problem.Action = "check the link, and see atoll status in the other region, which may still take writes. If that region is lost, " +
			"atoll region promote --dry-run shows what this one would continue with, and you can run atoll region promote --accept-loss"
	}
	if coordinator := noLeaderField(cause, region.FencedField); coordinator != "" {
		problem.Summary = "the metadata node at " + a.AdminHost() + " has no leader, because node " + coordinator + " has begun to promote its region"
		problem.Action = "wait for that promotion. If it was interrupted, run atoll region promote --accept-loss again"
	}
	return problem
}

// outdatedProblem returns the problem of a node that has no leader because of older disks, if err is that node's refusal.
// The error's location decides that. Its message, which servers send as "summary: action", is split only for display.
func outdatedProblem(err error) (problem adminapi.ClusterProblem, outdated bool) {
	refusal, ok := errors.AsType[*adminapi.Problem](err)
	if !ok || len(refusal.Errors) == 0 || refusal.Errors[0].Location != lineage.OutdatedField {
		return problem, false
	}
	summary, action, _ := strings.Cut(refusal.Errors[0].Message, ": ")
	return adminapi.ClusterProblem{Code: "metadata_outdated", Severity: adminapi.SeverityCritical, Summary: summary, Action: action}, true
}

func (a *adminCall) printOnlyProblem(problem adminapi.ClusterProblem) error {
	d := onlyProblem(problem)
	if a.StructuredOutput() {
		return a.print(d, nil)
	}
	a.printDiagnosis(d)
	return nil
}

// printDiagnosis prints the cluster's problems as plain lines, because the texts are too long for a table.
func (a *adminCall) printDiagnosis(d adminapi.Diagnosis) {
	count := fmt.Sprintf("%d problems", len(d.Problems))
	switch len(d.Problems) {
	case 0:
		count = "no problems"
	case 1:
		count = "1 problem"
	}
	fmt.Fprintf(a.Stdout, "%s: %s\n", strings.ToUpper(cli.Escape(d.Verdict)), count)
	for _, p := range d.Problems {
		fmt.Fprintf(a.Stdout, "- %s (%s) %s: %s\n  what to do: %s\n", cli.Escape(p.Code), cli.Escape(p.Severity), cli.Escape(cmp.Or(p.Subject, "cluster")), cli.Escape(p.Summary), cli.Escape(p.Action))
	}
}

func (a *adminCall) printStatus(s statusResult) error {
	if a.StructuredOutput() {
		return a.print(s, nil)
	}
	a.printDiagnosis(s.Diagnosis)
	fmt.Fprintln(a.Stdout)
	tables := []*cli.Table{clusterTable(s.Cluster), failoverTable(s.Groups, s.Nodes), nodeTable(s.Nodes, nil)}
	if s.Regions != nil {
		tables = append(tables, regionTables(*s.Regions)...)
	}
	if len(s.Cluster.WaitsFor) > 0 {
		tables = append(tables, upgradeWaitTable(s.Cluster.WaitsFor))
	}
	if s.Cluster.BackupsScheduled != nil { // Earlier releases report neither the backup schedule nor the restore window.
		tables = append(tables, recoveryTable(*s.Cluster.BackupsScheduled, s.Nodes))
	}
	if len(s.Importing) > 0 {
		tables = append(tables, importingTable(s.Importing))
	}
	if len(s.Moves) > 0 {
		tables = append(tables, currentMovesTable(s.Moves))
	}
	if len(s.Nodes) > 0 {
		tables = append(tables, diskTable(s.Nodes))
	}
	if err := a.printTables(tables...); err != nil {
		return err
	}
	fmt.Fprintln(a.Stdout)
	return nil
}

// checkProblems returns an error that lists the codes of all problems that are not in ignored, or nil if there are
// none.
func checkProblems(problems []adminapi.ClusterProblem, ignored []string) error {
	var codes []string
	for _, p := range problems {
		if !slices.Contains(ignored, p.Code) && !slices.Contains(codes, p.Code) {
			codes = append(codes, p.Code)
		}
	}
	if len(codes) == 0 {
		return nil
	}
	return fmt.Errorf("the check failed: %s", strings.Join(codes, ", "))
}

// diskTable shows each data node's disk use by part.
func diskTable(nodes []adminapi.Node) *cli.Table {
	t := &cli.Table{Header: []string{"DISK", "DATA", "LOG", "SAVES", "LOST WRITES", "OTHER", "FREE", "CAPACITY", "FULL IN", "GROWING"}, TerminalColumns: 2}
	for _, n := range nodes {
		d := reportOf(n).Disk
		if d == nil || !n.Live {
			t.Add(n.ID, "unknown", "", "", "", "", "", "", "", "")
			continue
		}
		fullIn := ""
		if d.FullInMs > 0 {
			fullIn = (time.Duration(d.FullInMs) * time.Millisecond).String()
		}
		t.Add(n.ID, cli.ByteSize(d.DataBytes), cli.ByteSize(d.LogBytes), cli.ByteSize(d.SavesBytes), cli.ByteSize(d.LostWritesBytes), cli.ByteSize(d.OtherBytes),
			cli.ByteSize(d.FreeBytes), cli.ByteSize(d.CapacityBytes), fullIn, d.GrowingNamespace)
	}
	return t
}

// recoveryTable shows each primary's point-in-time restore window, and whether backups are scheduled.
func recoveryTable(scheduled bool, nodes []adminapi.Node) *cli.Table {
	t := &cli.Table{Header: []string{"RECOVERY", "STATE"}}
	for _, n := range nodes {
		if n.Role != "primary" {
			continue
		}
		if from := reportOf(n).RestoreWindowStart; from != nil {
			// Round up to a whole second, so that "atoll ns restore --at" accepts the printed time.
			t.Add("restore window on "+n.ID, "begins "+units.FormatTime(from.Add(time.Second-1).Truncate(time.Second)))
		} else {
			t.Add("restore window on "+n.ID, "none: it reports no scheduled save")
		}
	}
	if scheduled {
		t.Add("backups", "scheduled: see atoll backup list")
	} else {
		t.Add("backups", "no backup schedule: set one with atoll backup schedule --to PLACE")
	}
	return t
}

func importingTable(list []adminapi.Namespace) *cli.Table {
	t := &cli.Table{Header: []string{"NAMESPACE", "STATE", "NOTE"}}
	for _, n := range list {
		t.Add(n.Name, adminapi.StateImporting, "refuses writes until its import finishes, or atoll ns end-import ends it")
	}
	return t
}

// upgradeWaitTable names the nodes that an upgrade waits for.
func upgradeWaitTable(list []adminapi.BehindNode) *cli.Table {
	t := &cli.Table{Header: []string{"UPGRADE WAITS FOR", "ROLE", "READS FORMAT"}}
	for _, n := range list {
		reads := "unknown"
		if n.FormatVersion > 0 {
			reads = strconv.FormatUint(n.FormatVersion, 10)
		}
		t.Add(n.ID, n.Role, reads)
	}
	return t
}
