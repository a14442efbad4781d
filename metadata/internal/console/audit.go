package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/admin/audittext"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

const recordsPerPage = 30

type auditPage struct {
	adminapi.AuditList // With the newest record first.
	Filter             adminapi.AuditFilter
	Since, Until       string // As the user has typed them.
	URL                string // This page without a filter.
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
	page.URL = r.console.url("audit")
	if r.Name != "" {
		page.URL = r.namespaceURL("audit")
		page.Filter.Namespace = r.Name
		page.Filter.AsOwner = true
	}
	page.Since, page.Until = param("since"), param("until")
	var sinceErr, untilErr error
	page.Filter.Since, sinceErr = r.timeParam("since")
	page.Filter.Until, untilErr = r.timeParam("until")
	if page.Err = cmp.Or(sinceErr, untilErr); page.Err == nil {
		page.AuditList, page.Err = r.api.AuditPage(r.Context(), page.Filter)
	}
	slices.Reverse(page.Records)
	for i := range page.Records {
		page.Records[i].Changes = audittext.Changes(page.Records[i].Changes)
	}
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

// timeParam returns a parameter of the query, or the zero time if it is empty. A time without a zone is in UTC, as pages show it.
func (r *request) timeParam(name string) (time.Time, error) {
	text := strings.TrimSpace(r.FormValue(name))
	if text == "" {
		return time.Time{}, nil
	}
	at, err := units.ParseTime(text, r.console.config.Now().UTC())
	if err != nil {
		return at, problem(http.StatusBadRequest, "%s: %.80q is not a time. Write how long ago, such as 2h, or a time in UTC, such as 09:30 or 2030-01-02 09:30.", name, text)
	}
	return at, nil
}

// Actor returns the label of the token that made a change, or else the actor's id.
func (p auditPage) Actor(r audit.Record) string {
	token, _ := adminapi.SplitActor(r.Actor)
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
