package ctl

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// settingFlags has a function for each flag of a command, which copies the flag's value into a request of type R.
type settingFlags[R any] []func(*R) error

// buildRequest returns the request with the values of all flags.
func (flags settingFlags[R]) buildRequest() (in R, err error) {
	for _, copyTo := range flags {
		if err := copyTo(&in); err != nil {
			return in, err
		}
	}
	return in, nil
}

// addCreateFlags defines the flags of the settings that "atoll ns create" takes.
func addCreateFlags(flags *pflag.FlagSet) (all settingFlags[adminapi.CreateNamespace]) {
	for s := range setting.All() {
		if s.CreateHelp != "" {
			all = append(all, addCreateFlag(flags, s))
		}
	}
	return all
}

func addCreateFlag(flags *pflag.FlagSet, s setting.Setting) func(*adminapi.CreateNamespace) error {
	name, help := s.FlagName(), s.CreateHelp
	switch s.Kind {
	case setting.Switch:
		on := flags.Bool(name, false, help)
		return func(in *adminapi.CreateNamespace) error {
			s.SetInCreate(in, strconv.FormatBool(*on))
			return nil
		}
	case setting.Word, setting.Text:
		value := flags.String(name, "", help)
		return func(in *adminapi.CreateNamespace) error {
			s.SetInCreate(in, *value)
			return nil
		}
	case setting.Labels:
		args := flags.StringArray(name, nil, help)
		return func(in *adminapi.CreateNamespace) error {
			changes, err := parseLabelChanges(*args)
			in.Labels = map[string]string{}
			for key, value := range changes {
				if value == nil {
					return fmt.Errorf("--label %s-: a new namespace has no label to remove", key)
				}
				in.Labels[key] = *value
			}
			return err
		}
	case setting.Limits:
		args := flags.StringArray(name, nil, help)
		return func(in *adminapi.CreateNamespace) error {
			changes, err := parseLimitChanges("--"+name, *args)
			in.Limits = map[string]adminapi.SetLimit{}
			for name, limit := range changes {
				in.Limits[name] = adminapi.SetLimit{} // An empty limit overrides the cluster's default.
				if limit != nil {
					in.Limits[name] = *limit
				}
			}
			return err
		}
	case setting.Shards:
		count := flags.Uint32(name, 0, help)
		config.SetBounds(flags, name, "1", strconv.Itoa(placement.ShardsMax))
		return func(in *adminapi.CreateNamespace) error {
			in.Shards = *count
			return nil
		}
	case setting.Group:
		var id uint32
		addGroupFlag(flags, &id, help)
		return func(in *adminapi.CreateNamespace) error {
			in.Group = id
			return nil
		}
	case setting.Selector:
		args := flags.StringArray(name, nil, help)
		return func(in *adminapi.CreateNamespace) (err error) {
			in.GroupSelector, err = parseLabels("--"+name, *args)
			return err
		}
	}
	panic("ns create has no flag for the kind of " + s.Name)
}

// addUpdateFlags defines the flags of the settings that "atoll ns update" takes.
func addUpdateFlags(flags *pflag.FlagSet) (all settingFlags[adminapi.UpdateNamespace]) {
	for s := range setting.All() {
		if s.UpdateHelp == "" {
			continue
		}
		copyTo := addUpdateFlag(flags, s)
		all = append(all, func(in *adminapi.UpdateNamespace) error {
			if !flags.Changed(s.FlagName()) {
				return nil
			}
			return copyTo(in)
		})
	}
	return all
}

func addUpdateFlag(flags *pflag.FlagSet, s setting.Setting) func(*adminapi.UpdateNamespace) error {
	name, help := s.FlagName(), s.UpdateHelp
	switch s.Kind {
	case setting.Switch:
		word := flags.String(name, "", help)
		return func(in *adminapi.UpdateNamespace) error {
			on, err := optionalOnOff("--"+name, *word)
			if on != nil {
				s.SetInUpdate(in, strconv.FormatBool(*on))
			}
			return err
		}
	case setting.Word, setting.Text:
		value := flags.String(name, "", help)
		return func(in *adminapi.UpdateNamespace) error {
			s.SetInUpdate(in, *value)
			return nil
		}
	case setting.Labels:
		args := flags.StringArray(name, nil, help)
		return func(in *adminapi.UpdateNamespace) (err error) {
			in.Labels, err = parseLabelChanges(*args)
			return err
		}
	case setting.Limits:
		args := flags.StringArray(name, nil, help)
		return func(in *adminapi.UpdateNamespace) (err error) {
			in.Limits, err = parseLimitChanges("--"+name, *args)
			return err
		}
	case setting.Selector:
		args := flags.StringArray(name, nil, help)
		return func(in *adminapi.UpdateNamespace) (err error) {
			labels := map[string]string{}
			if !slices.Equal(*args, []string{"none"}) {
				labels, err = parseLabels("--"+name, *args)
			}
			in.GroupSelector = &labels
			return err
		}
	}
	panic("ns update has no flag for the kind of " + s.Name)
}

// requireChange returns an error that lists the flags of "atoll ns update" if a request changes nothing.
func requireChange(in adminapi.UpdateNamespace) error {
	if !reflect.ValueOf(in).IsZero() {
		return nil
	}
	var names []string
	for s := range setting.InOrder("durability", "eviction", "ignore-select", "labels", "limits", "notify-events", "read-only", setting.Others) {
		if s.UpdateHelp != "" {
			names = append(names, "--"+s.FlagName())
		}
	}
	last := len(names) - 1
	return fmt.Errorf("nothing to change: give %s or %s", strings.Join(names[:last], ", "), names[last])
}

// parseLabelChanges parses the arguments of --label. A label that is to be removed has the value nil.
func parseLabelChanges(args []string) (map[string]*string, error) {
	changes := map[string]*string{}
	for _, label := range args {
		key, value, set := strings.Cut(label, "=")
		removed, remove := strings.CutSuffix(key, "-")
		if !set && remove {
			key = removed
		} else if !set {
			return nil, fmt.Errorf("--label %q: expected KEY=VALUE, or KEY- to remove it", label)
		}
		if _, twice := changes[key]; twice {
			return nil, fmt.Errorf("--label %s is given twice", key)
		}
		changes[key] = nil
		if set {
			changes[key] = &value
		}
	}
	return changes, nil
}

// parseLimitChanges parses the arguments of a flag such as --limit. A limit that is to be removed has the value nil.
func parseLimitChanges(flag string, args []string) (map[string]*adminapi.SetLimit, error) {
	changes := map[string]*adminapi.SetLimit{}
	for _, limit := range args {
		name, text, ok := strings.Cut(limit, "=")
		name = limitName(name)
		if _, twice := changes[name]; twice {
			return nil, fmt.Errorf("%s %s is given twice", flag, name)
		}
		bound, err := parseLimit(name, text)
		if !ok {
			return nil, fmt.Errorf("%s %q: expected NAME=HARD[:SOFT] or NAME=none", flag, limit)
		}
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w; expected NAME=HARD[:SOFT] or NAME=none", flag, limit, err)
		}
		changes[name] = bound
	}
	return changes, nil
}

// limitName is the API's spelling of a limit's name. Hyphens are accepted in place of underscores.
func limitName(name string) string { return strings.ReplaceAll(name, "-", "_") }

// parseLimit parses the value of the named limit, written as HARD[:SOFT]. It returns nil for "none".
func parseLimit(name, text string) (*adminapi.SetLimit, error) {
	if text == "none" {
		return nil, nil
	}
	if strings.Contains(text, "-") {
		return nil, fmt.Errorf("%q is negative", text)
	}
	parse := units.ParseCount
	if setting.IsSizeLimit(name) {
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
