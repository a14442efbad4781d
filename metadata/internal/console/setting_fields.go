package console

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// generalSettings returns the settings that share one section of the settings page and one form. The others have their
// own, because changing them can delete keys, disconnect clients or move data.
func generalSettings() (list []setting.Setting) {
	for s := range setting.InOrder("durability", "read-only", setting.Others) {
		switch s.Name {
		case "limits", "eviction", "suspended", "group", "shards":
		default:
			list = append(list, s)
		}
	}
	return list
}

// shownSetting is a setting as the settings page shows it.
type shownSetting struct {
	Title  string
	Text   string
	Labels map[string]string // If there are any, they replace Text, and link to a search.
}

func showGeneralSettings(n *adminapi.Namespace) (list []shownSetting) {
	for _, s := range generalSettings() {
		value := fieldValue(s, n)
		shown := shownSetting{Title: s.Title, Text: cmp.Or(strings.ReplaceAll(value, "\n", ", "), "None")}
		for _, o := range settingField(s).Options {
			if o.Value == value {
				shown.Text, _, _ = strings.Cut(o.Label, ":")
			}
		}
		if s.Kind == setting.Labels {
			shown.Labels = n.Labels
		}
		list = append(list, shown)
	}
	return list
}

// settingField returns the form field of any setting but the limits, which have several.
func settingField(s setting.Setting) *field {
	f := &field{Name: s.JSONName(), Label: s.Title, Help: s.FormHelp}
	for _, c := range s.Choices {
		f.Options = append(f.Options, option(c))
	}
	switch {
	case s.Kind == setting.Switch && f.Options == nil:
		f.Options = []option{{"false", "Off"}, {"true", "On"}}
	case s.Kind == setting.Text:
		f.Example = s.Example
	case s.Kind == setting.Labels:
		f.Kind, f.Example = "lines", "env=prod"
	case s.Kind == setting.Selector:
		f.Kind, f.Example = "lines", "disk=nvme"
	}
	return f
}

// placesNamespace reports whether a setting decides where a new namespace's data goes. To change that later, the data must move.
func placesNamespace(s setting.Setting) bool {
	return s.Kind == setting.Group || s.Kind == setting.Selector || s.Kind == setting.Shards
}

// creationFields returns the fields of a setting in the form for a new namespace.
func creationFields(s setting.Setting) []*field {
	if s.Kind == setting.Limits {
		return []*field{limitField("bytes", "hard", "Size limit"), limitField("keys", "hard", "Key limit")}
	}
	f := settingField(s)
	if s.Kind == setting.Word && s.Default() == "" {
		f.Options = append([]option{{"", "The cluster's default"}}, f.Options...)
	}
	return []*field{f}
}

// fieldValue returns a namespace's value of a general setting, as its form field has it.
func fieldValue(s setting.Setting, n *adminapi.Namespace) string {
	switch s.Kind {
	case setting.Labels:
		return formatLabels(n.Labels)
	case setting.Selector:
		return formatLabels(n.GroupSelector)
	default:
		return s.Value(n)
	}
}

// copyToCreateRequest copies the submitted creationFields of a setting into a request.
func (f *form) copyToCreateRequest(s setting.Setting, in *adminapi.CreateNamespace) (err error) {
	switch name := s.JSONName(); s.Kind {
	case setting.Switch, setting.Word, setting.Text:
		s.SetInCreate(in, f.value(name))
	case setting.Labels:
		in.Labels, err = f.parseLabels(name)
	case setting.Selector:
		in.GroupSelector, err = f.parseLabels(name)
	case setting.Limits:
		bytes, bytesErr := f.parseLimit("bytes", "hard")
		keys, keysErr := f.parseLimit("keys", "hard")
		in.Limits, err = map[string]adminapi.SetLimit{"bytes": {Hard: bytes}, "keys": {Hard: keys}}, cmp.Or(bytesErr, keysErr)
	case setting.Shards:
		count, err := strconv.Atoi(f.value(name))
		if f.value(name) != "" && (err != nil || count < 1 || count > placement.ShardsMax) {
			return invalid(name, fmt.Errorf("enter a number from 1 to %d, or leave the field empty", placement.ShardsMax))
		}
		in.Shards = uint32(count)
	case setting.Group:
		id, err := strconv.ParseUint(f.value(name), 10, 32)
		if f.value(name) != "" && (err != nil || id == 0) {
			return invalid(name, errors.New("enter the id of a group, such as 1, or leave the field empty"))
		}
		in.Group = uint32(id)
	}
	return err
}

// copyToUpdateRequest copies the submitted field of a general setting into a request that changes the namespace n.
func (f *form) copyToUpdateRequest(s setting.Setting, n *adminapi.Namespace, in *adminapi.UpdateNamespace) error {
	if s.IsScalar() {
		s.SetInUpdate(in, f.value(s.JSONName()))
		return nil
	}
	labels, err := f.parseLabels(s.JSONName())
	if s.Kind == setting.Selector {
		in.GroupSelector = &labels
		return err
	}
	in.Labels = map[string]*string{}
	for key := range n.Labels {
		in.Labels[key] = nil
	}
	for key, value := range labels {
		in.Labels[key] = &value
	}
	return err
}
