package admin

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"net/http"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

func (a *api) registerAudit(h huma.API) {
	register(h, http.MethodGet, "/v1/audit", "list-audit", "List the last 10,000 audit records, oldest first", a.listAudit)
	register(h, http.MethodGet, "/v1/namespaces/{name}/audit", "list-namespace-audit", "List a namespace's audit records; an owner gets them redacted and without hashes", a.listNamespaceAudit)
}

type listAuditInput struct {
	AuditParams
	Namespace string `query:"namespace" doc:"return only changes to this namespace and its tokens; a name or an id, which may be that of a deleted namespace"`
}

// AuditParams selects a page of audit records.
type AuditParams struct {
	After  uint64 `query:"after" doc:"return records after this revision"`
	Before uint64 `query:"before" doc:"return records before this revision; to page backwards, pass last, and the revision of the previous page's first record"`
	Limit  int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"maximum number of records in a page"`
	Last   int    `query:"last" minimum:"1" maximum:"10000" doc:"return only this many records: the newest that match the other parameters"`
	Actor  string `query:"actor" doc:"return only changes made by this token, node or person; an id, a token's label, or user: and a person's name"`
	Action string `query:"action" doc:"return only records with this action" example:"access-data"`

	Since time.Time `query:"since" doc:"return only records made at or after this time (RFC 3339)"`
	Until time.Time `query:"until" doc:"return only records made before this time (RFC 3339)"`
}

func (a *api) listAudit(ctx context.Context, in *listAuditInput) (*reply[adminapi.AuditList], error) {
	state := callerOf(ctx).state
	log, namespaceID, err := auditLogOf(state, in.Namespace)
	if err != nil {
		return nil, err
	}
	return in.page(ctx, log, namespaceID, &tokenLabels{state: state})
}

// inPeriod reports whether a record was made between Since and Until. Times can't be searched like revisions, because a new
// leader's clock may be behind that of the last.
func (in *AuditParams) inPeriod(r *audit.Record) bool {
	return !r.At.Before(in.Since) && (in.Until.IsZero() || r.At.Before(in.Until))
}

// page returns the selected records of a namespace's log, or of the whole log if namespaceID is 0.
// Actors and actions have no index, so a filter by either may read all records.
func (in *AuditParams) page(ctx context.Context, log auditLog, namespaceID uint64, labels *tokenLabels) (*reply[adminapi.AuditList], error) {
	if !in.Until.IsZero() && !in.Since.Before(in.Until) {
		return nil, invalidAt("query.until", "until must be later than since")
	}
	state := callerOf(ctx).state
	filter := func(r *audit.Record) bool {
		if !in.inPeriod(r) {
			return false
		}
		return (in.Action == "" || r.Action == in.Action) && (in.Actor == "" || labels.madeBy(r, in.Actor))
	}
	out := adminapi.AuditList{Revision: state.Revision(), Records: []audit.Record{}, TokenLabels: map[string]string{}, NamespaceNames: map[string]string{}}
	after, before := in.After, cmp.Or(in.Before, state.Revision()+1)
	if namespaceID != 0 {
		after = max(after, namespaceID-1) // A namespace's id is the revision that created it.
	}
	out.DroppedBefore = droppedBefore(state, after, in.Since)
	if in.Last > 0 {
		start, earlier := startOfLast(log, after, before, in.Last, filter)
		if start > after { // The list has as many records as were asked for.
			out.Earlier = earlier || out.DroppedBefore != nil
			out.DroppedBefore = nil
		}
		after = start
	}
	if callerOf(ctx).isTenant() { // The filter would reveal the actors and actions of other tenants' records.
		out.Abridged = abridgedRecords(state, unlistedNamespace, after, before, in.inPeriod)
	} else if namespaceID != 0 {
		out.Abridged = abridgedRecords(state, namespaceID, after, before, filter)
	}
	for r := range log.Audit(after) {
		if r.Revision >= before {
			break
		}
		if !filter(r) {
			continue
		}
		if len(out.Records) == in.Limit {
			out.Next = out.Records[in.Limit-1].Revision
			break
		}
		out.Records = append(out.Records, *r)
		maps.Copy(out.TokenLabels, adminapi.Label(*r, labels.labelOf).TokenLabels)
		addNamespaceNames(out.NamespaceNames, state, r)
	}
	return &reply[adminapi.AuditList]{out}, nil
}

// addNamespaceNames adds the names of the namespaces that a record mentions, by id.
func addNamespaceNames(names map[string]string, state *raftfsm.State, r *audit.Record) {
	for _, c := range r.Changes {
		text := adminapi.NamespaceIDOf(c)
		if id, err := strconv.ParseUint(text, 10, 64); err == nil && state.Namespace(id) != nil {
			names[text] = state.Namespace(id).Name
		}
	}
}

// auditLog is the whole audit log or a part of it. The methods are those of raftfsm.State.
type auditLog interface {
	Audit(after uint64) iter.Seq[*audit.Record]
	AuditBefore(before uint64) iter.Seq[*audit.Record]
}

// auditLogOf returns the audit records of the namespace with this name or id, or all records if namespace is empty. It
// also returns the namespace's id, or 0.
func auditLogOf(state *raftfsm.State, namespace string) (auditLog, uint64, error) {
	if namespace == "" {
		return state, 0, nil
	}
	id, err := strconv.ParseUint(namespace, 10, 64)
	if n := lookUp(state, namespace); n != nil {
		id = n.Id
	} else if err != nil {
		return nil, 0, newProblem(adminapi.CodeNotFound, "namespace %q was not found: for a deleted namespace, give its id instead of its name", namespace)
	}
	return auditRecords(state.NamespaceAudit(id)), id, nil
}

// auditRecords is an auditLog in a slice, oldest first.
type auditRecords []*audit.Record

func (s auditRecords) Audit(after uint64) iter.Seq[*audit.Record] {
	return slices.Values(s[sort.Search(len(s), func(i int) bool { return s[i].Revision > after }):])
}

func (s auditRecords) AuditBefore(before uint64) iter.Seq[*audit.Record] {
	return func(yield func(*audit.Record) bool) {
		for _, r := range slices.Backward(s) {
			if r.Revision < before && !yield(r) {
				return
			}
		}
	}
}

// tokenLabels looks up the labels of tokens. A revoked token's label is taken from the audit log.
type tokenLabels struct {
	state   *raftfsm.State
	revoked map[string]string // Labels of revoked tokens, read from the audit log on first use.
	only    map[string]string // If not nil, these are all the labels that the caller may see.
}

// labelOf returns a token's label, or "" if it has none. A label that would make the token pass for a person doesn't count.
func (l *tokenLabels) labelOf(id string) string {
	if label := l.find(id); !strings.HasPrefix(label, adminapi.PersonPrefix) {
		return label
	}
	return ""
}

func (l *tokenLabels) find(id string) string {
	if l.only != nil {
		return l.only[id]
	}
	if t := l.state.Token(id); t != nil {
		return t.Label
	}
	if id == "control" || strings.HasPrefix(id, adminapi.PersonPrefix) || l.state.Node(id) != nil { // common actors that aren't tokens; avoids scanning the audit log
		return ""
	}
	if l.revoked == nil {
		l.revoked = map[string]string{}
		for r := range l.state.Audit(0) {
			for _, c := range r.Changes {
				if c.Record == "token" && c.Field == "label" {
					l.revoked[c.ID] = cmp.Or(c.After, c.Before)
				}
			}
		}
	}
	return l.revoked[id]
}

// madeBy reports whether a record is about an act of this token, label, node or person. The actor of a record of flushes is the
// node that has reported them, and its changes name the clients.
func (l *tokenLabels) madeBy(r *audit.Record, who string) bool {
	is := func(actor string) bool {
		token, _ := adminapi.SplitActor(actor)
		return actorIs(actor, who) || l.labelOf(token) == who
	}
	return is(r.Actor) || slices.ContainsFunc(r.Changes, func(c audit.FieldChange) bool { return c.Field == "token_id" && is(c.After) })
}

// actorIs reports whether an audit record's actor is the token or node with this id. A request that a data node
// forwarded has the actor token@node, which matches both ids. An email address stands for the person with that name.
func actorIs(actor, id string) bool {
	if name, ok := strings.CutPrefix(actor, adminapi.PersonPrefix); ok {
		isName := strings.HasPrefix(id, adminapi.PersonPrefix) || strings.ContainsAny(id, "@"+adminapi.IssuerSeparator)
		return isName && signin.StandsFor(id, name)
	}
	token, node := adminapi.SplitActor(actor)
	return actor == id || node != "" && (token == id || node == id)
}
