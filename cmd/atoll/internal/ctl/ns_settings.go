package ctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/units"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// settingFlags are the labels, limits and eviction policy of a namespace.
type settingFlags struct {
	labels, limits []string
	eviction       string
}

func (f *settingFlags) register(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.labels, "label", nil, "set a label, KEY=VALUE; in an update, KEY- removes it; may be repeated")
	flags.StringArrayVar(&f.limits, "limit", nil, "set a limit, NAME=HARD[:SOFT] or NAME=none, where NAME is keys, bytes, connections, commands_per_second,\n"+
		"in_bytes_per_second, out_bytes_per_second or value_bytes; write sizes as 10GiB and counts as 100k; HARD 0 sets only a soft limit; may be repeated")
	flags.StringVar(&f.eviction, "eviction", "", "which keys to delete at the hard limit on bytes or keys, as Redis' maxmemory-policy; noeviction, the default, refuses writes there:\n"+
		strings.Join(atollpb.EvictionPolicyNames(), ", "))
}

// create copies the settings into a creation request.
func (f *settingFlags) create(in *adminapi.CreateNamespace) error {
	var update adminapi.UpdateNamespace
	if err := f.update(&update); err != nil {
		return err
	}
	in.Labels, in.Limits, in.Eviction = map[string]string{}, map[string]adminapi.SetLimit{}, f.eviction
	for key, value := range update.Labels {
		if value == nil {
			return fmt.Errorf("--label %s-: a new namespace has no label to remove", key)
		}
		in.Labels[key] = *value
	}
	for name, limit := range update.Limits {
		if limit != nil {
			in.Limits[name] = *limit
		}
	}
	return nil
}

// update copies the settings into an update request.
func (f *settingFlags) update(in *adminapi.UpdateNamespace) error {
	in.Labels, in.Limits, in.Eviction = map[string]*string{}, map[string]*adminapi.SetLimit{}, f.eviction
	for _, label := range f.labels {
		key, value, set := strings.Cut(label, "=")
		removed, remove := strings.CutSuffix(key, "-")
		if !set && remove {
			key = removed
		} else if !set {
			return fmt.Errorf("--label %q: expected KEY=VALUE, or KEY- to remove it", label)
		}
		if _, twice := in.Labels[key]; twice {
			return fmt.Errorf("--label %s is given twice", key)
		}
		in.Labels[key] = nil
		if set {
			in.Labels[key] = &value
		}
	}
	for _, limit := range f.limits {
		name, text, ok := strings.Cut(limit, "=")
		name = limitName(name)
		if _, twice := in.Limits[name]; twice {
			return fmt.Errorf("--limit %s is given twice", name)
		}
		bound, err := parseLimit(name, text)
		if !ok {
			return fmt.Errorf("--limit %q: expected NAME=HARD[:SOFT] or NAME=none", limit)
		}
		if err != nil {
			return fmt.Errorf("--limit %s: %w; expected NAME=HARD[:SOFT] or NAME=none", limit, err)
		}
		in.Limits[name] = bound
	}
	return nil
}

// limitName is the API's spelling of a limit's name. Hyphens are accepted in place of underscores.
func limitName(name string) string { return strings.ReplaceAll(name, "-", "_") }

// isSizeLimit reports whether a limit is in bytes. The others are counts.
func isSizeLimit(name string) bool { return strings.Contains(name, "bytes") }

// parseLimit parses the value of the named limit, written as HARD[:SOFT]. It returns nil for "none".
func parseLimit(name, text string) (*adminapi.SetLimit, error) {
	if text == "none" {
		return nil, nil
	}
	if strings.Contains(text, "-") {
		return nil, fmt.Errorf("%q is negative", text)
	}
	parse := units.ParseCount
	if isSizeLimit(name) {
		parse = units.ParseSize
	}
	hardText, softText, both := strings.Cut(text, ":")
	hard, err := parse(hardText)
	if err != nil {
		return nil, err
	}
	limit := &adminapi.SetLimit{Hard: uint64(hard)}
	if both {
		soft, err := parse(softText)
		if err != nil {
			return nil, err
		}
		limit.Soft = uint64(soft)
	}
	return limit, nil
}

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
	t.Add("read-only", n.ReadOnly)
	t.Add("durability", n.Durability)
	t.Add("notify-events", n.NotifyEvents)
	if n.IgnoreSelect {
		t.Add("ignore-select", true)
	}
	if n.ClusterMode {
		t.Add("cluster-mode", true)
	}
	if n.Group > 1 {
		t.Add("group", n.Group)
	}
	if len(n.GroupSelector) > 0 {
		t.Add("group-selector", labelsText(n.GroupSelector))
	}
	if m := n.Move; m != nil && (!m.Ended() || m.State == adminapi.MoveFailed) {
		t.Add("move", fmt.Sprintf("to group %d: %s", m.To, m.State))
	}
	if n.Eviction != "" {
		t.Add("eviction", n.Eviction)
	}
	for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
		t.Add("label "+key, n.Labels[key])
	}
	used := usedOf(n.Usage)
	for _, name := range []string{"keys", "bytes", "connections", "commands_per_second", "in_bytes_per_second", "out_bytes_per_second", "value_bytes"} {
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
	if n.Usage != nil {
		t.Add("limited commands", n.Usage.Limited)
		t.Add("over soft limits", n.Usage.OverSoft)
	}
	t.Add("created", n.CreatedAt)
	t.Add("modified", n.ModifiedAt)
	if n.ModifiedRevision > 0 { // The API shows no revision to a tenant's token.
		t.Add("revision", n.ModifiedRevision)
	}
	return t
}

// amount formats n in the unit of the named limit.
func amount(limit string, n uint64) cli.Cell {
	if isSizeLimit(limit) {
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
	if u.Keys != nil {
		used["keys"] = *u.Keys
	}
	if u.Bytes != nil {
		used["bytes"] = *u.Bytes
	}
	return used
}
