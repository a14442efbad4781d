package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// lostPage is the number of lost keys that one request fetches.
const lostPage = 1000

// LostCommand builds the "atoll lost" command, which inspects and restores the writes lost in a failover.
func LostCommand(p *cli.Program) *cobra.Command {
	return cli.Group("lost", "Inspect and restore the writes that were lost in a failover",
		adminCommand(p, "list", "List the nodes that retain lost writes, with counts", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
			return a.listLostWrites(ctx)
		}), lostShow(p), lostRestore(p), lostRemove(p))
}

// warnLostWrites warns about the nodes that still store writes which the cluster lost in a failover.
func (a *adminCall) warnLostWrites(ctx context.Context) error {
	nodes, err := a.client.Nodes(ctx)
	for _, n := range nodes.Nodes {
		if keys := reportOf(n).LostKeys; keys > 0 {
			fmt.Fprintf(a.Stderr, "atoll: %s holds %d keys whose writes the cluster has lost: see atoll lost show %s\n", n.ID, keys, n.ID)
		}
	}
	return err
}

// lostOnNode is one node's line in the output of "atoll lost list".
type lostOnNode struct {
	Node string `json:"node"`
	adminapi.LostList
}

func (a *adminCall) listLostWrites(ctx context.Context) error {
	nodes, err := a.client.Nodes(ctx)
	if err != nil {
		return err
	}
	all, silent := []lostOnNode{}, []string{}
	t := &cli.Table{Header: []string{"NODE", "CAME BACK", "KEYS", "UNCHANGED", "CHANGED", "UNKNOWN", "RESTORED", "NAMESPACES", "UNACKNOWLEDGED"}, TerminalColumns: 1}
	for _, n := range nodes.Nodes {
		if !n.Live {
			silent = append(silent, n.ID)
			continue
		}
		lost, err := a.client.LostWrites(ctx, n.ID, "", "", 1)
		if err != nil {
			return err
		}
		for _, l := range lost.Lists {
			all = append(all, lostOnNode{n.ID, l})
			t.Add(n.ID, l.MadeAt, l.Keys, l.Unchanged, l.Changed, l.Unknown, l.Restored, namespacesOf(l), l.Unacknowledged)
		}
	}
	if len(silent) > 0 {
		fmt.Fprintf(a.Stderr, "atoll: these nodes are unreachable: %s; their lost writes, if any, can be listed once they are back\n", strings.Join(silent, ", "))
	}
	return a.print(all, t)
}

// namespacesOf formats the number of lost keys of each namespace.
func namespacesOf(l adminapi.LostList) []string {
	const most = 5
	var list []string
	for i, n := range l.Namespaces {
		if i == most {
			return append(list, fmt.Sprintf("and %d more", len(l.Namespaces)-most))
		}
		list = append(list, fmt.Sprintf("%s=%d", n.Name, n.Keys))
	}
	return list
}

func lostShow(p *cli.Program) *cobra.Command {
	var namespace string
	var values bool
	var c *cobra.Command
	c = untimedAdminCommand(p, "show NODE", "Show the lost writes that a node retains", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		asked := c.Flags().Changed("values")
		if !asked { // A piped table must keep the columns of earlier releases.
			values = a.StructuredOutput() || cli.IsTerminal(a.Stdout)
		}
		err := a.showLostWrites(ctx, args[0], namespace, values)
		if cli.HasCode(err, adminapi.CodeUpgradePending) && !asked {
			fmt.Fprintln(a.Stderr, "atoll: values can't be shown until every node is upgraded")
			return a.showLostWrites(ctx, args[0], namespace, false)
		}
		return err
	})
	c.Long = c.Short + `.

Each key is listed once, with the time of its last lost write. STATE says what happened to the key since the failover:
  unchanged   no client has modified it, so lost restore writes it back
  changed     a client has modified it
  unknown     no log of the group reaches back to the failover, or the namespace has moved between groups
  restored    it was written back

A replicated or durable write that a failover dropped has the state unacknowledged. No client was told of its success,
so it is no loss, and lost restore writes it back only with --overwrite or --into.

VALUE has the first 200 bytes of the value, as text. To read whole values, copy them into another namespace with atoll
lost restore --into.`
	c.Flags().BoolVar(&values, "values", false, "show the beginning of each value (the default, except in a table that goes to a file or a pipe)")
	c.Flags().StringVar(&namespace, "namespace", "", "only keys of this namespace")
	return c
}

func (a *adminCall) showLostWrites(ctx context.Context, node, namespace string, values bool) error {
	keys, list := []adminapi.LostKey{}, a.client.LostWrites
	if values {
		list = a.client.LostWritesWithValues
	}
	for after := ""; ; {
		page, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.LostWrites, error) {
			return list(ctx, node, namespace, after, lostPage)
		})
		if err != nil {
			return err
		}
		keys = append(keys, page.Keys...)
		if after = page.Next; after == "" {
			a.warnIncompleteLostWrites(page)
			return a.print(keys, lostTable(keys))
		}
	}
}

func lostRefused(k adminapi.LostKey) bool { return k.Refused != "" }

func lostTable(keys []adminapi.LostKey) *cli.Table {
	t := &cli.Table{Header: []string{"NAMESPACE", "DB", "KEY", "LOST", "TYPE", "BYTES", "AT", "STATE"}}
	values := slices.ContainsFunc(keys, func(k adminapi.LostKey) bool { return k.Value != "" })
	refused := slices.ContainsFunc(keys, lostRefused)
	if values {
		t.Header = append(t.Header, "VALUE")
	}
	if refused {
		t.Header = append(t.Header, "REFUSED")
	}
	for _, k := range keys {
		row := []any{k.Namespace, k.DB, k.Key, k.What, k.Type, cli.ByteSize(k.Bytes), k.At, k.State}
		if values {
			row = append(row, k.Value)
		}
		if refused {
			row = append(row, k.Refused)
		}
		t.Add(row...)
	}
	return t
}

// warnIncompleteLostWrites warns if a node's list of writes lost in a failover is incomplete, and names the save (a local snapshot)
// that has the rest.
func (a *adminCall) warnIncompleteLostWrites(page adminapi.LostWrites) {
	for _, l := range page.Lists {
		if l.Save != "" {
			fmt.Fprintf(a.Stderr, "atoll: the list of the node's lost writes is incomplete: to see the rest, run atoll server --data-dir NEW --from %s on the node's machine\n", l.Save)
		}
	}
}

func lostRestore(p *cli.Program) *cobra.Command {
	var in adminapi.RestoreLost
	c := untimedAdminCommand(p, "restore NODE", "Write back the lost writes whose keys have not changed since the failover", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		restored, left := uint64(0), []adminapi.LostKey{}
		for {
			page, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.LostWrites, error) {
				return a.client.RestoreLostWrites(ctx, args[0], in)
			})
			if err != nil {
				return errors.Join(err, fmt.Errorf("%d keys were written back: repeat the command to continue", restored))
			}
			restored, left = restored+page.Restored, append(left, page.Keys...)
			if in.After = page.Next; in.After == "" {
				a.warnIncompleteLostWrites(page)
				if err := a.printRestoredLostWrites(in.Into, restored, left); err != nil {
					return err
				}
				if in.Into == "" && len(left) > 0 {
					a.noteOtherHolders(ctx, args[0])
				}
				return a.checkAllListed(ctx, page.Lists)
			}
		}
	})
	c.Long = c.Short + `.

They are sent to the primary as ordinary writes, subject to the namespace's limits. Keys that clients have changed
since the failover are skipped and listed. It is safe to repeat the command, also after an interruption.

A key is also skipped if another running node of the group has a later lost write of it. So start all nodes first, and
then run the command for each node that has lost writes, in any order.

With --into, all lost values of one namespace, including those of changed keys, are copied into another existing
namespace, so that the tenant can compare and merge them. The tenant's own namespace is not modified.

The exit code is 5 if a key was rejected: by a limit, because its value was not retained, because its state is unknown,
as after a move of the namespace, or because the destination has a different value for it. It is also 5 if some of the
node's lost writes are only in a save, if another node has already restored an older value of a key, or if a key has
changed while one of the group's other nodes in the same region doesn't answer.`
	c.Flags().StringVar(&in.Into, "into", "", "copy the values into this existing namespace instead; needs --namespace")
	c.Flags().StringVar(&in.Namespace, "namespace", "", "only keys of this namespace")
	c.Flags().BoolVar(&in.Overwrite, "overwrite", false, "also overwrite keys that have changed since the failover; their current values are lost")
	return c
}

// printRestoredLostWrites reports the outcome of "atoll lost restore". Keys that clients have changed since the failover are
// skipped on purpose. Only rejected keys make the result incomplete.
func (a *adminCall) printRestoredLostWrites(into string, restored uint64, left []adminapi.LostKey) error {
	switch {
	case into == "" && len(left) == 0:
		fmt.Fprintf(a.Stderr, "atoll: %d keys were restored, and none was skipped\n", restored)
	case into == "":
		fmt.Fprintf(a.Stderr, "atoll: %d keys were restored, and %d were skipped and keep their current values\n", restored, len(left))
	default:
		fmt.Fprintf(a.Stderr, "atoll: %d lost writes were copied into %s, and %d were not\n", restored, into, len(left))
	}
	err := a.print(struct {
		Restored uint64             `json:"restored"`
		Left     []adminapi.LostKey `json:"left"`
	}{restored, left}, lostTable(left))
	if err == nil && slices.ContainsFunc(left, lostRefused) {
		return fmt.Errorf("%w: some keys were refused; the list says why", cli.ErrIncomplete)
	}
	return err
}

// noteOtherHolders names the other nodes that may have later lost writes of the keys that a restore has left.
func (a *adminCall) noteOtherHolders(ctx context.Context, restored string) {
	nodes, err := callWithTimeout(ctx, a, a.client.Nodes)
	if err != nil { // The restore is done, and atoll status names them too.
		return
	}
	for _, n := range nodes.Nodes {
		if n.ID != restored && reportOf(n).LostKeys > 0 {
			fmt.Fprintf(a.Stderr, "atoll: %s holds lost writes too, which may be later ones: if you haven't yet, run atoll lost restore %s\n", n.ID, n.ID)
		}
	}
}

// checkAllListed fails if some of a node's lost writes are only in a save. If the node has none at all, it names the nodes that do.
func (a *adminCall) checkAllListed(ctx context.Context, lists []adminapi.LostList) error {
	if slices.ContainsFunc(lists, func(l adminapi.LostList) bool { return l.Save != "" }) {
		return fmt.Errorf("%w: some of the node's lost writes are only in a save", cli.ErrIncomplete)
	}
	if len(lists) > 0 {
		return nil
	}
	fmt.Fprintln(a.Stderr, "atoll: this node has no lost writes")
	_, err := callWithTimeout(ctx, a, func(ctx context.Context) (struct{}, error) { return struct{}{}, a.warnLostWrites(ctx) })
	return err
}

func lostRemove(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "remove NODE", "Delete the lost writes that a node retains", cobra.ExactArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		if _, err := a.client.RemoveLostWrites(ctx, args[0]); err != nil {
			return err
		}
		t := cli.Row([]string{"REMOVED FROM"}, args[0])
		return a.print(struct {
			Node string `json:"node"`
		}{args[0]}, t)
	})
	c.Long = c.Short + ".\nNodes retain lost writes until this command is run. Writes that were not restored are permanently deleted."
	p.AddDeleteConfirmation(c, "Permanently delete the lost writes that %q retains?", func() bool { return true })
	return c
}
