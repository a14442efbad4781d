package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const recordsPerPage = 30

type auditPage struct {
	Filter        adminapi.AuditFilter
	Records       []adminapi.LabelledRecord // The newest first.
	Newest, Older string                    // The URLs of other pages.
	Err           error
}

func listAudit(r *request) error {
	before, err := r.number("before", 63)
	if err != nil {
		return err
	}
	param := func(name string) string { return strings.TrimSpace(r.FormValue(name)) }
	page := auditPage{Filter: adminapi.AuditFilter{
		Namespace: param("namespace"), Actor: param("actor"), Action: param("action"), Before: before, Last: recordsPerPage + 1,
	}}
	page.Records, page.Err = r.api.LabelledAudit(r.Context(), page.Filter)
	slices.Reverse(page.Records)
	if len(page.Records) > recordsPerPage {
		page.Records = page.Records[:recordsPerPage]
		page.Older = r.here("before", strconv.FormatUint(page.Records[recordsPerPage-1].Revision, 10))
	}
	if before != 0 {
		page.Newest = r.here("before", "")
	}
	r.Title, r.Live = "Audit", true
	render(r, statusOf(page.Err), "audit", page)
	return nil
}

// Actor returns the label of the token that made a change, or else the actor's id.
func (auditPage) Actor(r adminapi.LabelledRecord) string {
	token, _, _ := strings.Cut(r.Actor, "@")
	if label := r.TokenLabels[token]; label != "" {
		return label
	}
	return token
}

// Subject summarises a record by the first thing that it changed: its kind, its name or id, and the changed fields.
func (auditPage) Subject(r adminapi.LabelledRecord) string {
	const fieldsMax = 4
	first := r.Changes[0]
	name, fields := first.ID, []string{}
	for _, c := range r.Changes {
		if c.Record != first.Record || c.ID != first.ID {
			continue
		}
		if c.Field == "name" {
			name = cmp.Or(c.After, c.Before)
		}
		fields = append(fields, c.Field)
	}
	if len(fields) > fieldsMax {
		fields = append(fields[:fieldsMax], "…")
	}
	return first.Record + " " + name + ": " + strings.Join(fields, ", ")
}
