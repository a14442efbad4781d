// Package audittext formats the values in audit records for people. The command line and the console share it.
package audittext

import (
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/units"
)

// enumPrefixes are the prefixes of the stored names of enum values, by field.
var enumPrefixes = map[string]string{
	"role": "role_", "durability": "durability_", "default_durability": "durability_", "state": "namespace_state_", "eviction": "eviction_policy_",
}

// Value formats the stored text of a field. Users' text is quoted.
func Value(field, value string) string {
	// A field in milliseconds is a Unix time if it reaches this threshold, and a duration otherwise. The threshold is a
	// date in 1973, and exceeds any configurable duration.
	const timesFromMs = 100_000_000_000
	n, err := strconv.ParseInt(value, 10, 64)
	switch prefix, enum := enumPrefixes[field]; {
	case enum:
		return strings.ReplaceAll(strings.TrimPrefix(value, prefix), "_", "-")
	case err != nil && value != "true":
		return strconv.Quote(value)
	case strings.HasSuffix(field, "_ms") && n >= timesFromMs:
		return time.UnixMilli(n).UTC().Format(time.DateTime) + " UTC"
	case strings.HasSuffix(field, "_ms"):
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	case strings.HasPrefix(field, "limits.") && strings.Contains(field, "bytes"):
		return units.FormatSize(n)
	}
	return value
}
