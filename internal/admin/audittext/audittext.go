// Package audittext formats the changes in audit records for people. The command line and the console share it.
package audittext

import (
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
)

// enumPrefixes are the prefixes of the stored names of enum values, by the last part of the field's name.
var enumPrefixes = map[string][]string{
	"role":               {"role_"},
	"durability":         {"durability_"},
	"default_durability": {"durability_"},
	"state":              {"namespace_state_", "move_state_", "shard_state_"},
	"eviction":           {"eviction_policy_"},
	"failover":           {"failover_"},
	"email_check":        {"email_check_"},
}

// Value formats the text of a field. Users' text is quoted.
func Value(field, value string) string {
	// A field in milliseconds is a Unix time if it reaches this threshold, and a duration otherwise. The threshold is a
	// date in 1973, and exceeds any configurable duration.
	const timesFromMs = 100_000_000_000
	n, err := strconv.ParseInt(value, 10, 64)
	prefixes, isEnum := enumPrefixes[field[strings.LastIndex(field, ".")+1:]]
	switch {
	case isEnum:
		for _, prefix := range prefixes {
			value = strings.TrimPrefix(value, prefix)
		}
		return strings.ReplaceAll(value, "_", "-")
	case strings.ContainsAny(value, `"\`) && strconv.CanBackquote(value): // This form needs no escapes.
		return "`" + value + "`"
	case err != nil && value != "true":
		return strconv.Quote(value)
	case strings.HasSuffix(field, "_ms") && n >= timesFromMs:
		return time.UnixMilli(n).UTC().Format(time.DateTime) + " UTC"
	case strings.HasSuffix(field, "_ms"):
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	case strings.Contains(field, "bytes"):
		return units.FormatSize(n)
	}
	return value
}
