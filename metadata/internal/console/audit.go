package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

const recordsPerPage = 30

type auditPage struct {
	adminapi.AuditList // With the newest record first.
	Filter             adminapi.AuditFilter
	Newest, Older      string // The URLs of other pages.
	Err                error
}

func listAudit(r *request) error {
	before, err := r.numberParam("before", 63)
	if err != nil {
		return err
	}
	param := func(name string) string { return strings.TrimSpace(r.FormValue(name)) }
	page := auditPage{Filter: adminapi.AuditFilter{
		Namespace: param("namespace"), Actor: param("actor"), Action: param("action"), Before: before, Last: recordsPerPage + 1,
	}}
	page.AuditList, page.Err = r.api.AuditPage(r.Context(), page.Filter)
	slices.Reverse(page.Records)
	if len(page.Records) > recordsPerPage {
		page.Records = page.Records[:recordsPerPage]
		page.Older = r.currentURL("before", strconv.FormatUint(page.Records[recordsPerPage-1].Revision, 10))
	}
	if before != 0 {
		page.Newest = r.currentURL("before", "")
	}
	r.Title, r.Live = "Audit", true
	render(r, statusOf(page.Err), "audit", page)
	return nil
}

// Actor returns the label of the token that made a change, or else the actor's id.
func (p auditPage) Actor(r audit.Record) string {
	token, _, _ := strings.Cut(r.Actor, "@")
	return cmp.Or(p.TokenLabels[token], token)
}

// Subject names the first thing that a record has changed, and the namespace to which that belongs.
func (p auditPage) Subject(r audit.Record) string {
	first := r.Changes[0]
	subject := first.Record + " " + first.ID
	if first.Record == "cluster" {
		subject = first.Record
	}
	for _, c := range r.Changes {
		name, known := p.NamespaceNames[adminapi.NamespaceIDOf(c)]
		switch {
		case known && first.Record == "namespace":
			return "namespace " + name
		case known:
			return subject + " of " + name
		}
	}
	return subject
}
