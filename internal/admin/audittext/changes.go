package audittext

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/audit"
)

// An audit record is made for its hash, and can't change: it lists every field that differs, and it stores a list as one text, with spaces
// between the elements, "=" between an element's values, and backslashes before the separators inside a value. Values that are zero
// are left out. Changes turns that into lines for people. The JSON form keeps the record as it is stored.

// list says how a field that is a list is shown.
type list struct {
	// element formats the values of one element. If it is nil, the list is the cluster's own bookkeeping.
	element func(values []string) string
	// separate makes each element that differs a change of its own. Elements are matched by their first values.
	separate bool
	// replaced means that the list belongs to an event, so that its former content is unrelated.
	replaced bool
	// pairs means that the elements are users' keys and values, which are readable as they are stored.
	pairs bool
}

// lists has a row for each list in the audit log, by the last parts of "record.field".
var lists = map[string]list{
	"labels":           {element: label, separate: true, pairs: true},
	"namespace_labels": {element: label, separate: true, pairs: true},
	"selector":         {element: label, separate: true, pairs: true},
	"claims":           {element: label, separate: true, pairs: true},

	"metadata_nodes":       {element: metadataNode, separate: true},
	"verifying_issuers":    {element: firstValue, separate: true},
	"lost_changes.changes": {element: firstValue, separate: true},
	"promotion.groups":     {element: promotedGroup, separate: true, replaced: true},

	"replicas":        {element: firstValue},
	"in_sync":         {element: firstValue},
	"restored.nodes":  {element: firstValue},
	"restored.groups": {element: firstValue},
	"reshard.groups":  {element: firstValue},
	"first_slots":     {element: firstValue},
	"record.nodes":    {element: groupNode},
	"roles":           {element: func(values []string) string { return strings.TrimPrefix(values[0], "node_role_") }},
	"purged_by":       {element: func(values []string) string { return strings.Split(values[0], "/")[0] }},
	"stale":           {element: func(values []string) string { return "a copy in group " + values[0] }, separate: true},

	"epochs":                {},
	"past_histories":        {},
	"placement.past":        {},
	"restored.owners":       {},
	"lost_changes.reported": {},
	"session.rules":         {},
	"children":              {}, // The new shards have lines of their own.
	"promotion.notes":       {}, // So do these, in the field recovery.
	"promotion.losses":      {},
}

// internalField matches the scalars that only the cluster's protocols need, and those that repeat the record's time or another of its lines.
var internalField = regexp.MustCompile(`(revision|_epoch|incarnation|history_id|\.boot|\.placed_by|\.retired_by|\.move\.id)$` +
	`|\b(begun|changed|enrolled|registered|requested|set)_ms$|^record\.before\.|^regions\.promotion\.`)

// cutSuffix ends a text that was too long for the record.
var cutSuffix = regexp.MustCompile(`\.\.\. \((\d+) bytes, SHA-256 [0-9a-f]+\)$`)

// Changes returns a record's changes with their lists in plain text, and without the internal fields. Those remain only if there
// are no others, so that no change of the metadata looks empty. Value formats the results.
func Changes(stored []audit.FieldChange) []audit.FieldChange {
	var shown, internal []audit.FieldChange
	for _, change := range stored {
		format, isList := listOf(change)
		switch {
		case isList:
			lines := format.describe(change)
			shown = append(shown, lines...)
			if len(lines) == 0 {
				change.Before = ""
				change.After = "changed"
				internal = append(internal, change)
			}
		case internalField.MatchString(change.Field):
			internal = append(internal, change)
		default:
			shown = append(shown, change)
		}
	}
	if len(shown) == 0 {
		return internal
	}
	return shown
}

// ForScripts returns a stored change as output to a pipe has it. That output is released, so it keeps every field and every readable value.
// Only the lists of sentences and of the cluster's own records are decoded.
func ForScripts(change audit.FieldChange) audit.FieldChange {
	format, isList := listOf(change)
	if !isList || format.pairs || !strings.ContainsAny(change.Before+change.After, `=\`) {
		return change
	}
	change.Before = format.summarize(change.Before)
	change.After = format.summarize(change.After)
	return change
}

// summarize is like join, and gives the length of a list whose elements are not shown.
func (l list) summarize(stored string) string {
	if l.element != nil || stored == "" {
		return l.join(stored)
	}
	if cut := cutSuffix.FindStringSubmatch(stored); cut != nil {
		return cut[1] + " bytes"
	}
	if count := len(split(stored)); count > 1 {
		return strconv.Itoa(count) + " entries"
	}
	return "1 entry"
}

func listOf(change audit.FieldChange) (format list, isList bool) {
	for path, more := change.Record+"."+change.Field, true; more; _, path, more = strings.Cut(path, ".") {
		if format, ok := lists[path]; ok {
			return format, true
		}
	}
	return list{}, false
}

// describe returns nothing if the lists differ only in what is not shown.
func (l list) describe(change audit.FieldChange) (lines []audit.FieldChange) {
	if l.element == nil {
		return nil
	}
	if l.replaced {
		change.Before = ""
	}
	add := func(before, after string) {
		lines = append(lines, audit.FieldChange{Record: change.Record, ID: change.ID, Field: change.Field, Before: before, After: after})
	}
	// The elements beyond a cut are unknown, so such lists can't be compared.
	isCut := cutSuffix.MatchString(change.Before) || cutSuffix.MatchString(change.After)
	if isCut || !l.separate {
		before, after := l.join(change.Before), l.join(change.After)
		if isCut || before != after {
			add(before, after)
		}
		return lines
	}
	former := split(change.Before)
	for _, values := range split(change.After) {
		before := ""
		if i := slices.IndexFunc(former, func(old []string) bool { return old[0] == values[0] }); i >= 0 {
			before = l.element(former[i])
			former = slices.Delete(former, i, i+1)
		}
		if after := l.element(values); after != before {
			add(before, after)
		}
	}
	for _, values := range former {
		add(l.element(values), "")
	}
	return lines
}

// join formats a whole list.
func (l list) join(stored string) string {
	elements := split(cutSuffix.ReplaceAllString(stored, ""))
	var texts []string
	for _, values := range elements {
		texts = append(texts, l.element(values))
	}
	if cut := cutSuffix.FindStringSubmatch(stored); cut != nil {
		texts = append(texts[:max(len(texts)-1, 0)], "... ("+cut[1]+" bytes in all)") // The last element may be incomplete.
	}
	if l.separate {
		return strings.Join(texts, "; ")
	}
	return strings.Join(texts, " ")
}

// split decodes a list into the values of its elements. Each element has at least one value.
func split(stored string) (elements [][]string) {
	if stored == "" {
		return nil
	}
	var values []string
	var value strings.Builder
	escaped := false
	for _, r := range stored {
		switch {
		case escaped:
			value.WriteRune(r)
			escaped = false
		case r == '\\':
			escaped = true
		case r == '=' || r == ' ':
			values = append(values, value.String())
			value.Reset()
			if r == ' ' {
				elements = append(elements, values)
				values = nil
			}
		default:
			value.WriteRune(r)
		}
	}
	return append(elements, append(values, value.String()))
}

func firstValue(values []string) string { return values[0] }

func label(values []string) string { return values[0] + "=" + strings.Join(values[1:], "") }

// incarnation matches the random id of a metadata node's directory.
var incarnation = regexp.MustCompile(`^[0-9a-f]{32}$`)

// metadataNode formats a node's id, followed by its addresses, zone and region.
func metadataNode(values []string) string {
	details := slices.DeleteFunc(slices.Clone(values[1:]), incarnation.MatchString)
	return values[0] + " (" + strings.Join(details, ", ") + ")"
}

// groupNode formats a member's id with its flags.
func groupNode(values []string) string {
	flags := slices.DeleteFunc(slices.Clone(values[1:]), func(value string) bool {
		return !slices.Contains([]string{"draining", "follows", "standby"}, value)
	})
	if len(flags) == 0 {
		return values[0]
	}
	return values[0] + " (" + strings.Join(flags, ", ") + ")"
}

func promotedGroup(values []string) string {
	if len(values) < 2 {
		return "group " + values[0] + " has its writes up to an unknown time"
	}
	return "group " + values[0] + " has its writes up to " + Value("reached_ms", values[1])
}
