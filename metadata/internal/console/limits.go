package console

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// refusalShown is how long a namespace is marked after a limit has refused or delayed one of its commands.
const refusalShown = time.Minute

// limitUse is a namespace's use of one resource, compared with its limits. The amounts are formatted, and empty if they
// are unknown or unlimited.
type limitUse struct {
	Name, Label      string
	Used, Soft, Hard string
	Percent          uint64 // Of the hard limit, at most 100.
	Tone             string // "warning" or "critical" if the limit needs attention.
	used             *uint64
}

// limitUses returns the use of every resource that can be limited.
func limitUses(n adminapi.Namespace) []limitUse {
	u := n.Usage
	if u == nil { // No node has anything to report.
		u = &adminapi.NamespaceUsage{}
	}
	uses := []limitUse{
		{Name: "bytes", Label: "Size", used: u.Bytes},
		{Name: "keys", Label: "Keys", used: u.Keys},
		{Name: "connections", Label: "Connections", used: &u.Connections},
		{Name: "commands_per_second", Label: "Commands per second", used: &u.CommandsPerSecond},
		{Name: "in_bytes_per_second", Label: "Input per second", used: &u.InBytesPerSecond},
		{Name: "out_bytes_per_second", Label: "Output per second", used: &u.OutBytesPerSecond},
		{Name: "execution_ms_per_second", Label: "Execution ms per second", used: new(uint64(math.Ceil(u.ExecutionMsPerSecond)))},
		{Name: "value_bytes", Label: "Size of one value"},
	}
	for i := range uses {
		use, format := &uses[i], count
		if setting.IsSizeLimit(use.Name) {
			format = size
		}
		if use.used != nil {
			use.Used = format(*use.used)
		}
		if soft := n.Limits[use.Name].Soft; soft > 0 {
			use.Soft = format(soft)
		}
		if hard := n.Limits[use.Name].Hard; hard > 0 {
			use.Hard, use.Percent = format(hard), min(100, u.PercentOfHard[use.Name])
		}
		switch {
		case n.Eviction != "" && (use.Name == "bytes" || use.Name == "keys"): // A cache is meant to be full.
		case use.Percent >= 95:
			use.Tone = adminapi.SeverityCritical
		case use.Percent >= 80 || slices.Contains(u.OverSoft, use.Name):
			use.Tone = adminapi.SeverityWarning
		}
	}
	return uses
}

// nearestLimit returns the hard limit that a namespace is closest to, or nil if it has none.
func nearestLimit(n adminapi.Namespace) (nearest *limitUse) {
	for _, use := range limitUses(n) {
		if use.Hard != "" && use.Name != "value_bytes" && (nearest == nil || use.Percent > nearest.Percent) {
			nearest = &use
		}
	}
	return nearest
}

// refusing reports whether a limit other than a rate has recently refused a command of the namespace.
func refusing(n adminapi.Namespace, now time.Time) bool {
	return n.Usage != nil && n.Usage.ExhaustedAt != nil && now.Sub(*n.Usage.ExhaustedAt) < refusalShown
}

// limited reports whether any limit has recently refused or delayed a command of the namespace.
func limited(n adminapi.Namespace, now time.Time) bool {
	return n.Usage != nil && n.Usage.LimitedAt != nil && now.Sub(*n.Usage.LimitedAt) < refusalShown
}

func changeLimits(r *request) *form {
	f := &form{
		Title: "Limits and eviction", Button: "Save limits", Cancel: r.namespaceURL("settings"),
		Effects: []string{
			"A hard limit refuses or delays what would exceed it, and a soft limit only warns. Connections and rates count on each node separately. " +
				"Write sizes as 10GiB and counts as 100k, and leave a field empty for no limit. An execution time of 100 ms per second lets commands run for a tenth of the time.",
			"With an eviction policy, Atoll deletes keys as soon as you save, until the namespace is within its hard limits.",
		},
	}
	kinds := limitUses(adminapi.Namespace{})
	for _, kind := range kinds {
		f.Fields = append(f.Fields, limitField(kind.Name, "hard", kind.Label+": hard"), limitField(kind.Name, "soft", kind.Label+": soft"))
	}
	f.Fields = append(f.Fields, settingField(setting.Named("eviction")), revisionField(r))
	f.load = func() error {
		for name, limit := range r.Namespace.Limits {
			f.field("limits."+name+".hard").Value, f.field("limits."+name+".soft").Value = exactLimit(name, limit.Hard), exactLimit(name, limit.Soft)
		}
		f.field("eviction").Value = r.Namespace.Eviction
		return nil
	}
	f.submit = func() error {
		in := adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{}, Eviction: f.value("eviction")}
		for _, kind := range kinds {
			hard, hardErr := f.parseLimit(kind.Name, "hard")
			soft, softErr := f.parseLimit(kind.Name, "soft")
			if err := cmp.Or(hardErr, softErr); err != nil {
				return err
			}
			in.Limits[kind.Name] = &adminapi.SetLimit{Hard: hard, Soft: soft}
		}
		if mayDeleteKeys(*r.Namespace, in) {
			if err := f.requireConfirmation(r, r.Name, "saving these limits deletes keys, if the namespace is above them, or a shard above its share"); err != nil {
				return err
			}
		}
		return f.updateNamespace(r, in, "The limits are saved.")
	}
	return f
}

// mayDeleteKeys reports whether a change of limits and eviction policy can make a namespace evict keys that it would
// otherwise keep for now. While its usage is unknown, any such limit can.
func mayDeleteKeys(n adminapi.Namespace, in adminapi.UpdateNamespace) bool {
	if in.Eviction == adminapi.NoEviction {
		return false
	}
	return slices.ContainsFunc(limitUses(n), func(use limitUse) bool {
		hard := in.Limits[use.Name].Hard
		changed := n.Eviction == "" || hard != n.Limits[use.Name].Hard
		return (use.Name == "bytes" || use.Name == "keys") && changed && hard > 0 && (use.used == nil || *use.used > hard || anyShardAbove(n, use.Name, hard))
	})
}

// anyShardAbove reports whether a shard may be above its share of a hard limit on keys or bytes.
func anyShardAbove(n adminapi.Namespace, limit string, hard uint64) bool {
	return slices.ContainsFunc(n.Shards, func(s adminapi.Shard) bool {
		share := hashslot.Range{First: s.FirstSlot, Last: s.LastSlot}.Share(hard)
		return s.Usage == nil || limit == "keys" && s.Usage.Keys > share || limit == "bytes" && s.Usage.Bytes > share
	})
}

// limitField returns the field for the hard or soft level of a limit.
func limitField(name, level, label string) *field {
	return &field{Name: "limits." + name + "." + level, Label: label, Example: "no limit", Half: true}
}

// parseLimit parses a field of limitField. It returns 0 for no limit.
func (f *form) parseLimit(name, level string) (uint64, error) {
	parse, field := units.ParseCount, "limits."+name+"."+level
	if setting.IsSizeLimit(name) {
		parse = units.ParseSize
	}
	if f.value(field) == "" {
		return 0, nil
	}
	n, err := parse(f.value(field))
	if err == nil && n < 0 {
		err = errors.New("a limit can't be negative")
	}
	if err != nil {
		return 0, invalid(field, err)
	}
	return uint64(n), nil
}

// exactLimit formats a limit so that form.parseLimit returns the same number.
func exactLimit(name string, n uint64) string {
	switch {
	case n == 0:
		return ""
	case setting.IsSizeLimit(name):
		return units.FormatSize(int64(n))
	}
	return strconv.FormatUint(n, 10)
}
