package ctl

import (
	"fmt"
	"strings"

	"github.com/atolldb/atoll/internal/admin/audittext"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// actorText formats the actor of an audit record: a token id, a node id, token@node, or a person. It puts the token's label
// first, and keeps the id because labels aren't unique.
func actorText(r *adminapi.LabelledRecord, actor string) string {
	id, _ := adminapi.SplitActor(actor)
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
	changes := audittext.Changes(r.Changes)
	for i, c := range changes {
		if c.Field == "id" || c.Field == "created_ms" { // The line already shows the id and the time.
			continue
		}
		if listed++; listed > most {
			fmt.Fprintf(&text, ", and %d more", uint64(len(changes)-i)+r.Omitted)
			return text.String()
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
			text.WriteString(audittext.Value(c.Field, c.After))
		case c.After == "":
			text.WriteString("was " + audittext.Value(c.Field, c.Before))
		default:
			text.WriteString(audittext.Value(c.Field, c.Before) + " -> " + audittext.Value(c.Field, c.After))
		}
	}
	if r.Omitted > 0 {
		fmt.Fprintf(&text, ", and %d more", r.Omitted)
	}
	return text.String()
}
