// Package tenantaudit derives what a namespace's owners may see of the audit log.
//
// Selecting the namespace's records isn't enough. One record can change several namespaces, and records name nodes, groups,
// operators and their addresses. So each record is rebuilt from a list of visible fields, and a new field is hidden until it is
// listed here. The hashes are left out, because they would confirm guesses of the hidden parts.
//
// A namespace's id is never reused, unlike its name. But the id of a revoked token can be given to a token of another namespace,
// so the log is read backwards from the present, to know which tokens the namespace had at each record.
package tenantaudit

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

// These words replace the actors that a tenant must not learn.
const (
	actorOperator = "operator" // A token of another namespace.
	actorPerson   = "person"   // A record doesn't say whether a person has acted as an owner or as an operator.
	actorCluster  = "cluster"  // A node or a controller.
)

// visibleFields lists the fields that a tenant sees unchanged, by the kind of record. A name includes its nested fields.
var visibleFields = map[string][]string{
	"namespace": {
		"id", "name", "state", "created_ms", "purge_at_ms", "suspended", "read_only",
		"durability", "limits", "eviction", "notify_events", "broadcast_events", "ignore_select", "cluster_mode",
		"reshard.from", "reshard.to", "reshard.state", "access", "count", "since_ms", "flush", "restore",
	},
	"restore": {"at_ms", "only"},
	"token":   {"id", "namespace_id", "role", "label", "expires_ms", "created_ms", "replaced_by", "rules", "user"},
}

// Log is a tenant's part of the audit log.
type Log struct {
	Records     []*audit.Record   // Oldest first.
	TokenLabels map[string]string // The latest labels of the namespace's present and former tokens, by id.
}

// Read returns a namespace's log. caller is the actor who asks. confined reports whether the changes that a record omits
// concern no other namespace, so that their number may be shown.
func Read(state *raftfsm.State, namespace uint64, caller string, confined func(*audit.Record) bool) Log {
	log := Log{TokenLabels: map[string]string{}}
	r := redactor{namespace: strconv.FormatUint(namespace, 10), caller: caller, tokens: map[string]bool{}}
	for token := range state.Tokens(namespace) {
		r.tokens[token.Id] = true
		log.TokenLabels[token.Id] = token.Label
	}
	records := state.NamespaceAudit(namespace)
	r.ownFlushes = findOwnFlushes(records, r.namespace)
	for _, record := range slices.Backward(records) {
		if record.Revision < namespace { // A namespace's id is the revision that created it.
			break
		}
		visible := r.redactPrevious(record)
		if len(visible.Changes) == 0 {
			continue
		}
		if record.Omitted > 0 && confined(record) {
			visible.Omitted = record.Omitted
		}
		log.Records = append(log.Records, visible)
		for _, c := range visible.Changes {
			if _, known := log.TokenLabels[c.ID]; !known && c.Field == "label" {
				log.TokenLabels[c.ID] = cmp.Or(c.After, c.Before)
			}
		}
	}
	slices.Reverse(log.Records)
	return log
}

type redactor struct {
	namespace  string
	caller     string
	tokens     map[string]bool // Whether a token's id belongs to the namespace at the current record.
	ownFlushes map[uint64]bool
}

// findOwnFlushes returns the revisions of the flushes whose token was last recorded as the namespace's. A flush is recorded a
// minute or more later, when its token may have been revoked.
func findOwnFlushes(records []*audit.Record, namespace string) map[uint64]bool {
	revisions := map[uint64]bool{}
	namespaceOfToken := map[string]string{}
	for _, record := range records {
		for _, c := range record.Changes {
			switch {
			case c.Record == "token" && c.Field == "namespace_id":
				namespaceOfToken[c.ID] = adminapi.NamespaceIDOf(c)
			case c.Field == "token_id" && c.ID == namespace:
				revisions[record.Revision] = namespaceOfToken[c.After] == namespace
			}
		}
	}
	return revisions
}

// redactPrevious returns the visible part of the record that precedes those of earlier calls.
func (r *redactor) redactPrevious(record *audit.Record) *audit.Record {
	var created []string
	for _, c := range record.Changes {
		if c.Record != "token" || c.Field != "namespace_id" {
			continue
		}
		r.tokens[c.ID] = adminapi.NamespaceIDOf(c) == r.namespace
		if c.Before == "" {
			created = append(created, c.ID)
		}
	}
	out := &audit.Record{Revision: record.Revision, At: record.At, Action: record.Action, Changes: r.visibleChanges(record)}
	client, node := adminapi.SplitActor(record.Actor)
	out.Actor = r.clientName(client)
	switch {
	case r.isOwn(client):
		out.Source = record.Source
	case record.Source == "" && node == "":
		out.Actor = actorCluster
	}
	for _, id := range created {
		delete(r.tokens, id)
	}
	return out
}

func (r *redactor) visibleChanges(record *audit.Record) (changes []audit.FieldChange) {
	flushedByTenant := false
	for _, c := range record.Changes {
		if !r.concernsNamespace(c) {
			continue
		}
		field, _, _ := strings.Cut(c.Field, ".")
		switch {
		case slices.Contains(visibleFields[c.Record], field), slices.Contains(visibleFields[c.Record], c.Field):
		case field == "copied_to":
			c.After = "another namespace"
		case field == "token_id":
			flushedByTenant = r.isOwn(c.After) || r.ownFlushes[record.Revision]
			if !flushedByTenant {
				c.After = r.clientName(c.After)
			}
		case field == "source" && flushedByTenant:
		default:
			continue
		}
		changes = append(changes, c)
	}
	return changes
}

func (r *redactor) concernsNamespace(c audit.FieldChange) bool {
	if c.Record == "token" {
		return r.tokens[c.ID]
	}
	return adminapi.NamespaceIDOf(c) == r.namespace
}

// isOwn reports whether a client is one of the namespace's tokens, or the person who asks.
func (r *redactor) isOwn(client string) bool {
	if strings.HasPrefix(client, adminapi.PersonPrefix) {
		return client == r.caller
	}
	return r.tokens[client]
}

func (r *redactor) clientName(client string) string {
	switch {
	case r.isOwn(client):
		return client
	case strings.HasPrefix(client, adminapi.PersonPrefix):
		return actorPerson
	}
	return actorOperator
}
