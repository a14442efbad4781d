package ctl

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// actorText formats the actor of an audit record: a token id, a node id, or token@node. It puts the token's label
// first, and keeps the id because labels aren't unique.
func actorText(r *adminapi.LabelledRecord, actor string) string {
	id, _, _ := strings.Cut(actor, "@")
	if label := r.TokenLabels[id]; label != "" {
		return label + " (" + id + ")" + actor[len(id):]
	}
	return actor
}

// terminalChanges formats an audit record's changes as one line for a terminal. Changes are grouped by object, and
// times and sizes get units.
func terminalChanges(r *adminapi.LabelledRecord) string {
	if text, ok := countedText(&r.Record, func(id string) string { return actorText(r, id) }); ok {
		return text
	}
	const most = 6
	var text strings.Builder
	subject, listed := "", 0
	for i, c := range r.Changes {
		if c.Field == "id" || c.Field == "created_ms" { // The line already shows the id and the time.
			continue
		}
		if listed++; listed > most {
			fmt.Fprintf(&text, ", and %d more", uint64(len(r.Changes)-i)+r.Omitted)
			break
		}
		switch next := c.Record + " " + c.ID + ": "; subject {
		case next:
			text.WriteString(", ")
		case "":
			text.WriteString(next)
			subject = next
		default:
			text.WriteString("; " + next)
			subject = next
		}
		text.WriteString(strings.TrimSuffix(c.Field, "_ms") + " ")
		switch {
		case c.Before == "":
			text.WriteString(auditValue(c.Field, c.After))
		case c.After == "":
			text.WriteString("was " + auditValue(c.Field, c.Before))
		default:
			text.WriteString(auditValue(c.Field, c.Before) + " -> " + auditValue(c.Field, c.After))
		}
	}
	return text.String()
}

// enumPrefixes are the prefixes of the stored names of enum values, by field.
var enumPrefixes = map[string]string{
	"role": "role_", "durability": "durability_", "default_durability": "durability_", "state": "namespace_state_", "eviction": "eviction_policy_",
}

// auditValue formats the stored text of a field.
func auditValue(field, value string) string {
	// A field in milliseconds is a Unix time if it reaches this threshold, and a duration otherwise. The threshold is a
	// date in 1973, and exceeds any configurable duration.
	const timesFromMs = 100_000_000_000
	n, err := strconv.ParseInt(value, 10, 64)
	switch prefix, enum := enumPrefixes[field]; {
	case enum:
		return config.Hyphenate(strings.TrimPrefix(value, prefix))
	case err != nil && value != "true":
		return strconv.Quote(value)
	case strings.HasSuffix(field, "_ms") && n >= timesFromMs:
		return cli.CellOf(time.UnixMilli(n)).Terminal
	case strings.HasSuffix(field, "_ms"):
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	case strings.HasPrefix(field, "limits.") && isSizeLimit(field):
		return units.FormatSize(n)
	}
	return value
}
