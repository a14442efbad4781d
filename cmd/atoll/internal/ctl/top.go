package ctl

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TopCommand builds the "atoll top" command, which periodically shows the usage of namespaces.
func TopCommand(p *cli.Program) *cobra.Command {
	var every time.Duration
	var by string
	var once bool
	var labels []string
	c := untimedAdminCommand(p, "top", "Show the live resource usage of namespaces", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		out, _ := a.Stdout.(*os.File)
		terminal := out != nil && cli.IsTerminal(out) && !a.StructuredOutput()
		if by == "" && terminal {
			by = adminapi.SortExecution
		}
		less, err := topOrder(cmp.Or(by, "commands"))
		if err != nil {
			return err
		}
		if every < 100*time.Millisecond || every > time.Hour {
			return fmt.Errorf("--every: %s is out of bounds: expected 100ms to 1h", every)
		}
		fetch := func(ctx context.Context) topSample {
			ctx, cancel := context.WithTimeout(ctx, a.Duration("timeout"))
			defer cancel()
			list, err := a.listUsage(ctx, labels)
			slices.SortFunc(list, less)
			return topSample{list: list, sort: by, at: time.Now(), err: err}
		}
		if terminal && !once {
			err = a.runTopScreen(ctx, out, every, fetch)
		} else {
			err = a.printTop(fetch(ctx))
			for err == nil && !once && retry.Sleep(ctx, every) {
				err = a.printTop(fetch(ctx))
			}
		}
		if ctx.Err() != nil {
			return nil // interrupted
		}
		return err
	})
	c.Long = c.Short + `.

Keys and bytes come from each shard's primary. Connections and the last second's rates are summed over the live nodes.
LIMITED counts the commands that a hard limit has rejected or delayed.

The load is that of the last 10 seconds. EXEC is the execution time, including disk reads: 100% means that one command
was running at all times, on average. DISK/S and LOG/S are the bytes read from the disk and logged, and MEAN and P99 are the
execution time of a command. A narrow terminal leaves out some columns, but never the one that is sorted by.

On a terminal, - means that nothing was reported: the namespace is empty and unused, or its primary is down. LIMIT shows
the percentage used of the nearest hard limit, with * if a soft limit is exceeded, or the state of a namespace that
isn't active. Connections and rates are limited per node, so the busiest node counts. q quits; the arrow keys, space
and b scroll.

Piped output has plain numbers, and has the load only if it is sorted by a figure of the load. -o json has everything.`
	config.AddDuration(c.Flags(), &every, "every", 2*time.Second, "time between updates, 100ms to 1h")
	c.Flags().StringVar(&by, "sort", "", "sort by name, or largest first by "+topSorts+"\n(default: execution on a terminal, and otherwise commands)")
	c.Flags().BoolVar(&once, "once", false, "print one sample and exit")
	c.Flags().StringArrayVar(&labels, "label", nil, "only namespaces with this label, KEY=VALUE; may be repeated")
	return c
}

const topSorts = "execution, disk_read, logged, latency, p99, keys, bytes, connections, commands, in, out or limit"

func topOrder(by string) (func(x, y adminapi.Namespace) int, error) {
	of := map[string]func(*adminapi.NamespaceUsage) uint64{
		"keys":        func(u *adminapi.NamespaceUsage) uint64 { return orZero(u.Keys) },
		"bytes":       func(u *adminapi.NamespaceUsage) uint64 { return orZero(u.Bytes) },
		"connections": func(u *adminapi.NamespaceUsage) uint64 { return u.Connections },
		"commands":    func(u *adminapi.NamespaceUsage) uint64 { return u.CommandsPerSecond },
		"in":          func(u *adminapi.NamespaceUsage) uint64 { return u.InBytesPerSecond },
		"out":         func(u *adminapi.NamespaceUsage) uint64 { return u.OutBytesPerSecond },
		"limit":       func(u *adminapi.NamespaceUsage) uint64 { _, percent := nearestLimit(u); return percent },
	}
	byName := func(x, y adminapi.Namespace) int { return strings.Compare(x.Name, y.Name) }
	if by == "name" {
		return byName, nil
	}
	if slices.Contains(adminapi.LoadSorts(), by) {
		return func(x, y adminapi.Namespace) int { // Nodes of an earlier release report commands, but no load.
			return cmp.Or(cmp.Compare(y.Usage.Figure(by), x.Usage.Figure(by)), cmp.Compare(y.Usage.CommandsPerSecond, x.Usage.CommandsPerSecond), byName(x, y))
		}, nil
	}
	value, ok := of[by]
	if !ok {
		return nil, fmt.Errorf("--sort: %q is not one of name, %s", by, topSorts)
	}
	return func(x, y adminapi.Namespace) int {
		return cmp.Or(cmp.Compare(value(y.Usage), value(x.Usage)), byName(x, y))
	}, nil
}

func orZero(v *uint64) uint64 {
	if v == nil {
		return 0
	}
	return *v
}

// printTop prints one sample with all its rows.
func (a *adminCall) printTop(s topSample) error {
	if s.err != nil {
		return s.err
	}
	if out, ok := a.Stdout.(*os.File); ok && cli.IsTerminal(out) && !a.StructuredOutput() {
		columns, _ := terminalSize(out)
		_, err := fmt.Fprintln(out, strings.Join(append(topLines(s, columns), topLegend), "\n"))
		return err
	}
	t := &cli.Table{Header: []string{"NAMESPACE", "STATE", "KEYS", "BYTES", "CONNECTIONS", "COMMANDS/S", "IN/S", "OUT/S", "LIMITED", "OVER",
		"EXECUTION-MS/S", "DISK-READ/S", "LOGGED/S", "LATENCY-US", "P99-US"}}
	if !slices.Contains(adminapi.LoadSorts(), s.sort) { // Scripts parse the released columns.
		t.TerminalColumns = 5
	}
	for _, n := range s.list {
		u := n.Usage
		keys, bytes := cli.CellOf(orZero(u.Keys)), cli.CellOf(orZero(u.Bytes))
		if u.Keys == nil && len(n.Shards) > 0 { // The other shards may be serving.
			keys, bytes = cli.CellOf("-"), cli.CellOf("-")
		}
		t.Add(n.Name, stateText(n), keys, bytes, u.Connections, u.CommandsPerSecond, u.InBytesPerSecond, u.OutBytesPerSecond, u.Limited, u.OverSoft,
			plainDecimal(u.ExecutionMsPerSecond), u.DiskReadBytesPerSecond, u.LoggedBytesPerSecond, plainDecimal(u.LatencyUs), plainDecimal(u.LatencyP99Us))
	}
	return a.print(s.list, t)
}

// listUsage lists the namespaces with their usage, which is zero if no node has reported any.
func (a *adminCall) listUsage(ctx context.Context, labels []string) ([]adminapi.Namespace, error) {
	options := []adminapi.Option{adminapi.WithUsage()}
	for _, l := range labels {
		options = append(options, adminapi.WithLabel(l))
	}
	list, err := a.client.Namespaces(ctx, options...)
	for i := range list {
		if list[i].Usage == nil {
			list[i].Usage = &adminapi.NamespaceUsage{}
		}
	}
	return list, err
}
