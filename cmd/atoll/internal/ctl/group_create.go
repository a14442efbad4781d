package ctl

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func groupCreate(p *cli.Program) *cobra.Command {
	var labels []string
	c := adminCommand(p, "create [ID]", "Add a group, which data nodes can then join", cobra.MaximumNArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) (err error) {
			var in adminapi.CreateGroup
			if in.ID, err = groupID(args); err != nil {
				return err
			}
			if len(args) > 0 && in.ID == 0 {
				return fmt.Errorf("%q is not a valid group id: group ids are numbers that start at 1", args[0])
			}
			if in.Labels, err = parseLabels("--label", labels); err != nil {
				return err
			}
			out, err := a.client.CreateGroup(ctx, in, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out.Change)
			return a.print(out, cli.Row([]string{"GROUP", "LABELS"}, out.Group.ID, labelsText(out.Group.Labels)))
		})
	c.Long = c.Short + `.

Without ID, the group gets the next number. Numbers are never reused. A data node joins the group if it is started with
--group, or with a token from node invite --group.`
	c.Flags().StringArrayVar(&labels, "label", nil, "set a label, KEY=VALUE, for --group-selector; may be repeated")
	return c
}

func groupRemove(p *cli.Program) *cobra.Command {
	return adminCommand(p, "remove ID", "Remove a group that has no namespaces and no nodes", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			id, err := groupID(args)
			if err != nil {
				return err
			}
			out, err := a.client.RemoveGroup(ctx, id, a.requestOptions()...)
			if err != nil {
				return err
			}
			a.warnLagging(out)
			return a.print(out, cli.Row([]string{"REMOVED", "REVISION"}, id, out.Revision))
		})
}

// addGroupFlag defines --group.
func addGroupFlag(flags *pflag.FlagSet, id *uint32, help string) {
	flags.Uint32Var(id, "group", 0, help)
	config.SetBounds(flags, "group", "1", "1000000")
}

// parseLabels parses the KEY=VALUE arguments of a repeated flag.
func parseLabels(flag string, args []string) (map[string]string, error) {
	labels := map[string]string{}
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, fmt.Errorf("%s %q: expected KEY=VALUE", flag, arg)
		}
		if _, twice := labels[key]; twice {
			return nil, fmt.Errorf("%s %s is given twice", flag, key)
		}
		labels[key] = value
	}
	return labels, nil
}

// labelsText formats labels as KEY=VALUE, ordered by key.
func labelsText(labels map[string]string) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		parts = append(parts, key+"="+labels[key])
	}
	return strings.Join(parts, ",")
}

// addGroupColumn appends a GROUP column for terminals to a table that has one row for each element of list. If all
// elements are in group 1 it adds nothing.
func addGroupColumn[T any](t *cli.Table, list []T, group func(T) uint32) {
	if !slices.ContainsFunc(list, func(element T) bool { return group(element) > 1 }) {
		return
	}
	t.Header = append(t.Header, "GROUP")
	t.TerminalColumns++
	for i, element := range list {
		cell := "-"
		if id := group(element); id != 0 {
			cell = fmt.Sprint(id)
		}
		t.Rows[i] = append(t.Rows[i], cell)
	}
}
