package raftfsm

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/audit"
)

// subjectKeys returns an audit record's keys in indexSubject: one for each namespace and token that it changes.
func subjectKeys(r *audit.Record) (keys []string) {
	add := func(record, id string) {
		if key := subjectKey(record, id) + idKey(r.Revision); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	for _, c := range r.Changes {
		switch c.Record {
		case "namespace", "restore":
			add("namespace", c.ID)
		case "token":
			add("token", c.ID)
			if c.Field == "namespace_id" {
				add("namespace", cmp.Or(c.After, c.Before))
			}
		}
	}
	return keys
}

// subjectKey ends in a zero byte, so that no key is a prefix of another.
func subjectKey(record, id string) string { return record + " " + id + "\x00" }

// NamespaceAudit returns the audit records that change a namespace or one of its tokens, oldest first.
func (r reader) NamespaceAudit(id uint64) []*audit.Record {
	text := strconv.FormatUint(id, 10)
	records := slices.Collect(tables.WithPrefix[*audit.Record](r.db, tableAudit, indexSubject, subjectKey("namespace", text)))
	// Only the creation and the revocation of a token name its namespace, so its other changes are found by its id.
	tokens := map[string]bool{}
	for t := range r.Tokens(id) {
		tokens[t.Id] = true
	}
	for _, record := range records {
		for _, c := range record.Changes {
			if c.Record == "token" && c.Field == "namespace_id" && cmp.Or(c.After, c.Before) == text {
				tokens[c.ID] = true
			}
		}
	}
	for token := range tokens {
		records = slices.AppendSeq(records, tables.WithPrefix[*audit.Record](r.db, tableAudit, indexSubject, subjectKey("token", token)))
	}
	slices.SortFunc(records, func(a, b *audit.Record) int { return cmp.Compare(a.Revision, b.Revision) })
	return slices.Compact(records)
}
