package admin

import (
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// reply wraps a response body for Huma.
type reply[T any] struct {
	Body T
}

// tagged wraps a response body together with the record's ETag, which a later change can send in If-Match.
type tagged[T any] struct {
	ETag string `header:"ETag"`
	Body T
}

// PageParams are the parameters of every list.
type PageParams struct {
	After string `query:"after" doc:"the next value of the previous page; omit it to start from the beginning"`
	Limit int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"maximum number of records in a page"`
}

// paginate builds a page of at most limit records, skipping the rows for which describe returns false. If more records
// follow, next is the name of the page's last record, which is the cursor for the next page.
func paginate[R, T any](rows iter.Seq[R], limit int, describe func(R) (T, bool), name func(T) string) (page []T, next string) {
	page = []T{}
	for row := range rows {
		record, ok := describe(row)
		if !ok {
			continue
		}
		if len(page) == limit {
			return page, name(page[limit-1])
		}
		page = append(page, record)
	}
	return page, ""
}

// afterID parses the after parameter of a list whose records have numeric ids.
func (p PageParams) afterID() (uint64, error) {
	if p.After == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(p.After, 10, 64)
	if err != nil {
		return 0, invalidAt("query.after", "the parameter after must be a number: use the value of next from the previous page")
	}
	return n, nil
}

// ChangeParams are the parameters of every request that changes something. Like the other structs that inputs embed, it
// is exported because Huma ignores unexported embedded structs.
type ChangeParams struct {
	Wait           string `query:"wait" enum:"applied" doc:"if applied, respond only after every live data node has applied the change"`
	WaitMs         int    `query:"wait_ms" minimum:"1" maximum:"60000" default:"5000" doc:"maximum duration of the wait, in milliseconds"`
	IdempotencyKey string `header:"Idempotency-Key" minLength:"16" maxLength:"128" doc:"retries of the same request with the same key take effect once and return the same generated secret; a different request with that key is refused. Anyone with the caller's token and this key can retrieve the secret again, so keep the key as secret as the token" example:"4b1f0a52-6d0e-4f4e-9d0e-6a8f6b1f0a52"`
}

// TrialParams are the parameters of a change that supports dry runs.
type TrialParams struct {
	DryRun bool `query:"dry_run" doc:"if true, validate the change and respond as if it had been made, without making it; the response omits any new token"`
}

// MatchParams make a change conditional on the ETag that the caller last saw.
type MatchParams struct {
	IfMatch string `header:"If-Match" doc:"the ETag of an earlier response; the change is refused with 412 if the resource has changed since; * matches any version" example:"\"42\""`
}

// refuseIgnoredInput rejects input that the operation would ignore or misread: an unexpected body or If-Match header, a
// repeated query parameter, and a parameter without a value, which Huma would merge into the next parameter's name.
func refuseIgnoredInput(ctx huma.Context, next func(huma.Context)) {
	u, params := ctx.URL(), ctx.Operation().Parameters
	query, malformed := url.ParseQuery(u.RawQuery)
	find := func(in, name string) *huma.Param {
		i := slices.IndexFunc(params, func(p *huma.Param) bool { return p.In == in && strings.EqualFold(p.Name, name) })
		if i < 0 {
			return nil
		}
		return params[i]
	}
	if ctx.Method() != http.MethodGet && ctx.Header(adminapi.IfMatch) != "" && find("header", adminapi.IfMatch) == nil {
		refuse(ctx, refuseAt("header."+adminapi.IfMatch, "this operation doesn't support the header"))
		return
	}
	if ctx.Operation().RequestBody == nil {
		if n, _ := ctx.BodyReader().Read(make([]byte, 1)); n > 0 {
			refuse(ctx, refuseAt("body", "this operation doesn't accept a request body: its parameters are in the path and the query"))
			return
		}
	}
	if malformed != nil {
		refuse(ctx, refuseAt("query", "the query string is malformed"))
		return
	}
	for name, values := range query {
		switch p := find("query", name); {
		case p == nil: // Huma rejects unknown parameters itself
		case len(values) > 1 && p.Schema.Type != huma.TypeArray:
			refuse(ctx, refuseAt("query."+name, "the parameter is given more than once"))
			return
		case slices.Contains(values, "") && p.Schema.Type != huma.TypeString:
			refuse(ctx, refuseAt("query."+name, "the parameter has no value"))
			return
		}
	}
	next(ctx)
}

// expectedRevision parses If-Match. It returns the revision that the record must have, or 0 for any revision.
func (p MatchParams) expectedRevision() (uint64, error) {
	if p.IfMatch == "" || p.IfMatch == "*" {
		return 0, nil
	}
	digits, ok := strings.CutPrefix(p.IfMatch, `"`)
	digits, closed := strings.CutSuffix(digits, `"`)
	n, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || !ok || !closed || n == 0 {
		err := invalidAt("header."+adminapi.IfMatch, `%s must be one ETag from an earlier response, such as "42" with its quotes, or *`, adminapi.IfMatch)
		err.Status, err.Type = http.StatusBadRequest, adminapi.ProblemPrefix+adminapi.CodeMalformed
		err.Title = http.StatusText(err.Status)
		return 0, err
	}
	return n, nil
}
