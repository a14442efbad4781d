package ctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func onOff(what, word string) (bool, error) {
	switch word {
	case "on":
		return true, nil
	case "off":
		return false, nil
	}
	return false, fmt.Errorf("%s: %q is neither on nor off", what, word)
}

// optionalOnOff is onOff for a flag that may be omitted, which gives nil.
func optionalOnOff(flag, word string) (*bool, error) {
	if word == "" {
		return nil, nil
	}
	on, err := onOff(flag, word)
	return &on, err
}

func nsRename(p *cli.Program) *cobra.Command {
	return adminCommand(p, "rename OLD NEW", "Rename a namespace, keeping its id, data and tokens", cobra.ExactArgs(2), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			if args[1] == "" {
				return errors.New("the new name is empty")
			}
			return a.updateNamespace(ctx, args[0], adminapi.UpdateNamespace{Name: args[1]})
		})
}

func nsSuspend(p *cli.Program) *cobra.Command {
	return adminCommand(p, "suspend NAME", "Suspend a namespace: close its sessions and reject new ones", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			return a.updateNamespace(ctx, args[0], adminapi.UpdateNamespace{Suspended: new(true)})
		})
}

func nsResume(p *cli.Program) *cobra.Command {
	return adminCommand(p, "resume NAME", "Resume a suspended namespace", cobra.ExactArgs(1), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			return a.updateNamespace(ctx, args[0], adminapi.UpdateNamespace{Suspended: new(false)})
		})
}

func nsReadOnly(p *cli.Program) *cobra.Command {
	return adminCommand(p, "read-only NAME on|off", "Make a namespace read-only, or writable again", cobra.ExactArgs(2), []string{"wait"},
		func(ctx context.Context, a *adminCall, args []string) error {
			on, err := onOff("read-only", args[1])
			if err != nil {
				return err
			}
			return a.updateNamespace(ctx, args[0], adminapi.UpdateNamespace{ReadOnly: &on})
		})
}

// describeNamespace returns a table with one row for each setting and usage figure of a namespace.
func describeNamespace(n adminapi.Namespace) *cli.Table {
	t := &cli.Table{Header: []string{"FIELD", "VALUE"}}
	t.Add("name", n.Name)
	t.Add("id", n.ID)
	t.Add("state", stateText(n))
	for s := range setting.InOrder("read-only", "durability", setting.Others, "eviction", "labels", "limits") {
		describeSetting(t, s, &n)
	}
	t.Add("created", n.CreatedAt)
	t.Add("modified", n.ModifiedAt)
	if n.ModifiedRevision > 0 { // The API shows no revision to a tenant's token.
		t.Add("revision", n.ModifiedRevision)
	}
	return t
}

// describeSetting adds the rows of one setting, if it has any.
func describeSetting(t *cli.Table, s setting.Setting, n *adminapi.Namespace) {
	switch s.Kind {
	case setting.Switch, setting.Word, setting.Text:
		switch value := s.Value(n); {
		case s.Listing == setting.ListNever, s.Listing == setting.ListUnlessDefault && value == s.Default():
		case s.Kind == setting.Switch:
			t.Add(s.Name, value == "true")
		default:
			t.Add(s.Name, value)
		}
	case setting.Labels:
		for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
			t.Add("label "+key, n.Labels[key])
		}
	case setting.Limits:
		describeUsage(t, n)
	case setting.Group:
		if n.Group > 1 && len(n.Shards) == 0 {
			t.Add(s.Name, n.Group)
		}
	case setting.Shards:
		if len(n.Shards) > 0 {
			t.Add(s.Name, len(n.Shards))
		}
	case setting.Selector:
		if len(n.GroupSelector) > 0 {
			t.Add(s.Name, labelsText(n.GroupSelector))
		}
		// A move is no setting, but belongs with the rows about placement.
		if r := n.Reshard; r != nil && (r.State == adminapi.MoveRunning || r.State == adminapi.MoveFailed) {
			t.Add("reshard", fmt.Sprintf("to %d shards: %s", r.To, r.State))
		}
		if m := n.Move; m != nil && m.To != 0 && (!m.Ended() || m.State == adminapi.MoveFailed) {
			t.Add("move", fmt.Sprintf("to group %d: %s", m.To, m.State))
		}
	}
}

// describeUsage adds a row for each resource that has a limit or a reported usage.
func describeUsage(t *cli.Table, n *adminapi.Namespace) {
	used := usedOf(n.Usage)
	for _, name := range setting.LimitNames() {
		limit, limited := n.Limits[name]
		use, reported := used[name]
		if !reported && !limited {
			continue
		}
		value := cli.CellOf("-")
		if reported {
			value = amount(name, use)
		}
		if limited {
			value = cli.JoinCells(value, " of ", describeLimit(name, limit))
			if reported && name != "keys" && name != "bytes" {
				value = cli.JoinCells(value, " on each node")
			}
		}
		t.Add(name, value)
	}
	if u := n.Usage; u != nil && u.Load != (adminapi.Load{}) {
		t.Add("disk_read_bytes_per_second", cli.ByteSize(u.DiskReadBytesPerSecond))
		t.Add("logged_bytes_per_second", cli.ByteSize(u.LoggedBytesPerSecond))
		t.Add("latency", "mean "+latencyText(u.LatencyUs)+", p99 "+latencyText(u.LatencyP99Us))
	}
	if n.Usage != nil {
		t.Add("limited commands", n.Usage.Limited)
		t.Add("over soft limits", n.Usage.OverSoft)
	}
}

// amount formats n in the unit of the named limit.
func amount(limit string, n uint64) cli.Cell {
	if setting.IsSizeLimit(limit) {
		return cli.CellOf(cli.ByteSize(n))
	}
	return cli.CellOf(n)
}

func describeLimit(name string, l adminapi.Limit) cli.Cell {
	switch {
	case l == adminapi.Limit{}:
		return cli.CellOf("none")
	case l.Hard == 0:
		return cli.JoinCells(amount(name, l.Soft), " (soft)")
	case l.Soft == 0:
		return amount(name, l.Hard)
	}
	return cli.JoinCells(amount(name, l.Hard), " (soft ", amount(name, l.Soft), ")")
}

// usedOf returns the reported usage by limit name.
func usedOf(u *adminapi.NamespaceUsage) map[string]uint64 {
	if u == nil {
		return nil
	}
	used := map[string]uint64{
		"connections": u.Connections, "commands_per_second": u.CommandsPerSecond,
		"in_bytes_per_second": u.InBytesPerSecond, "out_bytes_per_second": u.OutBytesPerSecond,
	}
	if u.ExecutionMsPerSecond > 0 {
		used["execution_ms_per_second"] = uint64(math.Round(u.ExecutionMsPerSecond))
	}
	if u.Keys != nil {
		used["keys"] = *u.Keys
	}
	if u.Bytes != nil {
		used["bytes"] = *u.Bytes
	}
	return used
}
