package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/rollout"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	rolloutPoll      = 500 * time.Millisecond
	rolloutQuietTime = 2 * time.Second // A healthy cluster's nodes report within this time, so a shorter wait isn't explained.
	voterVersionWait = 2 * time.Second
)

// UpgradeCommand builds the "atoll upgrade" command.
func UpgradeCommand(p *cli.Program) *cobra.Command {
	c := cli.Group("upgrade", "Upgrade node by node, roll back, or finish a held upgrade", upgradeNext(p), upgradeFinish(p))
	c.Long = c.Short + `.

Start the new program with ATOLL_UPGRADE_HOLD=true in its environment. Every node can then return to the earlier
release until you run upgrade finish. Without a hold, the upgrade finishes by itself after the last node.`
	return c
}

func upgradeFinish(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "finish", "Finish a held upgrade, which can't be undone", cobra.NoArgs, []string{"wait"}, func(ctx context.Context, a *adminCall, _ []string) error {
		earlierRelease := &adminapi.Problem{
			Type:   adminapi.ProblemPrefix + adminapi.CodeUpgradePending,
			Detail: "the upgrade can't be finished, because the metadata node at " + a.AdminHost() + " runs an earlier release: see atoll upgrade next",
		}
		var out adminapi.UpdatedCluster
		before, err := a.client.Upgrade(ctx)
		if err == nil {
			out, err = a.client.FinishUpgrade(ctx, a.requestOptions()...)
		}
		if cli.HasCode(err, adminapi.CodeNotFound) {
			return earlierRelease
		}
		if err != nil {
			return err
		}
		// A node of an earlier release reports success if the cluster has the newest version that this node knows.
		if format := out.Cluster.FormatVersion; format < rpc.FormatNewest && format == before.FormatVersion {
			return earlierRelease
		}
		a.warnLagging(out.Change)
		return a.print(out, clusterTable(out.Cluster))
	})
	c.Long = c.Short + `.

It raises the cluster's format version, so that new features work and the earlier release is refused. Every node must be
up and run the same release. No node restarts, and ATOLL_UPGRADE_HOLD may stay set: it then holds the next upgrade.`
	return c
}

func upgradeNext(p *cli.Program) *cobra.Command {
	goal := rollout.Goal{Version: cli.Version}
	c := adminCommand(p, "next", "Wait until a restart is safe, and name the node", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		w := rolloutWatch{adminCall: a, goal: goal, began: time.Now()}
		step, err := w.awaitStep(ctx)
		if err != nil {
			return err
		}
		return w.printStep(step)
	})
	c.Flags().BoolVar(&goal.Back, "back", false, "roll back: name the nodes that still run this program's release")
	c.Long = c.Short + `.

Run it with the new program, also for a rollback. It waits up to --timeout until every node answers and every replica is
in sync. Then it prints the id of a node that doesn't run this release, or nothing if none is left. It changes nothing:
drain that node, restart it with the other program, and repeat.`
	return c
}

// rolloutWatch is one run of "atoll upgrade next".
type rolloutWatch struct {
	*adminCall
	goal  rollout.Goal
	began time.Time

	cluster adminapi.Cluster // As last observed, as is upgrade.
	upgrade adminapi.Upgrade // It is empty if a metadata node before 0.4.0 has answered.
}

// awaitStep retries failed connections too, because the metadata node at --admin-addr is restarted like any other.
func (w *rolloutWatch) awaitStep(ctx context.Context) (rollout.Step, error) {
	var reason error
	printed := ""
	for {
		var step rollout.Step
		observed, err := w.observe(ctx)
		if p, ok := errors.AsType[*adminapi.Problem](err); ok && !isTransient(p) {
			return step, err
		}
		if err := w.checkGoal(); err != nil {
			return step, err
		}
		if err == nil {
			step, err = observed.Next(w.goal)
		}
		if err == nil {
			return step, nil
		}
		if ctx.Err() == nil {
			reason = err
		}
		if !retry.Sleep(ctx, rolloutPoll) {
			return step, fmt.Errorf("no restart became safe within --timeout: %w", cmp.Or(reason, err))
		}
		if time.Since(w.began) > rolloutQuietTime && err.Error() != printed {
			printed = err.Error()
			fmt.Fprintf(w.Stderr, "atoll: waiting: %s\n", cli.Escape(printed))
		}
	}
}

func (w *rolloutWatch) checkGoal() error {
	switch format := w.cluster.FormatVersion; {
	case format > rpc.FormatNewest:
		return fmt.Errorf("the cluster has format version %d, which Atoll %s can't read: run this command with the new program", format, cli.Version)
	case format == rpc.FormatNewest && w.goal.Back:
		return fmt.Errorf("there is no way back: the upgrade is finished, and earlier releases can't read format version %d", format)
	}
	return nil
}

func (w *rolloutWatch) observe(ctx context.Context) (o rollout.Observation, err error) {
	o.ReportAgeMax = time.Since(w.began)
	nodes, err := w.client.Nodes(ctx) // First, so that the rest is at least as new as these reports.
	if err != nil {
		return o, err
	}
	o.Nodes = nodes.Nodes
	w.cluster, err = w.client.Cluster(ctx)
	if err != nil {
		return o, err
	}
	o.Cluster = w.cluster
	groups, err := w.client.Groups(ctx)
	if err != nil {
		return o, err
	}
	for _, g := range groups.Groups {
		status := adminapi.GroupStatus{Group: g}
		if g.Failover != "" { // The first release has no status of a group.
			status, err = w.client.Group(ctx, g.ID)
		}
		if err != nil {
			return o, err
		}
		o.Groups = append(o.Groups, status)
	}
	o.Voters, err = w.voterPrograms(ctx, o.Nodes)
	return o, err
}

func (w *rolloutWatch) voterPrograms(ctx context.Context, dataNodes []adminapi.Node) (_ map[string]adminapi.NodeProgram, err error) {
	programs := map[string]adminapi.NodeProgram{}
	w.upgrade, err = w.client.Upgrade(ctx)
	if !cli.HasCode(err, adminapi.CodeNotFound) {
		for _, n := range w.upgrade.Nodes {
			if n.Role == "metadata" {
				programs[n.ID] = n
			}
		}
		return programs, err
	}
	programs[w.cluster.NodeID] = adminapi.NodeProgram{Live: true}
	for _, v := range w.cluster.Voters {
		isServer := slices.ContainsFunc(dataNodes, func(n adminapi.Node) bool { return n.ID == v.ID })
		// Nodes on different machines may all advertise the same loopback address.
		sharesAddr := slices.ContainsFunc(w.cluster.Voters, func(other adminapi.Voter) bool { return other.ID != v.ID && other.HTTPAddr == v.HTTPAddr })
		if isServer || sharesAddr {
			continue
		}
		if version, err := w.versionAt(ctx, v.HTTPAddr); err == nil { // Observation.Next reports a missing version if it matters.
			programs[v.ID] = adminapi.NodeProgram{Version: version, Live: true}
		}
	}
	return programs, nil
}

// versionAt asks a metadata node for its release. It sends no token, because the operator has not named this address.
func (w *rolloutWatch) versionAt(ctx context.Context, addr string) (string, error) {
	if strings.HasPrefix(w.Text("admin-addr"), "https://") {
		addr = "https://" + addr
	}
	client, err := cli.NewAdminClientAt(w.Config, addr, "")
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, voterVersionWait)
	defer cancel()
	return client.ServerVersion(ctx)
}

// printStep writes only the node's id to stdout, for scripts.
func (w *rolloutWatch) printStep(step rollout.Step) error {
	if w.StructuredOutput() {
		return w.print(step, nil)
	}
	for _, line := range append(step.Warnings, w.advice(step.Node)) {
		fmt.Fprintf(w.Stderr, "atoll: %s\n", cli.Escape(line))
	}
	if step.Node != "" {
		fmt.Fprintln(w.Stdout, cli.Escape(step.Node))
	}
	return nil
}

func (w *rolloutWatch) advice(node string) string {
	switch {
	case node == "" && w.goal.Back:
		return "no node runs Atoll " + cli.Version
	case node == "" && w.upgrade.Held:
		return "every node runs Atoll " + cli.Version + ", and the upgrade is held until you run atoll upgrade finish"
	case node == "":
		return "every node runs Atoll " + cli.Version
	case w.goal.Back:
		return "restart " + node + " with the earlier release"
	}
	return fmt.Sprintf("restart %s with Atoll %s, and with %s=true to keep the way back open", node, cli.Version, config.UpgradeHoldVariable)
}
