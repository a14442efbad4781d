package admin

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

func (a *api) registerAudit(h huma.API) {
	register(h, http.MethodGet, "/v1/audit", "list-audit", "List the last 10,000 audit records, oldest first", a.listAudit)
}

type listAuditInput struct {
	After     uint64 `query:"after" doc:"return records after this revision"`
	Before    uint64 `query:"before" doc:"return records before this revision; to page backwards, pass last, and the revision of the previous page's first record"`
	Limit     int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"maximum number of records in a page"`
	Last      int    `query:"last" minimum:"1" maximum:"10000" doc:"return only this many records: the newest that match the other parameters"`
	Namespace string `query:"namespace" doc:"return only changes to this namespace and its tokens; a name or an id, which may be that of a deleted namespace"`
	Actor     string `query:"actor" doc:"return only changes made by this token or node; an id or a token's label"`
	Action    string `query:"action" doc:"return only records with this action" example:"access-data"`
}

func (a *api) listAudit(ctx context.Context, in *listAuditInput) (*reply[adminapi.AuditList], error) {
	state := callerOf(ctx).state
	labels := &tokenLabels{state: state}
	filter, err := auditFilter(state, in, labels)
	if err != nil {
		return nil, err
	}
	after, before := in.After, cmp.Or(in.Before, state.Revision()+1)
	if left := in.Last; left > 0 {
		for r := range state.AuditBefore(before) {
			if left == 0 || r.Revision <= after {
				after = max(after, r.Revision)
				break
			}
			if filter(r) {
				left--
			}
		}
	}
	out := adminapi.AuditList{Revision: state.Revision(), Records: []audit.Record{}, TokenLabels: map[string]string{}, NamespaceNames: map[string]string{}}
	for r := range state.Audit(after) {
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
		maps.Copy(out.TokenLabels, adminapi.Label(*r, labels.of).TokenLabels)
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

// auditFilter returns a predicate that selects the audit records matching the request's parameters.
func auditFilter(state *raftfsm.State, in *listAuditInput, labels *tokenLabels) (func(*audit.Record) bool, error) {
	id := ""
	if in.Namespace != "" {
		id = in.Namespace
		if n := lookUp(state, in.Namespace); n != nil {
			id = strconv.FormatUint(n.Id, 10)
		} else if _, err := strconv.ParseUint(in.Namespace, 10, 64); err != nil {
			return nil, newProblem(adminapi.CodeNotFound, "namespace %q was not found: give the id of a deleted one", in.Namespace)
		}
	}
	tokens := map[string]bool{}
	if id != "" {
		tokens = tokensOf(state, id)
	}
	return func(r *audit.Record) bool {
		if in.Action != "" && r.Action != in.Action {
			return false
		}
		token, _, _ := strings.Cut(r.Actor, "@")
		return (in.Actor == "" || actorIs(r.Actor, in.Actor) || labels.of(token) == in.Actor) && (id == "" || concerns(r, id, tokens))
	}, nil
}

// tokenLabels looks up the labels of tokens. A revoked token's label is taken from the audit log.
type tokenLabels struct {
	state   *raftfsm.State
	revoked map[string]string // Labels of revoked tokens, read from the audit log on first use.
}

func (l *tokenLabels) of(id string) string {
	if t := l.state.Token(id); t != nil {
		return t.Label
	}
	if id == "control" || l.state.Node(id) != nil { // common actors that aren't tokens; avoids scanning the audit log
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

// actorIs reports whether an audit record's actor is the token or node with this id. A request that a data node
// forwarded has the actor token@node, which matches both ids.
func actorIs(actor, id string) bool {
	token, node, forwarded := strings.Cut(actor, "@")
	return actor == id || forwarded && (token == id || node == id)
}

// tokensOf returns the ids of a namespace's current tokens, and of the former ones that the audit log still shows. The
// filter needs them because the audit record of a token update doesn't name the namespace.
func tokensOf(state *raftfsm.State, namespaceID string) map[string]bool {
	tokens := map[string]bool{}
	if id, err := strconv.ParseUint(namespaceID, 10, 64); err == nil {
		for t := range state.Tokens(id) {
			tokens[t.Id] = true
		}
	}
	for r := range state.Audit(0) {
		for i := range r.Changes {
			if c := &r.Changes[i]; c.Field == "namespace_id" && (c.Before == namespaceID || c.After == namespaceID) {
				tokens[c.ID] = true
			}
		}
	}
	return tokens
}

// concerns reports whether an audit record describes a change to the namespace or to one of its tokens.
func concerns(r *audit.Record, namespaceID string, tokens map[string]bool) bool {
	for i := range r.Changes {
		c := &r.Changes[i]
		if (c.Record == "namespace" || c.Record == "restore") && c.ID == namespaceID || c.Record == "token" && tokens[c.ID] {
			return true
		}
	}
	return false
}
